"""Builds the tar archive with the programs and their licences, and the file of their symbols. A commit always gives the same bytes."""

from pathlib import Path

from . import deb, layout, programs, recipe
from .rootfs import Tree


def build() -> Path:
    folder = f"{recipe.TITLE}-{recipe.PROJECT_VERSION}-linux-{recipe.ARCHITECTURE}"
    tree = Tree()
    first, *others = recipe.PROGRAMS
    tree.file(f"{folder}/{first}", (programs.PROGRAMS / first).read_bytes(), mode=0o755)
    for name in others:
        tree.hard_link(f"{folder}/{name}", f"{folder}/{first}")
    tree.file(f"{folder}/LICENSE", (recipe.ROOT / "LICENSE").read_bytes())
    tree.file(f"{folder}/copyright", (deb.TREE / "usr/share/doc/swift-etcd/copyright").read_bytes())
    target = recipe.RELEASE / f"{folder}.tar.gz"
    target.write_bytes(layout.compress(tree.tar(programs.source_date())))
    (recipe.RELEASE / f"{folder}.symbols.gz").write_bytes(layout.compress(programs.SYMBOLS.read_bytes()))
    return target
