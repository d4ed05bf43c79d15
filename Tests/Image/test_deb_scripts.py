"""Runs the package's maintainer scripts with dpkg, beside stand-ins for Debian's packages. Tests/Systemd has the real ones."""

import os
import subprocess
from pathlib import Path

import pytest

from imagetool import deb, recipe
from support import ROOT

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="needs root")

UNIT = "lib/systemd/system/etcd.service"
DROP_IN = "etc/systemd/system/etcd.service.d/00-debian.conf"
ENABLED = "etc/systemd/system/multi-user.target.wants/etcd.service"
DATA = "var/lib/etcd/default/member"
SETTINGS = "etc/default/etcd"
INSTALL = "dpkg -i --force-depends --force-confold"
# apt removes a conflicting package before it unpacks ours, and dpkg afterwards.
REPLACE = {"apt": f"dpkg -r etcd-server; {INSTALL} ours.deb", "dpkg": f"{INSTALL} ours.deb"}
DEBIANS_POSTINST = f"""#!/bin/sh -e
getent passwd etcd || useradd --system --user-group etcd
mkdir -p /{DATA}
deb-systemd-helper enable etcd.service
"""
# Only Debian 11 masks the service.
DEBIANS_POSTRM = """#!/bin/sh -e
[ "$1" != remove ] || deb-systemd-helper mask etcd.service
[ "$1" = purge ] || exit 0
deb-systemd-helper purge etcd.service
userdel etcd
rm -rf /var/lib/etcd
"""
# A copy of this machine that has no package, no service, no etcd and no running systemd. It ends when its input is closed.
COPY = """
mount -t tmpfs none "$0"
mkdir "$0/upper" "$0/work" "$0/root"
mount -t overlay none -o "lowerdir=/,upperdir=$0/upper,workdir=$0/work" "$0/root"
for folder in run var/lib etc/default etc/systemd/system; do mount -t tmpfs none "$0/root/$folder"; done
mount --rbind /dev "$0/root/dev"
mkdir -p "$0/root/var/lib/dpkg"
cp "$1"/*.deb "$0/root/run"
exec chroot "$0/root" sh -c 'echo ready; cat'
"""


def pack(tree):
    subprocess.run(["dpkg-deb", "-Znone", "-b", tree, f"{tree}.deb"], check=True, capture_output=True)


def stand_in(tree, name, version, unit):
    for path, text in {
        "DEBIAN/control": f"Package: {name}\nVersion: {version}\nArchitecture: all\nMaintainer: {deb.MAINTAINER}\nDescription: etcd\n",
        "DEBIAN/conffiles": f"/{SETTINGS}\n/etc/init.d/etcd\n",
        "DEBIAN/postinst": DEBIANS_POSTINST,
        "DEBIAN/postrm": DEBIANS_POSTRM,
        SETTINGS: "# Debian's\n",
        "etc/init.d/etcd": "#!/bin/sh\n",
        unit: "[Service]\nExecStart=/usr/bin/etcd\n[Install]\nWantedBy=multi-user.target\n",
    }.items():
        (tree / path).parent.mkdir(parents=True, exist_ok=True)
        (tree / path).write_text(text)
        (tree / path).chmod(0o755 if text.startswith("#!") else 0o644)
    pack(tree)


@pytest.fixture(scope="module")
def packages(tmp_path_factory):
    folder = tmp_path_factory.mktemp("packages")
    stand_in(folder / "debian-12", "etcd-server", "3.4.23-4+b4", UNIT)
    stand_in(folder / "debian-13", "etcd-server", "3.5.16-4", f"usr/{UNIT}")
    stand_in(folder / "unsplit", "etcd", "3.2.26+dfsg-3", UNIT)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(deb, "TREE", folder / "ours")
        deb.service()
        deb.control()
        pack(deb.TREE)
        patch.setattr(deb, "VERSION", "1:0-1")
        patch.setattr(deb, "TREE", folder / "previous")
        deb.service()
        deb.control()
        (deb.TREE / "DEBIAN/preinst").unlink()
        pack(deb.TREE)
    return folder


class System:
    def __init__(self, pid):
        self.pid, self.root = pid, Path(f"/proc/{pid}/root")

    def run(self, script):
        done = subprocess.run(
            ["nsenter", f"--target={self.pid}", "--mount", "--root", "--wd", "sh", "-ec", f"cd /run; {script}"],
            env={"PATH": "/usr/sbin:/usr/bin"}, stdin=subprocess.DEVNULL, capture_output=True, text=True)
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout

    def has(self, path):
        return os.path.lexists(self.root / path)

    def assert_purge_is_harmless(self, name="etcd-server"):
        settings = self.run(f"cat /{SETTINGS}")
        self.run(f"dpkg -P {name}")
        assert self.has(DATA) and self.has(ENABLED)
        assert self.run(f"cat /{SETTINGS}") == settings
        assert self.run("id -un etcd; systemctl --root=/ is-enabled etcd") == "etcd\nenabled\n"
        assert self.run(f"cat /{UNIT}") == (recipe.CONTAINER / "etcd.service").read_text()


