#!/usr/bin/env python3
"""Compares the public interfaces of the libraries with Tests/Released/libraries.txt, or records additions there.

It reads the modules of the last debug build, and builds nothing. Recording never drops a line, because what was public stays. If a
declaration has changed so that all its uses still compile, delete its old line by hand.
"""

import argparse
import json
import re
import sys
import tempfile
from collections.abc import Iterator
from pathlib import Path

from symbol_graphs import ROOT, Json, compiler_commands, extract

BASELINE = ROOT / "Tests/Released/libraries.txt"
# Conformances that the compiler infers, and that depend on its version.
INFERRED = {"Swift.BitwiseCopyable", "Swift.Copyable", "Swift.Escapable", "Swift.SendableMetatype"}


def symbol_graphs(command: Json) -> list[Json]:
    with tempfile.TemporaryDirectory() as folder:
        extract(command, folder)
        return [json.loads(path.read_bytes()) for path in sorted(Path(folder).glob("*.symbols.json"))]


def declarations(graphs: list[Json]) -> Iterator[str]:
    """Yields a line for each public declaration and conformance."""
    symbols = {symbol["identifier"]["precise"]: symbol for graph in graphs for symbol in graph["symbols"]}
    relations = [relation for graph in graphs for relation in graph["relationships"]]
    required = {relation["source"] for relation in relations if relation["kind"] == "requirementOf"}
    # Types of other modules keep their mangled names.
    names = {identifier: ".".join(symbol["pathComponents"]) for identifier, symbol in symbols.items()}
    for identifier, symbol in symbols.items():
        text = " ".join("".join(fragment["spelling"] for fragment in symbol["declarationFragments"]).split())
        constraints = symbol.get("swiftExtension", {}).get("constraints", [])
        notes = [f"{one['lhs']} {one['kind']} {one['rhs']}" for one in constraints] + ["required"] * (identifier in required)
        yield f"{names[identifier]}: {text}" + "".join(f" [{note}]" for note in notes)
    for relation in relations:
        target = names.get(relation["target"]) or relation.get("targetFallback", relation["target"])
        if relation["kind"] in ("conformsTo", "inheritsFrom") and target not in INFERRED:
            yield f"{names.get(relation['source'], relation['source'])}: {relation['kind']} {target}"


def interfaces() -> set[str]:
    """Returns the lines of all libraries, and of the modules of this package that they expose or re-export."""
    commands = compiler_commands()
    modules = re.findall(r'\.library\(name: "(\w+)"', (ROOT / "Package.swift").read_text("utf-8"))
    lines = set()
    for module in modules:
        if module not in commands:
            sys.exit(f"The module {module} has not been built. Run `make unit` first.")
        lines |= {f"{module} {line}" for line in declarations(symbol_graphs(commands[module]))}
        for source in ROOT.glob(f"Sources/*/{module}/**/*.swift"):
            for found in re.finditer(r"^(?:@_exported )?public import (?:\w+ )?(\w+)\S*", source.read_text("utf-8"), re.MULTILINE):
                lines.add(f"{module} {found[0]}")
                if found[1].startswith("Etcd") and found[1] not in modules:
                    modules.append(found[1])
    return lines


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("command", choices=["check", "record"])
    records = parser.parse_args().command == "record"
    present, recorded = interfaces(), set(BASELINE.read_text("utf-8").splitlines())
    for line in sorted(present ^ recorded):
        print("+" if line in present else "-", line)
    if recorded - present:
        sys.exit("Programs may use the declarations marked with -. Keep them, deprecated if they have a successor.")
    if records:
        BASELINE.write_text("".join(f"{line}\n" for line in sorted(present)), "utf-8")
    elif present != recorded:
        sys.exit("If the additions are meant to stay public, run `dev/library-interfaces.py record`.")
    print(f"{BASELINE.relative_to(ROOT)} has the libraries' {len(present)} declarations and conformances")


if __name__ == "__main__":
    main()
