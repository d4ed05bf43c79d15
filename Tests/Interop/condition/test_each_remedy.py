"""Each action in the table of advice has a test that pastes its command. Those that no other file follows to the end are here."""

import ast
import json
import os
import re
import shlex
from pathlib import Path

import harness
from boltfile import database
from cluster import NO_REPAIR, QUICK_ELECTIONS, Cluster
from harness import Member, b64, etcdctl, wait_for
from support.members import RIGHT, call, findings, finish, overwrite, paste, value, voters, wait_remedy, wait_served
from support.tls import Authority, SecureMember

# The cases of Remedy.Action, and the tests in this folder that follow their advice.
TESTS = {
    "wait": "test_a_member_that_repairs_itself_is_never_told_to_go",
    "startMembers": "test_unconfirmed_users_are_not_copied_without_a_majority",
    "startVoters": "test_a_hole_in_the_log_loses_writes_only_as_the_remedy_says",
    "compare": "test_the_only_right_copy_is_kept_and_serves_when_the_others_agree",
    "judgeAlarm": "test_an_alarm_beside_equal_hashes_is_disarmed",
    "chooseCluster": "test_a_member_that_was_restored_from_another_state_stays_apart",
    "chooseHistory": "test_a_member_whose_backup_another_cluster_continues_reports_it",
    "inspectBackup": "test_two_histories_block_the_restore_until_one_is_pruned",
    "abandonHistories": "test_a_recovery_names_the_later_entries_of_its_backup_until_they_are_abandoned",
    "placeFiles": "test_a_file_of_unknown_age_is_a_finding_until_it_is_moved_away",
    "alignKeys": "test_a_replaced_key_takes_effect_and_an_invalid_one_does_not",
    "updateMember": "test_the_only_member_moves_but_an_old_flag_undoes_no_update",
    "moveOneAtATime": "test_members_that_have_moved_at_once_name_the_way",
    "compareMembers": "test_the_lists_of_members_show_which_one_to_replace",
    "setPasswords": "test_a_password_with_another_hash_ends_when_it_is_set_again",
    "compareLeases": "test_a_difference_in_leases_is_only_a_finding_and_ends_with_them",
    "freeSpace": "test_the_commands_for_a_full_database_end_the_alarm",
    "freeMemory": "test_the_advised_compaction_frees_the_memory_of_old_revisions",
    "freeVolume": "test_a_compaction_frees_volumes_that_clients_have_filled",
    "readLog": "test_a_lost_database_comes_back_when_the_other_voters_are_repaired",
    "mendBackup": "test_the_finding_says_why_a_backup_fails",
    "mendDisk": "test_a_member_with_a_stalled_log_serves_and_stores_nothing_ahead_of_it",
    "giveProcessor": "test_a_starved_leader_gives_way",
    "mendLink": "test_leadership_goes_to_the_member_that_reaches_all",
    "mendClientPort": "test_a_member_that_only_the_others_reach_is_not_replaced",
    "awaitCatchingUp": "test_a_stalled_member_that_cannot_apply_sends_its_clients_elsewhere",
    "unblockLog": "test_a_member_serves_and_its_lines_follow_later",
    "mendCertificate": "test_certificate_files_are_tried_before_a_restart_needs_them",
    "logIn": "test_a_valid_user_gets_the_status_that_was_refused",
    "renewCertificate": "test_an_expired_certificate_is_renewed_without_a_restart",
    "alignSettings": "test_different_settings_are_one_warning_until_they_are_equal",
    "correctSetting": "test_a_corrected_setting_ends_its_finding",
    "prepareHealing": "test_the_flag_that_the_cause_names_ends_the_obstacle_to_healing",
    "enableRepair": "test_a_restart_without_the_flag_repairs_the_member",
    "awaitMembers": "test_a_finished_migration_makes_repairs_possible",
    "startNewMember": "test_an_interrupted_replacement_is_repeated",
    "makePlace": "test_no_voter_is_removed_before_its_successor_has_a_place",
    "saveOpenFile": "test_the_only_member_saves_a_database_that_was_replaced",
    "rebuildDatabase": "test_the_only_member_needs_no_other",
    "replace": "test_a_replacement_is_advised_only_beside_a_quorum",
    "addReplicaAgain": "test_a_read_replica_stays_one",
    "repairKeys": "test_the_only_member_needs_no_other",
    "repairOthers": "test_a_lost_database_comes_back_when_the_other_voters_are_repaired",
    "restoreBackup": "test_the_only_automatic_member_says_that_nobody_will_help",
    "restoreDatabase": "test_the_only_member_needs_no_other",
}


