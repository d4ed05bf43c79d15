"""`--config-file` restores the member that will start, or refuses."""

import json
import re
import shutil
import subprocess

import pytest

import harness
from cluster import QUICK_ELECTIONS, Cluster
from support import ROOT
from support.members import RIGHT, call, value
from support.operating import save, tool

DEBIANS_UNIT = "[Service]\nEnvironment=ETCD_NAME=%H\nEnvironment=ETCD_DATA_DIR=/var/lib/etcd/default\nExecStart=etcd $DAEMON_ARGS\n"
OUR_UNIT = (ROOT / "container/etcd.service").read_text()


@pytest.fixture(scope="module")
def snapshot(tmp_path_factory):
    folder = tmp_path_factory.mktemp("settings")
    with Cluster(folder, extra=QUICK_ELECTIONS) as cluster:
        cluster.members[0].put("k", RIGHT)
        harness.wait_for(lambda: all(one.get("name") for one in call(cluster.members[0], "cluster/member/list")["members"]))
        return save(cluster.members[0], folder / "s.db")


def restore(snapshot, folder, text, *flags):
    (folder / "settings").write_text(text)
    return tool("etcdutl", "snapshot", "restore", snapshot, f"--config-file={folder / 'settings'}", *flags)


def pod(host="/nowhere", **container):
    mounts = [{"name": "data", "mountPath": "/var/lib/etcd/"}, {"name": "other", "mountPath": "/var/lib/etcd/other"}]
    return json.dumps({"apiVersion": "v1", "kind": "Pod", "spec": {
        "containers": [{"name": "sidecar"}, {"name": "etcd", "volumeMounts": mounts, **container}],
        "volumes": [{"name": "data", "hostPath": {"path": str(host)}}, {"name": "other", "emptyDir": {}}]}})


def test_the_paths_of_a_static_pod_are_those_of_the_host(snapshot, tmp_path):
    member = harness.Member(tmp_path / "host/data", extra=[f"--wal-dir={tmp_path}/host/log"])
    text = pod(
        tmp_path / "host", command=["/usr/local/bin/etcd", "--data-dir", "/var/lib/etcd/data"],
        args=["--name=a", "--initial-advertise-peer-urls=http://127.0.0.1:$(PORT)"],
        env=[{"name": "PORT", "value": str(member.peer)}, {"name": "ETCD_WAL_DIR", "value": "/var/lib/etcd/log"}])
    done = restore(snapshot, tmp_path, text)
    assert done.returncode == 0, done.stderr
    with member:
        assert value(member) == RIGHT
        assert call(member, "cluster/member/list")["members"][0]["peerURLs"] == [f"http://127.0.0.1:{member.peer}"]


@pytest.mark.parametrize(("text", "cause"), [
    (pod(command=["etcd", "--data-dir=/var/lib/etcd/other/a"]), "no hostPath volume"),
    (pod(command=["etcd", "--data-dir=/var/lib/etcd2"]), "give --data-dir"),
    (pod(command=["sh", "-c", "etcd --name=a"]), 'runs "sh"'),
    (pod(args=["--name=$(NODE)"], env=[{"name": "NODE", "valueFrom": {"fieldRef": {}}}]), "only the kubelet knows the value of NODE"),
    ("apiVersion: apps/v1\nkind: StatefulSet\n", "only a static Pod"),
    ("name: stack\nservices: {etcd: {}}\n", "does not seem to have a member's settings"),
    ('ETCD_DATA_DIR=d\nDAEMON_ARGS="--log-level warn --name a"\n', "sets --name"),
    ('ETCD_DATA_DIR=d\nETCD_OPTS="--config-file=/etc/etcd.yaml"\n', "sets --config-file"),
    (DEBIANS_UNIT, "unit of systemd"),
], ids=range(9))
def test_settings_that_cannot_be_followed_are_refused(tmp_path, text, cause):
    done = restore("missing.db", tmp_path, text)
    assert done.returncode == 1 and cause in done.stderr, done.stderr


def test_headings_and_harmless_flags_are_skipped_and_missing_members_are_named(snapshot, tmp_path):
    done = restore(snapshot, tmp_path, f'[Member]\rETCD_NAME=m0\r\n [Data] \nETCD_DATA_DIR={tmp_path}/d\nDAEMON_ARGS="--logger=zap"')
    assert done.returncode == 0 and (tmp_path / "d/member").exists(), done.stderr
    assert '--initial-cluster lacks: "m1", "m2"' in done.stdout


def test_a_flag_that_replaces_a_setting_names_the_members_own_data(snapshot, tmp_path):
    flag = f"--data-dir={tmp_path}/real"
    assert restore(snapshot, tmp_path, f"ETCD_DATA_DIR={tmp_path}/stale\nDAEMON_ARGS={flag}\n", flag).returncode == 0
    done = tool("etcdutl", "recover", f"--config-file={tmp_path / 'settings'}", flag)
    assert (tmp_path / "real/member.aside.1").exists(), done.stderr


def test_a_cluster_of_one_gets_a_new_id_unless_the_command_gives_a_token(snapshot, tmp_path):
    def identity(*flags):
        shutil.rmtree(tmp_path / "d", ignore_errors=True)
        assert restore(snapshot, tmp_path, f"data-dir: {tmp_path}/d\ninitial-cluster-token: old\n", *flags).returncode == 0
        return json.loads((tmp_path / "d/member/origin").read_text())["cluster"]

    assert identity() != identity()
    assert identity("--initial-cluster-token=old") == identity("--initial-cluster-token=old")


