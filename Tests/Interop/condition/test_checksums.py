"""Checksums outlast power failures, crashes and a database that has lost its last commit."""

import os
import struct

import pytest

from boltfile import BoltFile, database
from cluster import QUICK_ELECTIONS, Cluster
from harness import Member, etcdctl, wait_for
from support.members import RIGHT, overwrite, value, wait_served

ROOT = "--user=root:secret"


def commit(member, text, *flags):
    """Returns when the database and its checksums have all writes so far."""
    etcdctl(member, *flags, "put", text, "v")
    wait_for(lambda: text.encode() in (member.directory / "member/key-index").read_bytes())


@pytest.mark.parametrize("is_damage", [True, False], ids=["flipped", "disabled"])
def test_after_a_power_failure_only_the_log_explains_that_authentication_is_off(tmp_path, is_damage):
    with Member(tmp_path / "m", extra=["--bcrypt-cost=4"]) as member:
        member.put("k", RIGHT)
        for words in ("user add root:secret", "user grant-role root root", "auth enable"):
            etcdctl(member, *words.split())
        commit(member, "the-first", ROOT)
        index = member.directory / "member/key-index"
        size = index.stat().st_size
        if not is_damage:
            etcdctl(member, ROOT, "auth", "disable")
        commit(member, "the-second", ROOT)
        member.kill()
        os.truncate(index, size)
        if is_damage:
            overwrite(database(member.directory), "authEnabled\x01", "authEnabled\x00")
            for _ in range(2):
                member.start(wait=False)
                assert member.process.wait(30) == 1 and "bucket auth does not match" in member.log_tail()
        else:
            wait_served(member.start())


def test_after_a_power_failure_only_the_log_explains_a_compaction(tmp_path):
    with Member(tmp_path / "m") as member:
        for _ in range(8):
            member.put("k", RIGHT)
        etcdctl(member, "compaction", "--physical", "2")
        commit(member, "the-first")
        index = member.directory / "member/key-index"
        size = index.stat().st_size
        commit(member, "the-second")
        member.kill()
        os.truncate(index, size)
        overwrite(database(member.directory), "scheduledCompactRev" + "\0" * 7 + "\2", "scheduledCompactRev" + "\0" * 7 + "\6")
        member.start(wait=False)
        assert member.process.wait(30) == 1 and "the log has no such compaction" in member.log_tail()
        database(member.directory).unlink()
        assert RIGHT in etcdctl(member.start(), "get", "k", "--rev=3").stdout


def test_a_damaged_meta_page_blesses_no_value(tmp_path):
    with Member(tmp_path / "m") as member:
        member.put("k", RIGHT)
        commit(member, "the-first")
        commit(member, "the-second")
        member.stop()
        path = database(member.directory)
        overwrite(path)
        content = bytearray(path.read_bytes())
        content[max(0, 4096, key=lambda page: struct.unpack_from("<Q", content, page + 64)) + 72] ^= 1
        path.write_bytes(content)
        assert value(member.start()) is None
        assert "the-second" in etcdctl(member, "get", "the-second").stdout


def test_damage_that_a_commit_has_overwritten_is_gone(tmp_path):
    with Member(tmp_path / "m") as member:
        commit(member, "the-first")
        overwrite(database(member.directory), "consistent_index\x00", "consistent_index\x01")
        member.put("k", RIGHT)
        member.stop()
        wait_served(member.start())


def test_a_member_that_cannot_commit_serves_what_it_has_after_a_restart(tmp_path):
    with Member(tmp_path / "m", extra=["--auto-repair=false"]) as member:
        member.put("k", RIGHT)
        for number in range(30):
            member.put(f"other-{number}", "x" * 400)
        member.stop()
        path = database(member.directory)
        file = BoltFile(path)
        root, = struct.unpack_from("<Q", dict(file.rows(file.page(file.root)))[b"key"][1])
        content = bytearray(file.content)
        content[root * file.size + 9] ^= 1
        path.write_bytes(content)
        assert "page type" in etcdctl(member.start(), "defrag", check=False).stderr
        member.put("last", "acknowledged")
        member.stop()
        member.start(wait=False)
        wait_for(lambda: "acknowledged" in etcdctl(member, "get", "last", "--consistency=s", check=False).stdout)
        assert BoltFile(path).buckets()["key"] == file.buckets()["key"]


def test_a_confirmation_after_a_repair_outlasts_a_crash(tmp_path):
    with Cluster(tmp_path, extra=QUICK_ELECTIONS) as cluster:
        member = next(one for one in cluster.members if one is not cluster.leader())
        member.put("k", RIGHT)
        commit(member, "the-first")
        overwrite(database(member.directory))
        wait_served(member)
        wait_for(lambda: "saved the confirmed checksums" in member.log(), 30)
        for one in cluster.members:
            one.kill()
        member.start(wait=False)
        wait_for(lambda: "serving clients without a leader" in member.log())
        assert "\netcd_server_unconfirmed_rows 0\n" in member.get("/metrics")[1]["text"]
