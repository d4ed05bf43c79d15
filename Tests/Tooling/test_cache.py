"""The kept copy must be the checkout exactly, or a verdict would be about other code."""

import os
import shutil

import pytest

from support import ROOT, run


def shell(folder, text):
    done = run("sh", "-ec", text, cwd=folder, CHECK_CACHE=folder.parent / "the cache")
    assert done.returncode == 0, done.stdout
    return done.stdout


@pytest.fixture
def origin(tmp_path):
    folder = tmp_path / "a checkout"
    (folder / "dev").mkdir(parents=True)
    shutil.copy(ROOT / "dev/in-cache.sh", folder / "dev")
    shell(folder, """
        git init -q; echo built >.gitignore; echo 1 | tee same changed removed; git add .
        git -c user.name=test -c user.email=test@swift-etcd.invalid commit -q --no-gpg-sign -m First""")
    return folder


def test_another_clone_replaces_only_what_differs(origin, tmp_path):
    copy, clone = tmp_path / "the cache/checkout", tmp_path / "clone"
    shell(origin, "touch uncommitted; dev/in-cache.sh touch built left-over")
    assert (copy / "uncommitted").exists() and not (origin / "built").exists()
    os.utime(copy / "same", (1000, 1000))
    shell(origin, 'git clone -q --depth 1 "file://$PWD" ../clone')
    shell(clone, "echo 2 | tee changed new; touch -d @500 changed; rm removed; dev/in-cache.sh true")
    assert sorted(os.listdir(copy)) == [".git", ".gitignore", "built", "changed", "dev", "new", "same"]
    assert (copy / "changed").read_text() == "2\n"
    assert (copy / "same").stat().st_mtime == 1000 < (copy / "changed").stat().st_mtime
    state = "git rev-parse HEAD; git status --porcelain"
    assert shell(copy, state) == shell(clone, state)


def test_the_exit_code_is_that_of_the_command(origin):
    assert shell(origin, "dev/in-cache.sh sh -c 'exit 7' || echo $?").endswith("\n7\n")


def test_a_foreign_folder_is_not_overwritten(origin, tmp_path):
    foreign = shutil.copytree(origin, tmp_path / "the cache/checkout")
    (foreign / "work").touch()
    assert "would be overwritten" in shell(origin, "! dev/in-cache.sh true")
    assert (foreign / "work").exists()
