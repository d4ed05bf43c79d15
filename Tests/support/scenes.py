"""A scene is a folder with the files that a release has left in some situation. Its recorder and its tests share these members."""

import contextlib
import json
import socket

from cluster import QUICK_ELECTIONS, Cluster, ClusterMember
from harness import wait_for
from support.buckets import BUCKET, URL
from support.members import call, reason
from support.operating import tool

# The members' URLs are in the recorded logs, so these ports can never change. They lie below those of `harness.free_port`.
FIRST_CLIENT_PORT = 9871
FIRST_PEER_PORT = 9881
# The strict check would make each `member add` and `member remove` wait five seconds.
FLAGS = [*QUICK_ELECTIONS, "--strict-reconfig-check=false", "--allow-unverified-join", "--bcrypt-cost=4", "--max-learners=3"]
BACKUP = f"--backup-to={URL}"


class Site(Cluster):
    """Three members with `auto` and a read replica, of which none has started. Only one site at a time has the ports."""

    def __init__(self, folder):
        super().__init__(folder)
        self.replica = self.make("ours")
        self.replica.initial = self.members[0].initial
        self.replica.extra.append("--read-replica")

    def make(self, kind):
        name = f"m{self.count}"
        ports = (FIRST_CLIENT_PORT + self.count, FIRST_PEER_PORT + self.count)
        self.count += 1
        member = ClusterMember(self.folder / name, kind, name, FLAGS, ports=ports)
        member.state = "auto"
        return member

    def __enter__(self):
        self.lock = socket.socket(socket.AF_UNIX)
        wait_for(self.take_lock, 500)
        return self

    def take_lock(self):
        # Like a port, an abstract socket belongs to a network namespace, needs no permission, and ends with its process.
        with contextlib.suppress(OSError):
            self.lock.bind("\0swift-etcd-scenes")
            return True

    def __exit__(self, *_):
        self.kill()
        self.lock.close()

    def kill(self):
        for member in [*self.members, self.replica]:
            member.kill()

    def add_flags(self, *flags):
        for member in self.members:
            member.extra += flags

    def password_flag(self):
        (self.folder / "password").write_text("secret\n")
        return f"--initial-root-password-file={self.folder / 'password'}"

    def remember(self, name, fact):
        (self.folder / f"{name}.json").write_text(json.dumps(fact))

    def recall(self, name):
        return json.loads((self.folder / f"{name}.json").read_text())

    def upload(self, server):
        """Gives the server the recorded objects. They are new to it, however old the scene is."""
        for path in (self.folder / "bucket").iterdir():
            server.client.put_object(Bucket=BUCKET, Key=f"etcd/{path.name}", Body=path.read_bytes())


def wait_reason(member, words):
    wait_for(lambda: words in reason(member))


def succeed(*command):
    done = tool(*command)
    assert done.returncode == 0, done.stderr
    return done.stdout


def contents(member):
    """All that clients have stored, with the revisions of the keys."""
    return {
        "pairs": member.all_keys(),
        "leases": call(member, "lease/leases")["leases"],
        "roles": member.post("/v3/auth/user/get", {"name": "app"})[1]["roles"],
        "permissions": member.post("/v3/auth/role/get", {"role": "app"})[1]["perm"],
    }


def place(member, initial=None):
    """The flags with which a tool makes this member, by default as a cluster of one."""
    initial = initial or f"{member.name}={member.peer_url}"
    return [f"--name={member.name}", f"--initial-advertise-peer-urls={member.peer_url}", f"--initial-cluster={initial}"]


def own_settings(member, has_wal_dir=False):
    """Writes a file with the member's settings, and returns the tools' flag for it."""
    settings = {
        "name": member.name,
        "data-dir": member.directory,
        "initial-advertise-peer-urls": member.peer_url,
        "initial-cluster": member.initial,
        "initial-cluster-state": "auto",
    }
    if has_wal_dir:
        settings["wal-dir"] = member.directory.with_name("wal")
        member.extra.append(f"--wal-dir={settings['wal-dir']}")
    path = member.directory.with_suffix(".yaml")
    path.write_text("".join(f"{name}: {given}\n" for name, given in settings.items()))
    return f"--config-file={path}"


def switch_command(member, kind):
    """The chart's command for a `restore` or a `recovery`. The scene's folder stands for the member's volume."""
    volume = member.directory.parent
    flags = [f"--restored={volume / 'restored'}", "--token=new", f"--record={volume / f'done.{kind}.1'}", "--require-auth"]
    return ["etcdctl", "kubernetes", "switch-data", member.directory, *flags]