@pytest.fixture
def system(packages, tmp_path):
    command = ["unshare", "--mount", "sh", "-ec", COPY, tmp_path, packages]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as copy:
        assert copy.stdout.readline() == "ready\n"
        yield System(copy.pid)


@pytest.mark.parametrize("tool", REPLACE)
@pytest.mark.parametrize("debian", [12, 13])
def test_debians_member_is_taken_over(system, debian, tool):
    system.run(f"{INSTALL} debian-{debian}.deb; echo DAEMON_ARGS=--logger=zap >> /{SETTINGS}")
    output = system.run(REPLACE[tool])
    assert ("snapshot save" in output, "ETCD_CLUSTER_VERSION_CEILING=3.5" in output) == (debian == 12, debian == 13)
    system.assert_purge_is_harmless()
    assert system.run(f"cat /{SETTINGS}") == "# Debian's\nDAEMON_ARGS=--logger=zap\n"
    lines = system.run(f"cat /{DROP_IN}").splitlines()
    assert {"Environment=ETCD_NAME=%H", "Environment=ETCD_DATA_DIR=/var/lib/etcd/default"} < set(lines)
    assert [line for line in lines if line.startswith("ExecStart")] == ["ExecStart=", "ExecStart=/usr/bin/etcd $DAEMON_ARGS"]


def test_the_package_from_before_the_split_is_taken_over(system):
    assert "snapshot save" in system.run(f"{INSTALL} unsplit.deb; {INSTALL} ours.deb")
    system.assert_purge_is_harmless("etcd")
    assert system.has(DROP_IN)


def test_an_unfinished_installation_already_protects_the_member(system):
    system.run(f"{INSTALL} debian-13.deb; dpkg -r etcd-server; dpkg --unpack ours.deb; dpkg -P etcd-server")
    assert system.has(DATA) and system.has(DROP_IN)


@pytest.mark.parametrize("between", ["true", "dpkg -r swift-etcd", "dpkg -P swift-etcd"], ids=["upgrade", "removed", "purged"])
def test_a_member_of_our_previous_package_gets_none_of_debians_defaults(system, between):
    system.run(f"{INSTALL} debian-12.deb; dpkg -r etcd-server; {INSTALL} previous.deb; {between}")
    assert "swift-etcd: " not in system.run(f"{INSTALL} ours.deb")
    system.assert_purge_is_harmless()
    assert not system.has(DROP_IN)


def test_a_member_that_went_back_to_debians_package_is_taken_over(system):
    system.run(f"{INSTALL} previous.deb; dpkg -r swift-etcd; {INSTALL} debian-13.deb; {REPLACE['apt']}")
    system.assert_purge_is_harmless()
    assert system.has(DROP_IN)


def test_an_edited_drop_in_stays_until_our_purge(system):
    system.run(f"{INSTALL} debian-13.deb; {INSTALL} ours.deb; echo '# mine' > /{DROP_IN}")
    system.run(f"{INSTALL} ours.deb; dpkg -r swift-etcd; {INSTALL} debian-13.deb; {INSTALL} ours.deb")
    assert system.run(f"cat /{DROP_IN}") == "# mine\n"
    system.run("dpkg -P swift-etcd")
    assert system.has(DATA) and not system.has(DROP_IN)


def test_the_operators_own_unit_gets_no_drop_in(system):
    system.run(f"{INSTALL} debian-13.deb; cp /{UNIT} /etc/systemd/system")
    assert "your own service" in system.run(REPLACE["apt"])
    assert not system.has(DROP_IN)


def test_the_operators_mask_stays(system):
    system.run(f"{INSTALL} debian-13.deb; systemctl --root=/ mask etcd; {REPLACE['apt']}")
    assert system.run("readlink /etc/systemd/system/etcd.service") == "/dev/null\n"
    assert system.has(DROP_IN)


def test_the_settings_file_is_that_of_the_last_release():
    """Otherwise dpkg asks at an upgrade whether to replace the operator's settings, and an unattended upgrade stops there."""
    assert (deb.SOURCES / "etcd.default").read_text() == (ROOT / "Tests/Systemd/previous/etcd.default").read_text()
