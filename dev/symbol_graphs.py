"""Extracts the symbol graphs of the modules in the last debug build. It builds nothing."""

import json
import os
import shlex
import shutil
import subprocess
import sys
from itertools import pairwise
from pathlib import Path
from typing import Any

ROOT = Path(__file__).resolve().parent.parent
DEBUG = ROOT / ".build/debug"
# SwiftPM's commands for the compiler, which name the toolchain, the target and the headers of C modules. Swift Build, which builds for
# SwiftPM from 6.4 on, writes no such file.
DESCRIPTION = DEBUG / "description.json"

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
    arguments = ["-target", target, "-swift-version", "6", "-module-cache-path", str(ROOT / ".build/symbol-graphs")]
    arguments += [word for flag in for_clang for word in ("-Xcc", flag)]
    command = {"executable": shutil.which(swift[0]), "importPath": str(DEBUG), "otherArguments": arguments}
    return {module: command | {"moduleName": module} for module in modules}


def compiler_commands() -> dict[str, Json]:
    if DESCRIPTION.exists():
        return {command["moduleName"]: command for command in json.loads(DESCRIPTION.read_bytes())["swiftCommands"].values()}
    if not any(DEBUG.glob("*.swiftmodule")):
        sys.exit("There is no debug build. Run `make unit` first.")
    return swift_build_commands()


def toolchain_program(command: Json, name: str) -> str:
    """Prefers the program beside the compiler to one in PATH."""
    program = Path(command["executable"]).resolve().with_name(name)
    return str(program) if program.exists() else name


def extract(command: Json, folder: str) -> None:
    """Writes the graph of a module, and those of its extensions of other modules."""
    arguments = [toolchain_program(command, "swift-symbolgraph-extract"), "-module-name", command["moduleName"]]
    arguments += ["-I", command["importPath"]]
    for flag, value in pairwise(command["otherArguments"]):
        if flag in ("-Xcc", "-target", "-sdk", "-module-cache-path", "-swift-version"):
            arguments += [flag, value]
    arguments += ["-minimum-access-level", "public", "-skip-synthesized-members", "-output-dir", folder]
    if subprocess.run(arguments, check=False).returncode != 0:
        sys.exit(f"The module {command['moduleName']} cannot be read. Run `make unit` first.")
