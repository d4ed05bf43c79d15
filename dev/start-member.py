#!/usr/bin/env python3
"""Starts the member of `make run`. Once the member serves clients, says where it listens and which commands to try.

The member replaces this process, so that signals and the exit code are its own. It reports its readiness as it does to systemd, which
works with any log level and log file, and which another program on the same port cannot do in its place.
"""

import argparse
import contextlib
import os
import re
import select
import shlex
import signal
import socket
import subprocess
from pathlib import Path
from urllib.parse import urlsplit

DEFAULT_URLS = {"client": "http://localhost:2379", "peer": "http://localhost:2380", "metrics": "", "client-http": ""}
# The member's last log lines of the start come within this time, so that the advice stands below them.
SETTLE_SECONDS = 0.3
# The state of a socket in /proc/net/tcp.
LISTENING = "0A"


def setting(name: str) -> str:
    """As in etcd, a configuration file replaces all variables. Only a plain value on the line of its key is found there."""
    if path := os.environ.get("ETCD_CONFIG_FILE"):
        text = re.sub(r"(?m)(^|\s)#.*", "", Path(path).read_text("utf-8-sig", errors="replace"))
        found = re.search(rf"""(?<![\w-]){name}["']? *: *(?:"(.*?)"|'(.*?)'|(.*))""", text)
        return "".join(found.groups("")) if found else ""
    return os.environ.get("ETCD_" + name.upper().replace("-", "_"), "")


def urls(kind: str) -> list[str]:
    return (setting(f"listen-{kind}-urls") or DEFAULT_URLS[kind]).replace(",", " ").split()


def open_ports(pid: int) -> set[int]:
    sockets = set()
    for descriptor in Path(f"/proc/{pid}/fd").iterdir():
        with contextlib.suppress(FileNotFoundError):
            sockets.add(os.readlink(descriptor))
    rows = [line.split() for table in Path(f"/proc/{pid}/net").glob("tcp*") for line in table.read_text().splitlines()[1:]]
    return {int(row[1].rpartition(":")[2], 16) for row in rows if row[3] == LISTENING and f"socket:[{row[9]}]" in sockets}


def client_urls(pid: int) -> list[str]:
    """Leaves out a URL whose port the member has not opened, so that no command goes to another program."""
    ports = open_ports(pid)
    chosen_by_system = ports - {urlsplit(url).port for kind in DEFAULT_URLS for url in urls(kind) if url.startswith("http")}
    found = []
    for url in urls("client"):
        scheme, _, place = url.partition("://")
        if scheme in ("unix", "unixs"):
            found.append(f"{scheme}://{Path(place).absolute()}")
        elif urlsplit(url).port in ports:
            found.append(url)
        elif urlsplit(url).port == 0 and len(chosen_by_system) == 1:
            found.append(f"{url.rpartition(':')[0]}:{min(chosen_by_system)}")
    return found


def client_settings(url: str) -> dict[str, str]:
    """Variables, because etcdctl refuses a flag if the user's shell has the variable of the same name."""
    settings = {"ETCDCTL_ENDPOINTS": url.replace("//0.0.0.0:", "//127.0.0.1:").replace("//[::]:", "//localhost:")}
    if url.startswith(("https", "unixs")):
        if certificate := setting("cert-file"):
            settings["ETCDCTL_CACERT"] = str(Path(certificate).absolute())
        else:
            # The member has signed its own certificate.
            settings |= {"ETCDCTL_INSECURE_SKIP_TLS_VERIFY": "true", "ETCDCTL_INSECURE_TRANSPORT": "false"}
    return settings


def advice(etcdctl: Path, pid: int) -> str:
    try:
        listened = client_urls(pid)
    except (OSError, ValueError):
        listened = []
    if not listened:
        return "The member serves clients. Its log has the addresses, in the lines with \"serving client traffic\". Ctrl-C stops it."
    heading = f"The member listens on {', '.join(listened)}. Ctrl-C stops it."
    settings = client_settings(min(listened, key=lambda url: url.startswith(("https", "unixs"))))
    program = shlex.quote(str(etcdctl))
    command = " ".join([*(f"{name}={shlex.quote(value)}" for name, value in settings.items()), program])
    environment = {name: value for name, value in os.environ.items() if not name.startswith("ETCDCTL_")} | settings
    trial = subprocess.run([etcdctl, "get", "greeting"], env=environment, stdin=subprocess.DEVNULL, capture_output=True, text=True)
    if trial.returncode == 0:
        return f"{heading} In another terminal, try:\n\n    {command} put greeting hello\n    {command} get greeting"
    error = trial.stderr.strip().rpartition("\n")[2]
    return (
        f"{heading} A trial of etcdctl has failed:\n{error}\n"
        f"If the member needs a password or certificates, this command lists the flags for them:\n\n    {program} options")


def announce(notices: socket.socket, lifeline: int, etcdctl: Path, pid: int) -> None:
    """`lifeline` becomes readable when the member has ended."""
    while lifeline not in select.select([notices.fileno(), lifeline], [], [])[0]:
        if b"READY=1" in notices.recv(4096).split(b"\n"):
            text = advice(etcdctl, pid)
            if not select.select([lifeline], [], [], SETTLE_SECONDS)[0]:
                print(f"\n{text}\n", flush=True)
            return


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("programs", type=Path, help="the folder with etcd and etcdctl")
    programs = parser.parse_args().programs.absolute()
    # Python has changed how these are handled.
    for number in (signal.SIGINT, signal.SIGPIPE, signal.SIGXFSZ):
        signal.signal(number, signal.SIG_DFL)
    notices = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
    # The system chooses an abstract name, which needs no file.
    notices.bind("")
    lifeline, held_by_member = os.pipe()
    member = os.getpid()
    if child := os.fork():
        os.waitpid(child, 0)
        os.set_inheritable(held_by_member, True)
        os.environ["NOTIFY_SOCKET"] = "@" + notices.getsockname()[1:].decode()
        os.execv(programs / "etcd", [programs / "etcd"])
    # A second fork, because the member would never collect a child that has ended.
    if not os.fork():
        os.close(held_by_member)
        announce(notices, lifeline, programs / "etcdctl", member)


if __name__ == "__main__":
    main()