def test_each_action_has_a_test_that_pastes_its_command():
    here = Path(__file__).parent
    swift = (here.parents[2] / "Sources/Member/EtcdCondition/Remedy.swift").read_text()
    cases = re.findall(r"^ +case (\w.*)", swift.split("enum Action")[1].split("init(")[0], re.MULTILINE)
    assert sorted(TESTS) == sorted(name for line in cases for name in line.split(", "))
    without_command = re.findall(r"\.(\w+)", " ".join(re.findall(r"case (.*): \[\]$", swift, re.MULTILINE)))
    nodes = [node for path in here.glob("test_*.py") for node in ast.parse(path.read_text()).body]
    bodies = {node.name: ast.unparse(node) for node in nodes if isinstance(node, ast.FunctionDef)}
    for action, test in TESTS.items():
        assert test in bodies, action
        assert action in without_command or "paste(" in bodies[test], action


def wait_finding(member, code, words):
    """The finding as the tool prints it, and its commands as one line. Several actions have the same command, so `words` names one."""

    def attempt():
        output = paste("etcdctl check cluster -w json 2>/dev/null", member).communicate()[0]
        return next((one for one in json.loads(output or '{"findings": []}')["findings"] if one["code"] == code), None)

    finding = wait_for(attempt)
    assert words in finding["remedy"]
    return finding, " && ".join(finding["commands"])


def wait_no_findings(member, advice="etcdctl check cluster"):
    def attempt():
        process = paste(advice, member)
        return "checked: no findings" in process.communicate()[0] and process.returncode == 0

    wait_for(attempt)


def column(table, title):
    head, *rows = ([cell.strip() for cell in line.split("│")] for line in table.splitlines() if "│" in line)
    return [row[head.index(title)] for row in rows]


def test_an_alarm_beside_equal_hashes_is_disarmed(tmp_path):
    with Cluster(tmp_path) as cluster:
        first, blamed, _ = cluster.members
        first.put("k", RIGHT)
        wait_served(*cluster.members)
        assert call(first, "maintenance/alarm", action="ACTIVATE", memberID=str(cluster.id(blamed)), alarm="CORRUPT")
        finding, command = wait_finding(first, "corrupt-alarm", "only because the alarm names it")
        assert blamed.name in finding["cause"] and not call(first, "kv/put", key=b64("later"))
        hashes = column(finish(paste(command, first)), "HASH")
        assert len(hashes) == 3 and len(set(hashes)) == 1
        finish(paste(re.search("`(.*)`", finding["remedy"])[1], first))
        wait_no_findings(first)
        first.put("later", "v")
        wait_served(*cluster.members)


