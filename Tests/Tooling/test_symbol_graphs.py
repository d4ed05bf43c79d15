"""The symbol graphs can be read after a build by Swift Build, which writes no description.json."""

import json
import shutil
import sys

from support import ROOT, run

GRAPH = {
    "symbols": [{"identifier": {"precise": "s:1"}, "pathComponents": ["one()"], "declarationFragments": [{"spelling": "func one()"}]}],
    "relationships": [],
}


def test_the_folders_of_swift_build_are_read(tmp_path):
    root = tmp_path / "a checkout"
    generated = ".build/out/Intermediates.noindex/GeneratedModuleMaps-linux-x86_64"
    maps = {f"{generated}/CGenerated.modulemap", "Sources/CLibraries/CSystem/module.modulemap"}
    maps.add(".build/checkouts/other/Sources/COther/include/module.modulemap")
    files = dict.fromkeys([*maps, f"{generated}/EtcdOne.modulemap", ".build/out/Products/Debug-linux-x86_64/EtcdOne.swiftmodule"], "") | {
        "graph": json.dumps(GRAPH),
        "dev/swift": """#!/bin/sh\necho '{"target": {"triple": "x86_64-unknown-linux-gnu"}}'""",
        "dev/swift-symbolgraph-extract": '#!/bin/sh\nprintf "%s\\n" "$@" >words\nfor last; do :; done\ncp graph "$last/a.symbols.json"',
    }
    for name, text in files.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(text)
        (root / name).chmod(0o755)
    shutil.copy(ROOT / "dev/symbol_graphs.py", root / "dev")
    extract = [sys.executable, "-c", "from symbol_graphs import *; extract(compiler_commands()['EtcdOne'], 'dev')"]
    assert "There is no debug build" in run(*extract, cwd=root, PYTHONPATH="dev").stdout
    (root / ".build/debug").symlink_to("out/Products/Debug-linux-x86_64")
    done = run(*extract, cwd=root, PYTHONPATH="dev", SWIFT="dev/swift")
    assert done.returncode == 0, done.stdout
    assert json.loads((root / "dev/a.symbols.json").read_text()) == GRAPH
    words = (root / "words").read_text().splitlines()
    assert {word for word in words if word.endswith(".modulemap")} == {f"-fmodule-map-file={root / name}" for name in maps}
    assert words[:4] == ["-module-name", "EtcdOne", "-I", str(root / ".build/debug")]
