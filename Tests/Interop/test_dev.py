"""`etcd dev`, used as its page says. The tests reach its clusters only through the lines that it prints."""

import contextlib
import itertools
import os
import pty
import re
import shutil
import signal
import socket
import subprocess
import urllib.request
from pathlib import Path

import pytest

import harness
from processes import Process

CTL = os.environ.get("CTL_UNDER_TEST", "")
pytestmark = pytest.mark.skipif(not CTL, reason="CTL_UNDER_TEST names no program to test")

# Above the ports of harness.py, and below those of outgoing connections.
_ports = itertools.count(30_000, 100)


def port():
    return f"--port={next(_ports)}"


def environment(folder, **added):
    (folder / "tmp").mkdir(exist_ok=True)
    return {**harness.clean_environment(), "TMPDIR": str(folder / "tmp"), **added}


def runs(process):
    """An orphan that has ended stays a zombie if the machine's first process does not collect it."""
    with contextlib.suppress(FileNotFoundError, ProcessLookupError):
        return Path(f"/proc/{process}/stat").read_text().rpartition(")")[2].split()[0] != "Z"
    return False


class Dev:
    numbers = itertools.count()

    def __init__(self, folder, *flags, **variables):
        self.log = folder / f"dev-{next(self.numbers)}.log"
        # If the tests run under nohup, the program would inherit an ignored SIGHUP.
        words = ["env", "--default-signal=HUP", harness.OURS, "dev", *flags]
        self.process = Process(words, self.log, environment(folder, **variables))

    def output(self):
        return self.log.read_text()

    def expect(self, text, count=1):
        harness.wait_for(lambda: self.output().count(text) >= count or not self.process.is_running())
        assert self.output().count(text) >= count, self.output()
        return self

    def ready(self):
        return self.expect("Ctrl-C ends the cluster")

    def members(self):
        return {name: int(process) for name, process in re.findall(r"(m\d) .*process (\d+)", self.output())}

    def paste(self, *commands, **variables):
        """Runs the printed lines and then the commands in a new shell."""
        lines = re.search(r"(?s)another terminal:\n\n(.*?)\n\n", self.output())[1]
        script = "\n".join([f'etcdctl() {{ "{CTL}" --dial-timeout=15s --command-timeout=15s "$@"; }}', lines, *commands])
        run = subprocess.run(["sh", "-ec", script], capture_output=True, text=True, timeout=120, cwd="/", env={**os.environ, **variables})
        assert run.returncode == 0, run.stdout + run.stderr
        return run.stdout

    def page(self):
        with urllib.request.urlopen(re.search(r"Status page: (\S+)", self.output())[1], timeout=30) as response:
            return response.read().decode()

    def end(self, number=signal.SIGINT):
        self.process.send_signal(number)
        assert self.process.wait(60) == 0, self.output()
        assert not any(map(runs, self.members().values()))


def refused(folder, *flags):
    run = subprocess.run([harness.OURS, "dev", *flags], capture_output=True, text=True, timeout=60, env=environment(folder), cwd=folder)
    assert run.returncode == 1 and not run.stdout, run.stdout + run.stderr
    return run.stderr


def test_two_clusters_start_at_once_and_leave_nothing_behind(tmp_path):
    theirs = tmp_path / "theirs"
    settings = {"ETCD_DATA_DIR": str(theirs), "ETCD_WAL_DIR": str(theirs), "SWIFT_ETCD_DEFAULTS": f"wal-dir={theirs}"}
    first, second = Dev(tmp_path, **settings), Dev(tmp_path)
    first.ready(), second.ready()
    assert "Ignoring ETCD_DATA_DIR, ETCD_WAL_DIR." in first.output() and not theirs.exists()
    assert "is in use, so this cluster begins at" in first.output() + second.output()
    stale = {"ETCDCTL_CACERT": "/gone", "ETCDCTL_CERT": "/gone", "ETCDCTL_KEY": "/gone"}
    assert first.paste("etcdctl put a first", "etcdctl member list", **stale).count(", started, ") == 3
    assert "first" not in second.paste("etcdctl get a")
    assert "m1" in first.page()
    first.end()
    second.end(signal.SIGHUP)
    assert list((tmp_path / "tmp").iterdir()) == []


def test_a_slow_start_is_announced_only_when_the_members_serve(tmp_path):
    dev = Dev(tmp_path, port(), "--members=2", f"--data-dir={tmp_path}/kept", "--", "--initial-cluster-state=auto").ready()
    for name in ("m1", "m2"):
        assert "ready to serve client requests" in (tmp_path / f"kept/{name}.log").read_text()
    dev.end()


def test_no_member_outlives_a_kill_and_the_next_start_cleans_up(tmp_path):
    dev = Dev(tmp_path, port()).ready()
    left, = (tmp_path / "tmp").iterdir()
    # Neither a kept cluster with such a name nor the target of a link may be deleted.
    kept = tmp_path / "tmp/etcd-dev-kept"
    kept.mkdir()
    (kept / "cluster.json").touch()
    (left / "link").symlink_to(kept)
    os.kill(dev.members()["m2"], signal.SIGSTOP)
    dev.process.kill()
    harness.wait_for(lambda: not any(map(runs, dev.members().values())))
    assert left.exists()
    Dev(tmp_path, port(), "--members=1").ready().end(signal.SIGTERM)
    assert not left.exists() and (kept / "cluster.json").exists()