def test_the_lists_of_members_show_which_one_to_replace(tmp_path):
    # The strict check would make each change of the members wait five seconds.
    with Cluster(tmp_path, extra=["--strict-reconfig-check=false"]) as cluster:
        sound, other, victim = cluster.members
        learner = cluster.make("ours")
        revision = sound.put("k", RIGHT)
        wait_served(victim)
        # A start corrects the voters and learners from the log, but not their URLs. With the learner's URL in another member's row,
        # only the victim refuses the entry that adds the learner.
        victim.stop()
        (victim.directory / "member/key-index").unlink()
        overwrite(database(victim.directory), other.peer_url, learner.peer_url)
        victim.start()
        assert sound.post("/v3/cluster/member/add", {"peerURLs": [learner.peer_url], "isLearner": True})[0] == 200
        # Members compare their data after a compaction.
        etcdctl(sound, "compaction", str(revision))
        wait_for(lambda: "members-differ" in findings(victim))
        _, command = wait_finding(sound, "members-differ", "the member lists of all endpoints")
        wait_served(*cluster.members)
        lists = [column(finish(paste(command, member)), "ID") for member in cluster.members]
        assert lists[0] == lists[1] and set(lists[2]) < set(lists[0])
        cluster.remove(victim)
        cluster.members.append(learner)
        members = [sound, other, cluster.add("ours")]
        wait_served(*members)
        wait_for(lambda: all(findings(member) == [] for member in members))
        assert len({frozenset(column(finish(paste(command, member)), "ID")) for member in members}) == 1 and len(voters(sound)) == 3


def test_the_finding_says_why_a_backup_fails(tmp_path):
    target = tmp_path / "copies"
    flags = [f"--backup-to={tmp_path}/backup", f"--backup-command=cp %p {shlex.quote(str(target))}/%f"]
    with Member(tmp_path / "m", extra=flags) as member:
        member.put("k", RIGHT)
        wait_for(lambda: "\netcd_backup_failing 1\n" in member.get("/metrics")[1]["text"])
        finding, _ = wait_finding(member, "backup-failing", "tries again by itself")
        assert re.search(r"--backup-command: .*cp: .*/copies/", finding["cause"])
        wait_for(lambda: re.search(r"cp: .*/copies/", member.log()))
        target.mkdir()
        wait_no_findings(member)
        assert list(target.glob("*.db")) and value(member) == RIGHT


def test_a_valid_user_gets_the_status_that_was_refused(tmp_path, monkeypatch):
    with Member(tmp_path / "m", extra=["--bcrypt-cost=4"]) as member:
        member.put("k", RIGHT)
        for words in ("user add root:secret", "user grant-role root root", "auth enable"):
            etcdctl(member, *words.split())
        monkeypatch.setenv("ETCDCTL_USER", "root:wrong")
        _, command = wait_finding(member, "status-refused", "a valid --user")
        assert "status-refused" in finish(paste(command, member), 1)
        monkeypatch.setenv("ETCDCTL_USER", "root:secret")
        assert "no findings" in finish(paste(command, member))
        assert RIGHT in finish(paste("etcdctl get k", member))


def test_an_expired_certificate_is_renewed_without_a_restart(tmp_path, monkeypatch):
    authority = Authority(tmp_path)
    # An authority that ends within 30 days would be a finding of its own, so the member is not told of it.
    files = authority.issue("server", first_day=-9, last_day=-2)[:2]
    monkeypatch.setenv("ETCDCTL_CACERT", authority.path)
    with SecureMember(tmp_path / "m", extra=[f"--cert-file={files[0]}", f"--key-file={files[1]}"]) as member:
        # No tool can connect, so only the log has the advice.
        with paste("etcdctl put k refused", member) as refused:
            advice = wait_remedy(member, "renewed certificate")
            assert "expired" in finish(refused, 1)
        assert '"finding":"certificate-expired"' in member.log() and "--cert-file has expired" in member.log()
        for renewed, path in zip(authority.issue("renewed", last_day=9)[:2], files, strict=True):
            os.replace(renewed, path)
        wait_no_findings(member, advice)
        finish(paste(f"etcdctl put k {RIGHT}", member))


