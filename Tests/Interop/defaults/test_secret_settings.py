"""A marker in each setting that can hold a secret shows in no log, page or error."""

import subprocess
from pathlib import Path

import pytest

import harness

MARKER = "s3cr3t"
PAGES = ["/debug/vars", "/debug/pprof/cmdline", "/status", "/metrics", "/health", "/readyz?verbose"]
# A member serves with these, and refuses each of the others.
ACCEPTED = {
    "discovery-user": f"name:{MARKER}", "discovery-password": MARKER, "backup-command": f"false --key={MARKER} %p",
    "discovery-proxy": f"http://name:{MARKER}@127.0.0.1:1", "distributed-tracing-address": f"name:{MARKER}@127.0.0.1:1",
}
REFUSED = [
    ("discovery-token", MARKER), ("discovery", f"https://discovery.example/{MARKER}"), ("backup-to", f"s3://id:a/{MARKER}@bucket"),
    ("backup-to", f"s3://bucket?secret={MARKER}"), ("backup-to", f":s3,secret_access_key={MARKER}:bucket"),
    ("backup-to", f"gs://id:{MARKER}/bucket"), ("backup-to", f"id:{MARKER}/bucket"), ("backup-proxy", f"127.0.0.1:1:name:{MARKER}"),
    ("backup-proxy", f"name:{MARKER}@127.0.0.1:1"), ("backup-command", f"KEY={MARKER} copy %p"), ("backup-command", f"copy '{MARKER}"),
    ("peer-trusted-ca-file", f"-----BEGIN PRIVATE KEY-----\n{MARKER}\n-----END PRIVATE KEY-----"),
    ("listen-metrics-urls", f"http://name:{MARKER}@127.0.0.1:1/path"), ("initial-cluster", f"other=http://name:{MARKER}@127.0.0.1"),
]


def variable(flag):
    return "ETCD_" + flag.upper().replace("-", "_")


def given(way, settings):
    """The flags and the variables."""
    if way == "variable":
        return [], {variable(flag): value for flag, value in settings.items()}
    words = [[f"--{flag}={value}"] if way == "joined" else [f"--{flag}", value] for flag, value in settings.items()]
    return [word for pair in words for word in pair], {}


def run(folder, program, words, variables):
    command = [Path(harness.OURS).with_name(program), *words]
    done = subprocess.run(command, cwd=folder, env=harness.clean_environment() | variables, capture_output=True, text=True, timeout=60)
    return done.returncode, done.stdout + done.stderr


@pytest.mark.parametrize("way", ["joined", "apart", "variable"])
def test_a_member_that_serves(tmp_path, way):
    flags, variables = given(way, ACCEPTED)
    flags += [f"--backup-to={tmp_path}/backup", "--enable-status-page", "--log-level=debug", f"--access-log={tmp_path}/access.log"]
    variables |= {"ETCD_S3_SECRET_KEY": MARKER, "AWS_SECRET_ACCESS_KEY": MARKER}
    with harness.Member(tmp_path / "data", extra=flags, environment=variables) as member:
        member.put("k", "v")
        harness.wait_for(lambda: "the backup command failed" in member.log())
        for page in PAGES:
            status, body = member.get(page)
            assert status == 200 and MARKER not in str(body), page
        assert "ETCD_S3_SECRET_KEY" in member.log() and MARKER not in member.log() + (tmp_path / "access.log").read_text()


@pytest.mark.parametrize("way", ["joined", "apart", "variable"])
@pytest.mark.parametrize("flag, value", REFUSED)
def test_a_member_that_refuses(tmp_path, way, flag, value):
    flags, variables = given(way, {flag: value})
    urls = [f"--{name}=http://127.0.0.1:0" for name in ("listen-client-urls", "advertise-client-urls", "listen-peer-urls")]
    code, printed = run(tmp_path, "etcd", urls + flags, variables)
    assert code != 0 and printed and MARKER not in printed


def test_a_secret_whose_quotes_are_missing(tmp_path):
    code, printed = run(tmp_path, "etcd", ["--backup-to=b", "--backup-command", "copy", MARKER, f"--key={MARKER}", "%p"], {})
    assert code == 1 and "is not a valid flag" in printed and MARKER not in printed


def test_a_password_that_yaml_takes_for_an_anchor(tmp_path):
    (tmp_path / "etcd.yaml").write_text(f"discovery-config:\n  client:\n    auth:\n      password: *{MARKER}\n")
    code, printed = run(tmp_path, "etcd", ["--config-file=etcd.yaml"], {})
    assert code == 1 and "line 4" in printed and MARKER not in printed


def test_discovery_from_a_file(tmp_path):
    client, peer = (f"http://127.0.0.1:{harness.free_port()}" for _ in range(2))
    with harness.Member(tmp_path / "registry") as registry:
        registry.put(f"/_etcd/registry/{MARKER}/_config/size", "1")
        (tmp_path / "etcd.yaml").write_text(
            f"{{data-dir: {tmp_path}/data, listen-client-urls: '{client}', advertise-client-urls: '{client}', listen-peer-urls: '{peer}',"
            f" discovery-config: {{token: {MARKER}, client: {{endpoints: ['{registry.endpoint}']}}}}}}")
        member = harness.Member(tmp_path / "data", extra=[f"--config-file={tmp_path}/etcd.yaml"], ports=(int(client.split(":")[2]), 1))
        with member:
            assert "register member itself" in member.log() and MARKER not in member.log()


@pytest.mark.parametrize("variables", [
    {"ETCDCTL_USER": f"root:{MARKER}"}, {"ETCDCTL_USER": "root", "ETCDCTL_PASSWORD": MARKER}, {"ETCDCTL_AUTH_JWT_TOKEN": MARKER},
    {"ETCDCTL_PASSWD": MARKER}])
def test_etcdctl(tmp_path, member, variables):
    _, printed = run(tmp_path, "etcdctl", ["--debug", f"--endpoints={member.endpoint}", "get", "k"], variables)
    assert all(name in printed for name in variables) and MARKER not in printed


def test_etcdctl_does_not_take_a_mistyped_switch_for_plain_text(tmp_path, member):
    code, printed = run(tmp_path, "etcdctl", [f"--endpoints={member.endpoint}", "put", "k", "v"], {"ETCDCTL_INSECURE_TRANSPORT": "no"})
    assert code != 0 and "ETCDCTL_INSECURE_TRANSPORT must be true or false" in printed and not member.all_keys()


def test_a_password_behind_the_name_of_user_passwd(member):
    def passwd(name):
        command = [Path(harness.OURS).with_name("etcdctl"), f"--endpoints={member.endpoint}", "user", "passwd", name, "--interactive=false"]
        return subprocess.run(command, input="new\n", env=harness.clean_environment(), capture_output=True, text=True, timeout=60)

    for name in "app", "team:app":
        assert member.post("/v3/auth/user/add", {"name": name, "password": "old"})[0] == 200
    refused = passwd(f"app:{MARKER}")
    assert refused.returncode != 0 and MARKER not in refused.stderr + member.log()
    assert passwd("team:app").returncode == 0
