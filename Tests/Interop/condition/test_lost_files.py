"""Members notice holes in their logs and files that vanish, and come back."""

import os
import re
import shutil
import signal

import pytest

from boltfile import database
from harness import Member, wait_for
from support.members import RIGHT, automatic, call, finish, paste, reason, value, voters, wait_remedy, wait_served


def segment(member):
    return max((member.directory / "member/wal").glob("*.wal"))


@pytest.mark.parametrize("is_lost", [False, True], ids=["leader returns", "leader is lost"])
def test_a_hole_in_the_log_loses_writes_only_as_the_remedy_says(tmp_path, is_lost):
    with automatic(tmp_path, "--backend-batch-interval=1h") as cluster:
        leader = cluster.leader()
        damaged, behind = [one for one in cluster.members if one is not leader]
        leader.put("k", "old")
        wait_for(lambda: value(behind) == "old")
        before = voters(leader)
        behind.kill()
        leader.put("filler", "x" * 9000)
        leader.put("k", RIGHT)
        leader.kill()
        damaged.kill()
        with segment(damaged).open("r+b") as file:
            os.pwrite(file.fileno(), bytes(4096), (file.read(1 << 20).index(b"x" * 9000) // 4096 + 1) * 4096)
        check = f"etcdutl check data-dir {damaged.directory}"
        assert "records follow a hole" in finish(paste(check, damaged))
        assert "Only if the log is lost" in finish(paste(f"{check} --wal-dir={tmp_path}/elsewhere", damaged), 1)
        behind.start(wait=False)
        damaged.start(wait=False)
        wait_remedy(damaged, "This may lose")
        flag = wait_for(lambda: re.search(r"--recover-without=\w+", reason(damaged)))[0]
        assert leader.peer_url in damaged.get("/readyz")[1]["text"] and value(behind) is None
        # The signs of the loss outlast a restart.
        damaged.kill()
        if is_lost:
            damaged.extra.append(flag)
            assert value(damaged.start()) == "old"
            assert RIGHT.encode() in segment(damaged).with_suffix(".wal.broken").read_bytes()
            return
        damaged.start(wait=False)
        leader.start(wait=False)
        wait_served(*cluster.members)
        assert voters(damaged) == before and (damaged.directory / "member/vote-floor").exists()
        leader.stop()
        damaged.stop()
        wait_served(damaged.start())
        assert not (damaged.directory / "member/vote-floor").exists()


def replace(path):
    shutil.copy2(path, f"{path}.copy")
    os.rename(f"{path}.copy", path)


@pytest.mark.parametrize("harm", [os.remove, lambda path: os.truncate(path, 0), replace], ids=["deleted", "emptied", "replaced"])
def test_a_member_without_its_log_ends(tmp_path, harm):
    with Member(tmp_path / "m") as member:
        harm(segment(member))
        assert member.process.wait(30) == 1 and ".wal: the file was deleted" in member.log()


def test_the_only_member_writes_its_deleted_database_back(tmp_path):
    with Member(tmp_path / "m", extra=["--snapshot-count=5"]) as member:
        for _ in range(7):
            member.put("k", RIGHT)
        member.stop()
        member.start()
        database(member.directory).unlink()
        wait_for(lambda: "wrote it back" in member.log(), 20)
        member.put("later", "v")
        member.kill()
        wait_served(member.start())


def test_a_member_heals_beside_the_remnants_of_its_log(tmp_path):
    with automatic(tmp_path) as cluster:
        member = cluster.members[2]
        member.put("k", RIGHT)
        member.stop()
        database(member.directory).unlink()
        segment(member).rename(f"{segment(member)}.broken")
        wait_served(member.start())


def test_a_replaced_database_and_an_emptied_note_need_no_operator(tmp_path):
    with automatic(tmp_path) as cluster:
        member = cluster.leader()
        member.put("k", RIGHT)
        replace(database(member.directory))
        other = database(member.directory).stat().st_ino
        call(member, "maintenance/defragment")
        wait_for(lambda: "repaired the database" in member.log())
        wait_served(member)
        assert [path.stat().st_ino for path in (member.directory / "member").glob("db.damaged-*")] == [other]
        member.stop()
        (member.directory / "member/standing").touch()
        wait_served(member.start())


def test_a_mark_of_sigbus_alone_condemns_no_database(tmp_path):
    member = Member(tmp_path / "m", wrapper=["sh", "-c", 'ulimit -c 0; "$@" & echo $! >"$0"; wait $!', str(tmp_path / "pid")])
    with member:
        member.put("k", RIGHT)
        os.kill(int((tmp_path / "pid").read_text()), signal.SIGBUS)
        assert member.process.wait(60) == 128 + signal.SIGBUS
        mark = member.directory / "member/read-failed"
        assert mark.exists() and "Program crashed" not in member.log()
        member.wrapper = []
        wait_served(member.start())
        assert not mark.exists()