def test_killed_members_stay_down_until_they_are_asked_for(tmp_path):
    flag = port()
    dev = Dev(tmp_path, flag, "--", "--max-txn-ops=77").ready()
    dev.paste("etcdctl put a before")
    before = dev.members()
    assert all(b"--max-txn-ops=77" in Path(f"/proc/{each}/cmdline").read_bytes() for each in before.values())
    for each in before.values():
        os.kill(each, signal.SIGKILL)
    dev.expect(f"has ended (signal: killed). To start it again, run: kill -USR1 {dev.process.pid}", 3)
    assert "is in use" in refused(tmp_path, flag)
    assert dev.members() == before
    dev.process.send_signal(signal.SIGUSR1)
    dev.expect(" is ready.", 3)
    assert "before" in dev.paste("etcdctl get a")
    os.kill(dev.members()["m1"], signal.SIGSTOP)
    dev.end()


def test_members_without_their_data_stay_down(tmp_path):
    kept = tmp_path / "kept"
    flags = [port(), f"--data-dir={kept}"]
    dev = Dev(tmp_path, *flags).ready()
    dev.paste("etcdctl put a before")
    dev.end()
    shutil.rmtree(kept / "m1")
    dev = Dev(tmp_path, *flags).ready().expect("m1 has lost its data")
    assert "before" in dev.paste("etcdctl get a")
    dev.process.send_signal(signal.SIGUSR1)
    assert set(dev.expect("m1 has lost its data", 2).members()) == {"m2", "m3"}
    dev.end()
    shutil.rmtree(kept / "m2")
    assert "too few members have data" in refused(tmp_path, *flags)


def test_enter_and_ctrl_c_work_in_a_terminal(tmp_path):
    ours, theirs = pty.openpty()
    log = tmp_path / "dev.log"
    with open(log, "w") as output:
        dev = subprocess.Popen(
            ["setsid", "--ctty", harness.OURS, "dev", port(), "--members=1"], stdin=theirs, stdout=output, env=environment(tmp_path))
    try:
        os.kill(int(harness.wait_for(lambda: re.search(r"process (\d+)\n", log.read_text()))[1]), signal.SIGTERM)
        harness.wait_for(lambda: "press Enter" in log.read_text())
        os.write(ours, b"\n")
        harness.wait_for(lambda: "m1 is ready." in log.read_text())
        os.write(ours, b"\x03")
        assert dev.wait(60) == 0 and list((tmp_path / "tmp").iterdir()) == []
    finally:
        dev.kill()
        os.close(ours)
        os.close(theirs)


def test_a_kept_cluster_continues_with_its_settings(tmp_path):
    folder = tmp_path / "it's my $data, too"
    flag, first_port = f"--data-dir={folder}", next(_ports)
    dev = Dev(tmp_path, flag, "--tls", "--members=4", f"--port={first_port}").ready()
    assert dev.paste("etcdctl put a kept", "etcdctl member list").count(", started, ") == 4
    assert "m1" in dev.page()
    assert "another etcd dev uses" in refused(tmp_path, flag)
    assert (folder / "env").exists()
    dev.end()
    assert not (folder / "env").exists()
    key = (folder / "certificates/root/client.key").read_bytes()
    for other, made in [("--members=3", "--members=4"), ("--tls=false", "--tls=true"), ("--port=1234", f"--port={first_port}")]:
        assert f"was made with {made}" in refused(tmp_path, flag, other)
    with socket.create_server(("127.0.0.1", first_port + 11)):
        assert f"port {first_port + 11} is in use" in refused(tmp_path, flag)
    # A member that cannot start does not keep the others down.
    shutil.rmtree(folder / "m4/member/wal")
    dev = Dev(tmp_path, flag).ready()
    assert "m4 has ended (exit status 1): " in dev.output() and list(dev.members()) == ["m1", "m2", "m3"]
    assert "kept" in dev.paste("etcdctl get a") and (folder / "certificates/root/client.key").read_bytes() == key
    dev.end()


def test_the_recorded_layout_opens(tmp_path):
    (tmp_path / "kept").mkdir()
    layout = Path(shutil.copy(Path(__file__).parents[1] / "Released/dev-cluster-version-1.json", tmp_path / "kept/cluster.json"))
    dev = Dev(tmp_path, f"--data-dir={layout.parent}").ready()
    assert "ETCDCTL_ENDPOINTS=http://127.0.0.1:31900\n" in dev.output()
    dev.end()
    layout.write_text(layout.read_text().replace('"version":1', '"version":2'))
    assert "from a later release" in refused(tmp_path, "--data-dir=kept")


def test_mistakes_are_named_and_leave_nothing_behind(tmp_path):
    (tmp_path / "mine").write_text("precious")
    for flags, message in [
        (["--members=0"], "--members must be between 1 and 9"), (["--members=10"], "--members must be"),
        (["--port=65530"], "--port must be"),
        (["5"], 'unexpected argument "5"'), (["--name=a"], "unknown flag: --name"), (["--data-dir="], "must not be empty"),
        (["--data-dir=."], "has other files"), (["--data-dir=mine"], "mine"), (["--", "-data-dir", "x"], "--data-dir cannot be passed"),
        (["--", "--config-file=x"], "--config-file cannot be passed"), (["--", "--nonsense"], "nonsense"),
        (["--", "--auth-token=jwt,priv-key=missing.pem,sign-method=RS256"], "has ended (exit status 1): "),
    ]:
        assert message in refused(tmp_path, "--port=31800", *flags)
    assert sorted(path.name for path in tmp_path.rglob("*")) == ["mine", "tmp"]
