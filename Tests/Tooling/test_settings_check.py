"""The package's check of /etc/default/etcd refuses what systemd would misread, and nothing else."""

import pytest

from support import ROOT, run

SECRET = "s3cr3t"
PROTECTION = "ETCD_CLIENT_CERT_AUTH=true\n"


def check(tmp_path, content):
    (tmp_path / "etcd").write_bytes(content)
    return run("sh", ROOT / "container/debian/check-settings", tmp_path / "etcd", tmp_path)


@pytest.mark.parametrize("line", [
    f"export ETCD_NAME={SECRET}", f"export ETCD_NAME = {SECRET}", f"\ufeff ETCD_NAME={SECRET}", f"declare -x AWS_REGION={SECRET}",
    f"ETCD_NAME: {SECRET}", f"etcd_name={SECRET}", f"--name={SECRET}", f'Environment="ETCD_NAME={SECRET}"', "export DAEMON_ARGS=--name=a",
    f"ETCD_NAME={SECRET} ETCD_DATA_DIR=/d", f"ETCD_DATA_DIR=/{SECRET} # SSD", f'ETCD_DATA_DIR="/{SECRET}" # SSD', "ETCD_DATA_DIR= # none",
    f"ETCD_DATA_DIR=\u201c/{SECRET}\u201d", "ETCD_DATA_DIR=$BASE", 'ETCD_DATA_DIR="${BASE}/data"', "ETCD_NAME=`hostname`",
    "ETCD_DISCOVERY_PASSWORD=$PASSWORD", 'AWS_SECRET_ACCESS_KEY="${KEY}"',
    f'ETCD_NAME="{SECRET}', f"ETCD_NAME='{SECRET}\n# a comment", f"ETCD_NAME={SECRET}\\", f'OTHER="{SECRET}'])
@pytest.mark.parametrize("end", ["\n", "\r\n"])
def test_a_line_that_systemd_would_misread_is_named(tmp_path, line, end):
    done = check(tmp_path, f"# first\n{line}\n{PROTECTION}".replace("\n", end).encode())
    assert done.returncode == 1 and done.stdout.count("/etcd:") == 1 and "/etcd:2: " in done.stdout and SECRET not in done.stdout


@pytest.mark.parametrize("content", [PROTECTION.encode("utf-16"), b'ETCD_NAME="m1\n'], ids=["utf-16", "open-quote"])
def test_a_file_that_systemd_would_misread_is_refused(tmp_path, content):
    assert check(tmp_path, content).returncode == 1


@pytest.mark.parametrize("text", [
    "", (ROOT / "container/debian/etcd.default").read_text(), "\ufeff# ETCD_NAME=a\n; ETCD_NAME=b\n[Member]", "  ETCD_NAME = a",
    "export ETCDCTL_API=3", "ETCD_NAME=a\nexport ETCD_NAME", "ETCD_DATA_DIR='/a # $b'", 'ETCD_DATA_DIR="/a # \\$b \\" c"', "ETCD_NAME=a#b",
    "ETCD_NAME=it's", 'ETCD_INITIAL_CLUSTER="a=http://a:2380,\\\nb=http://b:2380"', 'DAEMON_ARGS="--name=a\n  --data-dir=/d"',
    "DAEMON_ARGS=--name=a \\\n  --data-dir=/d", "ETCD_BACKUP_COMMAND=env AWS_PROFILE=p sh -c 'copy $0' %p", "ETCD_DISCOVERY_PASSWORD=a$b",
    "AWS_SECRET_ACCESS_KEY=a$b", "ETCD_DISCOVERY_PASSWORD='$WORD'", "ETCD_DATA_DIR=/caf\u00e9\\\\"])
@pytest.mark.parametrize("end", ["\n", "\r\n"])
def test_what_systemd_reads_as_it_is_meant_passes(tmp_path, text, end):
    done = check(tmp_path, f"{text}\n{PROTECTION}".replace("\n", end).encode())
    assert (done.returncode, done.stdout) == (0, "")


def test_a_file_that_a_drop_in_gives_to_a_shell_passes(tmp_path):
    for command, status in [("/usr/bin/etcd $DAEMON_ARGS", 1), (f"/bin/sh -c '. {tmp_path}/etcd; exec etcd'", 0)]:
        (tmp_path / "own.conf").write_text(f"[Service]\nExecStart=\nExecStart={command}\n")
        assert check(tmp_path, b"export ETCD_NAME=m1\n").returncode == status
