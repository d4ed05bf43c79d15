"""`etcdctl check cluster` shows the findings of all members, as their logs, metrics and pages do."""

import json
import os
import re
import shutil
import subprocess
import time
from pathlib import Path

import pytest

import harness
from boltfile import database
from cluster import NO_REPAIR, QUICK_ELECTIONS, Cluster
from harness import Member, etcdctl, wait_for
from support.members import RIGHT, automatic, call, current_remedies, findings, finish, overwrite, paste, value, wait_remedy, wait_served

PROGRAMS = Path(harness.OURS).parent


def run(*words):
    return subprocess.run(
        [PROGRAMS / words[0], *map(str, words[1:])], capture_output=True, text=True, timeout=90, env=harness.clean_environment())


def check(member, *flags):
    return run("etcdctl", f"--endpoints={member.endpoint}", "--command-timeout=2s", "check", "cluster", *flags)


def wait_findings(member, codes, *flags):
    """Returns the exit code, and the findings by their codes."""

    def attempt():
        done = check(member, "-w", "json", *flags)
        found = json.loads(done.stdout or '{"findings": [{"code": "no output"}]}')["findings"]
        return [one["code"] for one in found] == codes and (done.returncode, {one["code"]: one for one in found})

    return wait_for(attempt, 60)


def test_a_sound_cluster_has_no_findings_and_a_lost_quorum_has(tmp_path):
    with automatic(tmp_path) as cluster:
        first, second, third = cluster.members
        wait_findings(first, [])
        assert check(first).stdout == "3 members checked: no findings\n" and check(first).returncode == 0
        assert check(first, "-w", "table").returncode == 4 and check(first, "m0").returncode == 128
        unused = f"127.0.0.1:{third.peer}"
        assert f"no member of this cluster answers at the endpoint {unused}" in check(first, f"--endpoints={unused}").stderr
        third.kill()
        code, found = wait_findings(first, ["member-silent"])
        assert code == 1 and found["member-silent"]["members"] == ["m2"] and "member replace m2" in found["member-silent"]["commands"][0]
        second.kill()
        wait_findings(first, ["no-leader", "member-silent", "member-silent", "cannot-repair"])
        assert "member replace" not in check(first).stdout
        shutil.rmtree(third.directory)
        third.start(wait=False)
        wait_for(lambda: re.search(r"member-waiting: m2\n +cause: .*quorum", check(first).stdout))
        first.kill()
        gone = check(first)
        assert gone.returncode == 2 and "no member responds" in gone.stderr and not gone.stdout


def test_damage_comes_first_with_the_members_own_command(tmp_path):
    with Cluster(tmp_path, extra=QUICK_ELECTIONS + NO_REPAIR) as cluster:
        sound, _, victim = cluster.members
        victim.put("k", RIGHT)
        wait_served(victim)
        victim.stop()
        overwrite(database(victim.directory))
        assert value(victim.start()) is None
        # Until the others have answered, the advice has a condition.
        command = wait_for(lambda: next((remedy for remedy in current_remedies(victim) if remedy.startswith("etcdctl member")), None))
        code, found = wait_findings(sound, ["database-damaged", "repair-off"])
        assert code == 1 and found["database-damaged"]["commands"] == [command] and found["repair-off"]["members"] == ["m0", "m1", "m2"]
        assert f"    run:      {command}\n" in check(sound).stdout and findings(victim) == ["database-damaged", "repair-off"]
        assert "FAIL  database-damaged: m2" in finish(paste("etcdctl check upgrade --to=3.7", sound), 1)


def test_a_read_that_is_denied_is_not_passed_over(tmp_path):
    with Member(tmp_path / "m", extra=["--bcrypt-cost=4"]) as member:
        finish(paste("etcdctl user add root:r && etcdctl user add bob:b && etcdctl auth enable", member))
        denied = check(member, "--user=bob:b")
        assert denied.returncode == 7 and "reads at default could not be checked (etcdserver: permission denied)" in denied.stderr
        assert denied.stdout == "1 member checked only in part\nnot checked: reads at default (etcdserver: permission denied)\n"
        unchecked = json.loads(check(member, "--user=bob:b", "-w", "json").stdout)["unchecked"]
        assert unchecked == [{"member": "default", "check": "read", "cause": "etcdserver: permission denied"}]
        finish(paste("etcdctl --user=root:r role add checker && etcdctl --user=root:r user grant-role bob checker", member))
        finish(paste("etcdctl --user=root:r role grant-permission checker read health", member))
        assert check(member, "--user=bob:b").stderr == ""


