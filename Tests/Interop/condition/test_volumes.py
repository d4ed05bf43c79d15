"""Members with `auto` heal on links, on mount points and on small disks."""

import contextlib
import shutil
import subprocess
from pathlib import Path

import pytest

from harness import Member, wait_for
from support.backups import restored_keys, snapshots_saved
from support.members import RIGHT, automatic, damage_log, voters, wait_served

needs_mounts = pytest.mark.skipif(
    subprocess.run(["unshare", "--mount", "true"], capture_output=True, check=False).returncode != 0, reason="no namespaces here")


@contextlib.contextmanager
def mounted(member, *arguments):
    """Runs the member in a namespace with this mount, which outlives its restarts. Gives the root of the namespace."""
    command = ["unshare", "--mount", "sh", "-c", 'mount "$@" && echo && exec cat', "sh", *arguments]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as holder:
        assert holder.stdout.readline()
        member.wrapper = ["nsenter", "--mount", f"--target={holder.pid}"]
        yield Path(f"/proc/{holder.pid}/root")


def heal(cluster, member, damage):
    wait_served(member)
    old = cluster.id(member)
    member.stop()
    damage()
    member.start(wait=False)
    wait_served(member)
    assert cluster.id(member) != old


def test_links_stay_and_nothing_is_deleted_through_them(tmp_path):
    cluster = automatic(tmp_path)
    member, disk = cluster.members[2], tmp_path / "disk"

    def link(name):
        (member.directory / name).mkdir(parents=True)
        (member.directory / name / "wal").symlink_to(disk)

    disk.mkdir()
    link("member")
    with cluster:
        # Earlier releases have moved the link into their copy.
        link("member.aside.1")
        member.put("k", RIGHT)
        (disk / "monday.tmp").write_text("a file of the operator")
        heal(cluster, member, lambda: damage_log(member))
        wait_for(lambda: not (member.directory / "member.aside.1").exists())
        assert (disk / "monday.tmp").exists() and list(disk.glob("*.wal")) and list(disk.glob(".aside.2/*.wal"))
        assert (member.directory / "member.aside.2/snap/db").exists()


@needs_mounts
def test_a_member_without_its_snapshots_heals_on_a_mount_point(tmp_path):
    cluster = automatic(tmp_path, "--snapshot-count=5")
    member = cluster.members[2]
    inner = member.directory / "member"
    inner.mkdir(parents=True)
    with mounted(member, "--bind", inner, inner), cluster:
        for _ in range(10):
            member.put("k", RIGHT)
        wait_for(lambda: list(inner.glob("snap/*.snap")))
        heal(cluster, member, lambda: shutil.rmtree(inner / "snap"))
        assert list(inner.glob(".aside.1/wal/*.wal"))


@needs_mounts
def test_a_member_keeps_its_place_until_it_has_room(tmp_path):
    cluster = automatic(tmp_path)
    member = cluster.members[2]
    member.directory.mkdir()
    with mounted(member, "-t", "tmpfs", "-o", "size=180m", "tmpfs", member.directory) as root, cluster:
        member.put("k", RIGHT)
        old = cluster.id(member)
        member.stop()
        inside = root / member.directory.relative_to("/")
        for segment in inside.glob("member/wal/*.wal"):
            segment.rename(f"{segment}.broken")
        member.start(wait=False)
        wait_for(lambda: "waiting for room" in member.log())
        assert old in voters(cluster.members[0]) and not list(inside.glob("member.aside.*"))
        subprocess.run([*member.wrapper, "mount", "-o", "remount,size=400m", member.directory], check=True)
        wait_served(member)
        assert cluster.id(member) != old


@needs_mounts
def test_a_lower_backup_keep_makes_room_in_a_full_directory(tmp_path):
    backup = tmp_path / "backup"
    backup.mkdir()
    member = Member(tmp_path / "data", extra=[f"--backup-to={backup}", "--backup-every=1s", "--backup-keep=0"])
    with mounted(member, "-t", "tmpfs", "-o", "size=4m", "tmpfs", backup) as root, member:
        inside = root / backup.relative_to("/")
        member.put("large", "x" * 200_000)
        wait_for(lambda: member.put("k", "old") and snapshots_saved(member) > 4)
        member.kill()
        with pytest.raises(OSError, match="No space"):
            (inside / "filler").write_bytes(bytes(4 << 20))
        count = snapshots_saved(member)
        member.extra[-1] = "--backup-keep=1"
        member.start()
        member.put("k", "new")
        wait_for(lambda: snapshots_saved(member) > count)
        member.stop()
        assert restored_keys(tmp_path, f"--from={inside}")[b"k"] == b"new"