@pytest.mark.parametrize(("unit", "text", "is_refused"), [
    (OUR_UNIT, "", False), ("", "", False), (OUR_UNIT, "## See /usr/share/doc/etcd-server/", False),
    (DEBIANS_UNIT, "", True), ("", '# ETCD_DATA_DIR="/var/lib/etcd/default"', True),
    (OUR_UNIT + "Environment=ETCD_DATA_DIR=/srv/etcd\n", "", True),
], ids=range(6))
def test_the_packages_directory_is_taken_only_without_signs_of_another(snapshot, unit, text, is_refused):
    if subprocess.run(["unshare", "-m", "true"], check=False).returncode:
        pytest.skip("no mount namespace")
    script = """for folder in /etc /var/lib; do mount -t tmpfs none $folder; done; mkdir -p /etc/default /etc/systemd/system
        echo "$1" >/etc/systemd/system/etcd.service; printf %s "$2" >/etc/default/etcd
        "$UTL_UNDER_TEST" snapshot restore "$3" --config-file=/etc/default/etcd; ls /var/lib/etcd/member"""
    done = subprocess.run(["unshare", "-m", "sh", "-ec", script, "sh", unit, text, snapshot], capture_output=True, text=True, check=False)
    assert (done.returncode, "ive --data-dir" in done.stderr) == (int(is_refused), is_refused), done.stderr


@pytest.mark.parametrize("link", ["member", "member/wal", "member/snap"])
def test_a_restore_and_a_recovery_keep_a_link(snapshot, tmp_path, link):
    member = harness.Member(tmp_path / "data")
    (member.directory / link).parent.mkdir(parents=True)
    (member.directory / link).symlink_to(tmp_path / "volume")
    assert "target does not exist" in restore(snapshot, tmp_path, f"data-dir: {member.directory}\n").stderr
    (tmp_path / "volume/lost+found").mkdir(parents=True)
    assert restore(snapshot, tmp_path, f"data-dir: {member.directory}\n").returncode == 0
    with member:
        assert value(member) == RIGHT
        member.put("k", "later")
    assert "not empty" in restore(snapshot, tmp_path, f"data-dir: {member.directory}\n").stderr
    done = tool("etcdutl", "recover", f"--config-file={tmp_path / 'settings'}")
    assert done.returncode == 0 and (member.directory / link).is_symlink() and (tmp_path / "volume/.aside.1").exists(), done.stderr
    with member:
        assert value(member) == "later"


def test_a_comment_after_a_value_is_refused_if_it_moves_the_data_and_gets_a_warning_otherwise(snapshot, tmp_path):
    text = f'# Settings\r\nOTHER=1 # harmless\r\nETCD_NAME="a #1"\r\n\r\nETCD_DATA_DIR={tmp_path}/d'
    done = restore(snapshot, tmp_path, f"{text} # on the SSD\r\n")
    assert done.returncode and "line 5 of" in done.stderr and not (tmp_path / "d").exists(), done.stderr
    done = restore(snapshot, tmp_path, f"{text}\r\nETCD_LOG_LEVEL=warn # quiet\r\n")
    assert done.returncode == 0 and (tmp_path / "d/member").exists(), done.stderr
    assert re.findall(r"line (\d+) has a comment.*(ETCD_\w+)", done.stderr) == [("6", "ETCD_LOG_LEVEL")]


def test_settings_in_the_data_directory_stay_there(snapshot, tmp_path):
    member = harness.Member(tmp_path / "data")
    (member.directory / "member").mkdir(parents=True)
    (member.directory / "name").write_text("default")
    (member.directory / "config").write_text("data-dir: /var/lib/etcd\n")
    text = pod(member.directory, command=["etcd", "--config-file=/var/lib/etcd/config"])
    assert f"in place: {member.directory}/config, {member.directory}/name" in restore(snapshot, tmp_path, text).stderr
    (member.directory / "member").rmdir()
    done = restore(snapshot, tmp_path, text)
    assert done.returncode == 0 and {path.name for path in member.directory.iterdir()} == {"config", "member", "name"}, done.stderr
    with member:
        assert value(member) == RIGHT


def test_a_manifest_may_be_large_but_its_variables_have_a_limit(snapshot, tmp_path):
    def attempt(variables):
        environment = [{"name": name, "value": text} for name, text in variables]
        return restore(snapshot, tmp_path, pod(tmp_path / "data", command=["etcd", "--data-dir=/var/lib/etcd"], env=environment))

    done = attempt([("V0", "xx")] + [(f"V{number + 1}", f"$(V{number})$(V{number})") for number in range(23)])
    assert done.returncode == 1 and "expand to more than" in done.stderr, done.stderr
    done = attempt([("UNCLOSED", "$(" * 600_000)])
    assert done.returncode == 0, done.stderr


def test_recover_prints_no_control_character_of_a_name(tmp_path):
    with harness.Member(tmp_path / "data", name="a\x1b[2J\u202e") as member:
        member.stop()
    done = tool("etcdutl", "recover", f"--survivors={member.directory}", "--dry-run")
    assert r'member "a\x1b[2J\u202e"' in done.stdout and done.stdout.replace("\n", "").isprintable(), done.stdout + done.stderr
