"""Swift packages are pinned by version and files, so that the build works with any copy of their repositories."""

import os
import subprocess

import pytest

from imagetool import swift_pins


def repository(path, message, source="let one = 1\n", annotated=False):
    (path / "Sources/Library").mkdir(parents=True)
    (path / "Package.swift").write_text("// a manifest\n")
    (path / "Sources/Library/One.swift").write_text(source)
    (path / "README.md").write_text(message)
    git = ["git", "-C", str(path), "-c", "user.name=test", "-c", "user.email=test@example.com"]
    for arguments in [["init", "-q"], ["add", "."], ["commit", "-qm", message], ["tag", *(["-m", message] if annotated else []), "1.2.3"]]:
        subprocess.run([*git, *arguments], check=True, capture_output=True)
    return subprocess.run([*git, "rev-parse", "HEAD"], check=True, capture_output=True, text=True).stdout.strip()


def resolve(original, copy, version="1.2.3"):
    """Pins the files of `original`, and takes them from `copy`. Returns the commit and the differences."""
    pins = [{"identity": "library", "location": str(copy), "version": version, "sha256": swift_pins.files_hash(original)}]
    swift_pins.write_resolved(copy / "Package.resolved", pins)
    resolved = swift_pins.read_resolved(copy / "Package.resolved")
    return resolved["library"]["revision"], swift_pins.differences(pins, resolved, lambda _: copy)


@pytest.mark.parametrize("annotated", [False, True])
def test_the_same_files_under_another_commit_match(tmp_path, annotated):
    first, second = repository(tmp_path / "a", "original"), repository(tmp_path / "b", "copy", annotated=annotated)
    assert first != second
    assert resolve(tmp_path / "a", tmp_path / "b") == (second, [])


def test_a_second_build_leaves_the_resolved_file_alone(tmp_path):
    repository(tmp_path / "a", "original")
    resolve(tmp_path / "a", tmp_path / "a")
    os.utime(tmp_path / "a/Package.resolved", (1, 1))
    resolve(tmp_path / "a", tmp_path / "a")
    assert (tmp_path / "a/Package.resolved").stat().st_mtime == 1


def test_other_files_under_the_same_version_are_named(tmp_path):
    repository(tmp_path / "a", "original")
    repository(tmp_path / "b", "original", source="let one = 2\n")
    assert resolve(tmp_path / "a", tmp_path / "b")[1] == ["the files of library 1.2.3 differ from the pinned ones"]


def test_a_missing_version_is_named(tmp_path):
    repository(tmp_path / "a", "original")
    with pytest.raises(SystemExit, match="no tag for version 2.0.0"):
        resolve(tmp_path / "a", tmp_path / "a", version="2.0.0")


@pytest.mark.parametrize("target, matches", [("One.swift", True), ("../../README.md", False), ("Missing.swift", False)])
def test_a_copy_may_lack_only_links_to_pinned_files(tmp_path, target, matches):
    repository(tmp_path / "a", "original")
    repository(tmp_path / "b", "original")
    (tmp_path / "b/Sources/Library/Link.swift").symlink_to(target)
    assert (resolve(tmp_path / "a", tmp_path / "b")[1] == []) == matches
