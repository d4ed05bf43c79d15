#!/usr/bin/env python3
"""Compares the public interfaces of the libraries with Tests/Released/libraries.txt, or records additions there.

It reads the modules of the last debug build, and builds nothing. Recording never drops a line, because what was public stays. If a
declaration has changed so that all its uses still compile, delete its old line by hand.
"""

import argparse
import json
import os
import re
import shlex
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from itertools import pairwise
from pathlib import Path
from typing import Any

ROOT = Path(__file__).resolve().parent.parent
BASELINE = ROOT / "Tests/Released/libraries.txt"
DEBUG = ROOT / ".build/debug"
# SwiftPM's commands for the compiler, which name the toolchain, the target and the headers of C modules. Swift Build, which builds for
# SwiftPM from 6.4 on, writes no such file.
DESCRIPTION = DEBUG / "description.json"
# Conformances that the compiler infers, and that depend on its version.
INFERRED = {"Swift.BitwiseCopyable", "Swift.Copyable", "Swift.Escapable", "Swift.SendableMetatype"}

Json = dict[str, Any]


def swift_build_commands() -> dict[str, Json]:
    """Makes the same commands from the folders of Swift Build."""
    modules = {path.stem for path in DEBUG.glob("*.swiftmodule")}
    targets = [*ROOT.glob("Sources/CLibraries/*"), *ROOT.glob(".build/checkouts/*/Sources/*")]
    headers = [target / "include" for target in targets if (target / "include").is_dir()]
    maps = [path for folder in targets + headers for path in folder.glob("module.modulemap")]
    generated = DEBUG.resolve().parents[1].glob("Intermediates.noindex/GeneratedModuleMaps*/*.modulemap")
    maps += [path for path in generated if path.stem not in modules]
    for_clang = [f"-I{folder}" for folder in headers] + [f"-fmodule-map-file={path}" for path in maps]
    swift = shlex.split(os.environ.get("SWIFT") or "swift")
    target = json.loads(subprocess.check_output([*swift, "-print-target-info"]))["target"]["triple"]
    arguments = ["-target", target, "-swift-version", "6", "-module-cache-path", str(ROOT / ".build/interfaces")]
    arguments += [word for flag in for_clang for word in ("-Xcc", flag)]
    command = {"executable": shutil.which(swift[0]), "importPath": str(DEBUG), "otherArguments": arguments}
    return {module: command | {"moduleName": module} for module in modules}


def compiler_commands() -> dict[str, Json]:
    if DESCRIPTION.exists():
        return {command["moduleName"]: command for command in json.loads(DESCRIPTION.read_bytes())["swiftCommands"].values()}
    if not any(DEBUG.glob("*.swiftmodule")):
        sys.exit("There is no debug build. Run `make unit` first.")
    return swift_build_commands()


def symbol_graphs(command: Json) -> list[Json]:
    """Returns the graph of a module, and those of its extensions of other modules."""
    tool = Path(command["executable"]).resolve().with_name("swift-symbolgraph-extract")
    arguments = [str(tool) if tool.exists() else tool.name, "-module-name", command["moduleName"], "-I", command["importPath"]]
    for flag, value in pairwise(command["otherArguments"]):
        if flag in ("-Xcc", "-target", "-sdk", "-module-cache-path", "-swift-version"):
            arguments += [flag, value]
    with tempfile.TemporaryDirectory() as folder:
        arguments += ["-minimum-access-level", "public", "-skip-synthesized-members", "-output-dir", folder]
        if subprocess.run(arguments, check=False).returncode != 0:
            sys.exit(f"The module {command['moduleName']} cannot be read. Run `make unit` first.")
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