def test_the_flag_that_the_cause_names_ends_the_obstacle_to_healing(tmp_path, monkeypatch):
    with Cluster(tmp_path, extra=["--bcrypt-cost=4"]) as cluster:
        first, healing, _ = cluster.members
        healing.stop()
        healing.state = "auto"
        healing.start()
        first.put("k", RIGHT)
        for words in ("user add root:secret", "user grant-role root root", "auth enable"):
            etcdctl(first, *words.split())
        for member in cluster.members:
            wait_for(lambda member=member: call(member, "auth/authenticate", name="root", password="secret"))
        monkeypatch.setenv("ETCDCTL_USER", "root:secret")
        finding, command = wait_finding(first, "cannot-heal", "cannot rejoin by itself")
        assert "cannot-heal" in finish(paste(command, first), 7)
        healing.stop()
        healing.extra.append(re.search(r", or (--\S+)$", finding["cause"])[1])
        healing.start()
        wait_no_findings(first, command)
        assert RIGHT in finish(paste("etcdctl get k", first))


def test_a_restart_without_the_flag_repairs_the_member(tmp_path):
    cluster = Cluster(tmp_path)
    sound, _, victim = cluster.members
    victim.extra += NO_REPAIR
    with cluster:
        victim.put("k", RIGHT)
        wait_served(*cluster.members)
        finding, command = wait_finding(sound, "repair-off", "without --auto-repair=false")
        assert f"repair-off: {victim.name}\n" in finish(paste(command, sound), 7)
        victim.stop()
        overwrite(database(victim.directory))
        victim.extra.remove(re.search(r"--\S+", finding["cause"])[0])
        victim.start(wait=False)
        wait_served(victim)
        wait_no_findings(sound, command)


def test_a_corrected_setting_ends_its_finding(tmp_path):
    with Member(tmp_path / "data", extra=["--leader-priorities=defualt=2"]) as member:
        _, command = wait_finding(member, "setting-misread", "Correct the setting")
        assert '"defualt", but no member' in finish(paste(command, member), 7)
        member.stop()
        member.extra = ["--leader-priorities=default=2"]
        member.start()
        wait_no_findings(member, command)


def test_a_finished_migration_makes_repairs_possible(tmp_path):
    with Cluster(tmp_path, ("ours", "go")) as cluster:
        ours, migrated = cluster.members
        ours.put("k", RIGHT)
        _, command = wait_finding(ours, "cannot-repair", "finish a migration")
        assert "cannot-repair" in finish(paste(command, ours), 7)
        migrated.stop()
        migrated.kind, migrated.program = "ours", harness.OURS
        migrated.start()
        wait_no_findings(ours, command)
        ours.stop()
        overwrite(database(ours.directory))
        ours.start(wait=False)
        wait_served(*cluster.members)


def test_a_lost_database_comes_back_when_the_other_voters_are_repaired(tmp_path):
    with Cluster(tmp_path, extra=QUICK_ELECTIONS) as cluster:
        *others, victim = cluster.members
        victim.put("k", RIGHT)
        wait_served(*cluster.members)
        etcdctl(victim, "snapshot", "save", str(tmp_path / "saved.db"))
        victim.put("later", "v")
        for member in cluster.members:
            member.stop()
        database(victim.directory).write_bytes(b"x" * 32768)
        for member in others:
            overwrite(database(member.directory))
        for member in cluster.members:
            member.start(wait=False)
        repairs = [wait_remedy(member, "repair-keys") for member in others]
        finding, command = wait_finding(others[0], "member-waiting", "Do not delete any data")
        assert finding["members"] == [victim.name] and finding["cause"].startswith("database-unusable")
        # The victim serves no clients, so the command fails after it has shown the others.
        table = finish(paste(wait_remedy(victim, "fix their findings first"), others[0]), 1)
        assert ["repair-keys" in errors for errors in column(table, "ERRORS")] == [True, True]
        # Both stop first, because otherwise the second might repair itself with a copy from the first.
        for member in others:
            member.stop()
        for member, advice in zip(others, repairs, strict=True):
            finish(paste(advice.replace("BACKUP", shlex.quote(str(tmp_path / "saved.db"))), member))
            member.start(wait=False)
        wait_served(*cluster.members)
        wait_no_findings(victim, command)
        assert all(len(member.all_keys()) == 2 for member in cluster.members)
