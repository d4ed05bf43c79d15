"""Runs the commands of the page on production. Each machine is a folder and a loopback address.

The package, the owners of files and systemd need root, so functions of the shell stand in for their commands.
"""

import contextlib
import json
import os
import re
import signal
import subprocess
import urllib.request
from pathlib import Path

import pytest

import harness

ROOT = Path(__file__).parents[3]
PROGRAMS = {"etcd": harness.OURS, "etcdctl": os.environ.get("CTL_UNDER_TEST"), "etcdutl": os.environ.get("UTL_UNDER_TEST")}
BLOCK = re.compile(r"^<!-- tested on (each member|your machine) -->\n```\n(.*?)^```$", re.M | re.S)
STAND_INS = """
apt-get() { mkdir -p "$machine"/{etc/default,backup}; mkdir -p -m 700 "$machine/var/lib/etcd"; }
chown() { ls -d "${@:3}"; }
scp() { cp -r "$2" "$machines/$(echo "$3" | sed -E 's/root@127.0.0.1(.):/\\1/')"; }
systemctl() {
  [ "$1" = enable ] || return 0
  grep -x "ReadWritePaths=$(sed -n 's/^ETCD_BACKUP_TO=//p' "$machine/etc/default/etcd")" "$machine"/etc/systemd/system/etcd.service.d/*
  env $(cat "$machine/etc/default/etcd") etcd 2> "$machine/log" &
}
"""
# What the page promises, beyond commands that succeed.
PROMISES = """
until etcdctl check cluster | grep -Fx '3 members checked: no findings'; do sleep 1; done
etcdctl auth status | grep 'Authentication Status: true'
etcdctl --user="root:$(cat root.password)" get /app/greeting | grep hello
export ETCDCTL_CERT=certificates/app/client.crt ETCDCTL_KEY=certificates/app/client.key
(etcdctl put /other value 2>&1 || true) | grep 'permission denied'
"""
# Other tests keep this machine busy, which is worth a warning.
SLOWNESS = ("slow fdatasync", "apply request took too long", "request stats", "leader failed to send out heartbeat on time")


def script(page: str) -> str:
    blocks = BLOCK.findall(page)
    assert len(blocks) == page.count("```\n") // 2, "a block of commands without a mark"
    steps = []
    for place, commands in blocks:
        if place == "each member":
            moved = re.sub(r"(?<=[ =])/(etc|var|backup)/", r"$machine/\1/", commands)
            # The path in printf's format is in single quotes.
            moved = re.sub(r"'([^'\n]*\$machine[^'\n]*)'", r'"\1"', moved)
            commands = f"for n in 1 2 3; do\nmachine=$machines/$n\n{moved}done\n"
        steps.append(commands)
    return STAND_INS + "".join(steps) + PROMISES


@pytest.mark.skipif(not all(PROGRAMS.values()), reason="CTL_UNDER_TEST and UTL_UNDER_TEST name no programs to test")
def test_the_page_leads_from_empty_machines_to_production(tmp_path):
    page = (ROOT / "Documentation/Operations/Production.md").read_text().replace("10.0.0.1", "127.0.0.1")
    for port in ("2379", "2380", "2381"):
        page = re.sub(rf":{port}\b", f":{harness.free_port()}", page)
    (tmp_path / "bin").mkdir()
    for name, program in PROGRAMS.items():
        (tmp_path / "bin" / name).symlink_to(Path(program).absolute())
    settings = {**harness.clean_environment(), "machines": str(tmp_path), "PATH": f"{tmp_path / 'bin'}:{os.environ['PATH']}"}
    with open(tmp_path / "output", "w") as output:
        shell = subprocess.Popen(
            ["bash", "-euxo", "pipefail", "-c", script(page)], cwd=tmp_path, env=settings, stdin=subprocess.DEVNULL, stdout=output,
            stderr=output, start_new_session=True)
    try:
        with contextlib.suppress(subprocess.TimeoutExpired):
            shell.wait(180)
        assert shell.returncode == 0, (tmp_path / "output").read_text(errors="replace")
        targets = re.findall(r'"([\d.:]+)"', page[page.index("targets:") :])
        assert len(targets) == 3
        for target in targets:
            with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(f"http://{target}/metrics", timeout=30) as response:
                metrics = response.read().decode().splitlines()
            assert "etcd_server_has_leader 1" in metrics and "etcd_backup_has_full_snapshot 1" in metrics
        lines = [json.loads(line) for name in "123" for line in (tmp_path / name / "log").read_text().split("\n")[:-1]]
        warnings = [line for line in lines if line["level"] != "info" and not line["msg"].startswith(SLOWNESS)]
        # The last of the promises is a write without permission.
        assert [line for line in warnings if "permission denied" not in line.get("error", "")] == []
    finally:
        with contextlib.suppress(ProcessLookupError):
            os.killpg(shell.pid, signal.SIGKILL)
        shell.wait()