def test_different_settings_are_one_warning_until_they_are_equal(tmp_path):
    with Cluster(tmp_path, extra=[*QUICK_ELECTIONS, "--enable-status-page"]) as cluster:
        first, _, third = cluster.members
        third.stop()
        third.extra = [*third.extra, "--max-learners=2"]
        third.start()
        code, found = wait_findings(first, ["settings-differ"])
        cause = "--max-learners is 1 on m0, m1; 2 on m2"
        assert code == 7 and found["settings-differ"]["cause"] == cause
        assert cause in finish(paste(wait_remedy(first, "the same value"), first), 7) and cause in first.get("/status")[1]["text"]
        assert findings(first) == ["settings-differ"] and "errors" not in cluster.status(first)
        third.stop()
        third.extra.pop()
        third.start()
        wait_findings(first, [])
        wait_for(lambda: '"ended":"settings-differ"' in first.log())


def test_with_authentication_it_works_without_a_login(tmp_path):
    with automatic(tmp_path, "--bcrypt-cost=4") as cluster:
        first, *others = cluster.members
        for words in ("user add root:secret", "user grant-role root root", "auth enable"):
            etcdctl(first, *words.split())
        _, found = wait_findings(first, ["cannot-heal"], "--user=root:secret")
        assert "--allow-unverified-join" in found["cannot-heal"]["cause"]
        assert re.search(r"invalid user ID or password.*\n.*a valid --user", check(first, "--user=root:wrong").stdout)
        for member in others:
            member.kill()
        wait_findings(first, ["no-leader", "status-refused", "cannot-heal", "cannot-repair"], "--user=root:secret")


def test_the_commands_for_a_full_database_end_the_alarm(tmp_path):
    with Member(tmp_path / "m", extra=["--quota-backend-bytes=1000000", "--max-request-bytes=100000"]) as member:
        while call(member, "kv/put", key="aw==", value=harness.b64("x" * 50000)):
            assert call(member, "maintenance/hash")
        _, found = wait_findings(member, ["nospace-alarm"])
        assert "earlier values" in found["nospace-alarm"]["loss"]
        finish(paste(" && ".join(found["nospace-alarm"]["commands"]), member))
        wait_findings(member, [])
        assert value(member) == "x" * 50000 and member.put("later", "v")


def test_the_commands_for_a_full_database_work_after_a_compaction(tmp_path):
    with Member(tmp_path / "m", extra=["--quota-backend-bytes=1000000", "--max-request-bytes=100000"]) as member:
        while call(member, "kv/put", key="aw==", value=harness.b64("x" * 50000)):
            assert call(member, "maintenance/hash")
        finish(paste(wait_findings(member, ["nospace-alarm"])[1]["nospace-alarm"]["commands"][0], member))
        _, found = wait_findings(member, ["nospace-alarm"])
        finish(paste(" && ".join(found["nospace-alarm"]["commands"]), member))
        wait_findings(member, [])


def test_members_of_go_etcd_are_checked_too(tmp_path):
    with Cluster(tmp_path, ("ours", "go", "go")) as cluster:
        code, found = wait_findings(cluster.members[1], ["cannot-repair"])
        assert code == 7 and found["cannot-repair"]["members"] == ["m0"]


@pytest.mark.parametrize("days", [(3650, 1), (20, 10)], ids=["certificate", "authority"])
def test_a_certificate_that_ends_soon_is_announced_until_it_is_renewed(tmp_path, days):
    def issue(folder, authority_days, own_days):
        assert run("etcdutl", "cert", "ca", f"--dir={folder}", f"--days={authority_days}").returncode == 0
        assert run("etcdutl", "cert", "member", "m", f"--dir={folder}", f"--days={own_days}").returncode == 0
        return folder / "m"

    files = issue(tmp_path / "old", *days)
    flags = [f"--peer-cert-file={files}/peer.crt", f"--peer-key-file={files}/peer.key", f"--peer-trusted-ca-file={files}/peer-ca.crt"]
    flag, left = ("peer-cert-file", 1) if days[1] == 1 else ("peer-trusted-ca-file", 20)
    with Member(tmp_path / "m", extra=flags) as member:
        code, found = wait_findings(member, ["certificate-expires"])
        assert code == 7 and f"--{flag} expires at 20" in found["certificate-expires"]["cause"]
        end = re.search(rf'etcd_server_certificate_expiry_timestamp_seconds{{flag="{flag}"}} (\S+)', member.get("/metrics")[1]["text"])
        assert round((float(end[1]) - time.time()) / 86400) == left
        wait_remedy(member, "renewed certificate")
        for path in issue(tmp_path / "new", 3650, 365).glob("peer*"):
            os.replace(path, files / path.name)
        wait_findings(member, [])
