"""Machines with systemd as their first process, and the commands that the manual has for them."""

import re
import subprocess
import time

import roots

from support import ROOT

SECONDS_MAX = 180


def blocks(page):
    """The (mark, commands) of a page in Documentation/Operations. A mark is what follows `<!-- tested` above a block."""
    text = (ROOT / "Documentation/Operations" / page).read_text()
    found = re.findall(r"^<!-- tested ([^\n]+) -->\n```\n(.*?)^```$", text, re.M | re.S)
    assert len(found) == re.findall(r"^```(\w*)\n.*?^```$", text, re.M | re.S).count(""), "a block of commands has no mark"
    return found


class Machine:
    def __init__(self, sandbox, name, address, debian):
        self.sandbox, self.name = sandbox, name
        self.arguments = [name, address, roots.root(debian), roots.root(12)]
        self.boot()

    def boot(self):
        log = self.sandbox / f"{self.name}.log"
        with log.open("a") as output:
            self.process = subprocess.Popen(
                [self.sandbox / "enter", ROOT / "Tests/Systemd/boot.sh", *self.arguments],
                stdin=subprocess.DEVNULL, stdout=output, stderr=output)
        deadline = time.monotonic() + SECONDS_MAX
        while self.attempt("systemctl is-active multi-user.target").returncode != 0:
            assert self.process.poll() is None and time.monotonic() < deadline, log.read_text(errors="replace")
            time.sleep(0.5)

    def reboot(self):
        self.attempt("systemctl poweroff")
        self.process.wait(SECONDS_MAX)
        self.boot()

    def attempt(self, commands):
        """Runs commands as root in /root. They stop at the first that fails."""
        enter = """pid=$(cat "/run/machines/$0/pid")
            first=$(grep -lx "PPid:.$pid" /proc/[0-9]*/status | cut -d/ -f3)
            exec nsenter --target "$first" --all --wdns=/root env HOME=/root bash -exo pipefail -c "$1" """
        return subprocess.run(
            [self.sandbox / "enter", "sh", "-ec", enter, self.name, commands],
            stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=SECONDS_MAX)

    def run(self, commands):
        done = self.attempt(commands)
        assert done.returncode == 0, done.stdout + done.stderr + self.attempt("journalctl -u etcd -n 5 -o cat").stdout
        return done.stdout

    def wait_for(self, command):
        return self.run(f"until {command}; do [ $SECONDS -lt {SECONDS_MAX // 2} ]; sleep 0.5; done")

    def receive(self, path):
        """Copies a file into /root."""
        subprocess.run([self.sandbox / "enter", "cp", path, f"/run/machines/{self.name}/root/root"], check=True)
