"""Runs each member in a network namespace of its own, like a separate host. nft drops packets between them. Needs root.

The relays in `network.py` close connections. Here packets are lost without an error, and a connection hangs until one end closes
it. All interfaces and addresses are inside these namespaces, which are deleted at the end of the test.
"""

import ctypes
import itertools
import os
import shutil
import subprocess

from cluster import Cluster, ClusterMember, retry
from processes import Faults

_CLONE_NEWNET = 0x40000000
_libc = ctypes.CDLL(None, use_errno=True)
_numbers = itertools.count()


def missing():
    """The reason why these tests cannot run on this machine; empty if they can."""
    if os.geteuid() != 0:
        return "namespaces need root"
    for program in ("ip", "nft", "unshare"):
        if not shutil.which(program):
            return f"no program {program}"
    # Dropping packets at random is the most demanding feature that the tests need from the kernel.
    trial = (
        "ip link add b0 type bridge && ip link add v0 type veth peer name v1 && nft add table inet f && "
        "nft 'add chain inet f i { type filter hook input priority 0; }' && "
        "nft 'add rule inet f i numgen random mod 100 < 30 drop'")
    ended = subprocess.run(["unshare", "-n", "sh", "-c", trial], capture_output=True, text=True)
    return "" if ended.returncode == 0 else f"no namespaces here: {ended.stderr.strip()}"


def run(*arguments):
    ended = subprocess.run(arguments, capture_output=True, text=True)
    assert ended.returncode == 0, f"{' '.join(arguments)}: {ended.stderr}"


def enter(descriptor):
    """Moves this thread into a namespace, with all threads and processes that it starts later."""
    if _libc.setns(descriptor, _CLONE_NEWNET) != 0:
        raise OSError(ctypes.get_errno(), "setns")


class Hosts:
    """One namespace for each host, and one for the bridge between them. The test itself runs in the latter."""

    def __init__(self, count):
        prefix = f"etcd-{os.getpid()}-{next(_numbers)}"
        self.hub = f"{prefix}-hub"
        self.names = [f"{prefix}-{number}" for number in range(count)]
        self.addresses = [f"10.99.0.{number + 1}" for number in range(count)]
        self.made = []

    def __enter__(self):
        self.outside = os.open("/proc/thread-self/ns/net", os.O_RDONLY)
        try:
            self.make(self.hub)
            self.inside(self.hub, "ip", "link", "add", "bridge", "type", "bridge")
            self.inside(self.hub, "ip", "address", "add", "10.99.0.254/24", "dev", "bridge")
            self.inside(self.hub, "ip", "link", "set", "bridge", "up")
            for number, (name, address) in enumerate(zip(self.names, self.addresses)):
                self.make(name)
                self.inside(
                    self.hub, "ip", "link", "add", f"host{number}", "type", "veth", "peer", "name", "eth0", "netns", name)
                self.inside(self.hub, "ip", "link", "set", f"host{number}", "master", "bridge", "up")
                self.inside(name, "ip", "address", "add", f"{address}/24", "dev", "eth0")
                self.inside(name, "ip", "link", "set", "eth0", "up")
                self.inside(name, "nft", "add", "table", "inet", "faults")
                self.inside(
                    name, "nft", "add", "chain", "inet", "faults", "input", "{ type filter hook input priority 0; }")
            with open(f"/run/netns/{self.hub}", "rb") as file:
                enter(file.fileno())
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_):
        enter(self.outside)
        os.close(self.outside)
        for name in self.made:
            subprocess.run(["ip", "netns", "delete", name], capture_output=True)

    def make(self, name):
        run("ip", "netns", "add", name)
        self.made.append(name)
        self.inside(name, "ip", "link", "set", "lo", "up")

    @staticmethod
    def inside(name, *arguments):
        run("ip", "netns", "exec", name, *arguments)

    # Faults. Packets from the hub are never dropped, because they are the clients'.

    def drop(self, target, source, percent=100):
        """Drops so many percent of the packets from the source to the target."""
        Faults.injected = True
        rule = ["ip", "saddr", self.addresses[source]]
        if percent < 100:
            rule += ["numgen", "random", "mod", "100", "<", str(percent)]
        self.inside(self.names[target], "nft", "add", "rule", "inet", "faults", "input", *rule, "drop")

    def heal(self):
        for name in self.names:
            self.inside(name, "nft", "flush", "chain", "inet", "faults", "input")


class HostMember(ClusterMember):
    hosts = None
    number = 0

    @property
    def address(self):
        return self.hosts.addresses[self.number]

    @property
    def endpoint(self):
        return f"{self.address}:{self.client}"

    @property
    def peer_url(self):
        return f"http://{self.address}:{self.peer}" if self.hosts else ""

    def arguments(self):
        return [text.replace("127.0.0.1", self.address) for text in super().arguments()]


class HostCluster(Cluster):
    """Each member on a host of its own."""

    def __init__(self, hosts, folder, kinds=("ours", "ours", "ours"), extra=()):
        self.hosts = hosts
        super().__init__(folder, kinds, extra)

    def make(self, kind):
        number = self.count
        self.count += 1
        member = HostMember(self.folder / f"m{number}", kind, f"m{number}", self.extra, self.ceiling)
        member.hosts, member.number = self.hosts, number
        member.wrapper = ["ip", "netns", "exec", self.hosts.names[number]]
        return member

    def __enter__(self):
        super().__enter__()
        self.ids = {member.name: format(retry(lambda: self.id(member)), "x") for member in self.members}
        return self

    def isolate(self, member, hears=False, speaks=False):
        """Drops packets between a member and the others. With `hears` it still receives their packets, with `speaks` they still
        receive its packets."""
        for other in self.members:
            if other is member:
                continue
            if not hears:
                self.hosts.drop(member.number, other.number)
            if not speaks:
                self.hosts.drop(other.number, member.number)

    def lose(self, percent):
        """Drops so many percent of the packets between any two members."""
        for one in self.members:
            for other in self.members:
                if one is not other:
                    self.hosts.drop(one.number, other.number, percent)

    def heal(self):
        self.hosts.heal()
