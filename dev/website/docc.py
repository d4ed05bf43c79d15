"""Builds the DocC pages of the libraries, from the modules of the last debug build."""

import tempfile
from pathlib import Path

from symbol_graphs import compiler_commands, extract, toolchain_program
from website import SiteError, run


def catalogs(root: Path) -> list[Path]:
    return sorted(root.glob("Sources/*/*/*.docc"))


def front_page(catalog: Path) -> str:
    return f"api/{catalog.stem}/documentation/{catalog.stem.lower()}/"


def build(catalog: Path, site: Path, base_path: str) -> None:
    """DocC's pages have absolute links, so they need the path at which a server shows the site."""
    module = catalog.stem
    command = compiler_commands().get(module)
    if command is None:
        raise SiteError(f"The module {module} has not been built. Run `make debug-build` first.")
    output = site / "api" / module
    output.parent.mkdir(exist_ok=True)
    with tempfile.TemporaryDirectory() as graphs:
        extract(command, graphs)
        arguments = [
            toolchain_program(command, "docc"), "convert", str(catalog), "--warnings-as-errors",
            "--additional-symbol-graph-dir", graphs,
            "--hosting-base-path", f"{base_path}/api/{module}",
            "--output-path", str(output),
        ]
        run(f"docc has failed for {module}", arguments, site)
    # Each page asks for this file.
    (output / "theme-settings.json").write_text("{}\n")
