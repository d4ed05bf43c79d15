"""Runs the package's maintainer scripts with dpkg, beside stand-ins for Debian's packages. Tests/Systemd has the real ones."""

import os
import shutil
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
# The answer Y to dpkg's question, which it asks although the package's file is unchanged.
ANSWER_Y = "dpkg -i --force-depends --force-confask --force-confnew ours.deb"
OWN = "ETCD_DATA_DIR=/srv/etcd\nETCD_CLIENT_CERT_AUTH=true\n"
WRITE_OWN = f"printf '{OWN}' > /{SETTINGS}"
# A running systemd, as far as the scripts can tell. The member runs while /run/active exists.
SYSTEMD = """
mkdir -p /run/systemd/system
: > /run/calls
rm -f /usr/bin/systemctl /usr/sbin/policy-rc.d
cat > /usr/bin/systemctl <<'END'
#!/bin/sh
case "$*" in *is-active*) test -e /run/active;; *is-enabled*) echo enabled;; *) echo "$@" >> /run/calls;; esac
END
chmod +x /usr/bin/systemctl
"""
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
        for script in ["preinst", "postinst", "prerm", "postrm"]:
            shutil.copyfile(ROOT / "Tests/Systemd/previous" / script, deb.TREE / "DEBIAN" / script)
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


@pytest.mark.parametrize("before", [
    f"{INSTALL} debian-13.deb; {WRITE_OWN}",
    f"{INSTALL} debian-13.deb; {WRITE_OWN}; dpkg -r etcd-server",
    f"{INSTALL} previous.deb; {WRITE_OWN}",
    f"{INSTALL} previous.deb; {WRITE_OWN}; cp /{SETTINGS} /{SETTINGS}.dpkg-old",
    f"{INSTALL} ours.deb; {WRITE_OWN}; dpkg -r swift-etcd",
    f"{INSTALL} previous.deb; {WRITE_OWN}; mv /{SETTINGS} /var/lib/linked; ln -s /var/lib/linked /{SETTINGS}",
], ids=["dpkg", "apt", "upgrade", "earlier-copy", "removed", "link"])
def test_the_settings_stay_after_the_answer_y(system, before):
    system.run(before)
    # Some versions of dpkg never replace a linked file.
    assert "keeps your /etc/default/etcd" in system.run(ANSWER_Y) or "ln -s" in before
    system.run("dpkg -P etcd-server")
    assert system.run(f"cat /{SETTINGS}; stat -L -c '%a %G' /{SETTINGS}") == OWN + "640 etcd\n"
    assert "keeps your" not in system.run(f"{INSTALL} ours.deb")
    system.run("dpkg -P swift-etcd")
    assert system.run("find /etc/default /var/lib -maxdepth 1 -name '*.dpkg-earlier'") == ""


@pytest.mark.parametrize("repair", ["dpkg --configure --force-depends -a", f"{INSTALL} ours.deb"])
def test_the_settings_come_back_after_an_interruption(system, repair):
    postinst = "/var/lib/dpkg/info/swift-etcd.postinst"
    system.run(f"""
        {INSTALL} debian-13.deb; {WRITE_OWN}; dpkg --unpack ours.deb
        cp {postinst} saved; printf '#!/bin/sh\\nexit 1' > {postinst}
        dpkg --configure --force-depends --force-confnew -a || cp saved {postinst}""")
    assert system.run(f"cat /{SETTINGS}.dpkg-old") == OWN
    system.run(repair)
    assert system.run(f"cat /{SETTINGS}") == OWN


def test_settings_that_were_replaced_earlier_do_not_come_back(system):
    """The member has served without them since, so they would take its present data away."""
    system.run(f"{INSTALL} previous.deb; printf '{OWN}' > /{SETTINGS}.dpkg-old; {ANSWER_Y}")
    assert system.run(f"cat /{SETTINGS}.dpkg-old /{SETTINGS}") == OWN + (deb.SOURCES / "etcd.default").read_text()


def test_a_member_whose_settings_were_purged_does_not_start_at_the_next_boot(system):
    enabled = "systemctl --root=/ is-enabled etcd || true"
    system.run(f"{INSTALL} ours.deb; {WRITE_OWN}; systemctl --root=/ enable etcd; dpkg -r swift-etcd; {INSTALL} ours.deb")
    assert system.run(f"cat /{SETTINGS}; {enabled}") == OWN + "enabled\n"
    system.run(f"dpkg -P swift-etcd; {INSTALL} ours.deb")
    assert system.run(enabled) == "disabled\n"


def test_our_purge_leaves_a_member_alone_that_went_back_to_debians_package(system):
    system.run(f"{INSTALL} debian-13.deb; {WRITE_OWN}; {REPLACE['apt']}; dpkg -r swift-etcd; {INSTALL} debian-13.deb; dpkg -P swift-etcd")
    assert system.run(f"cat /{SETTINGS}; systemctl --root=/ is-enabled etcd") == OWN + "enabled\n"


@pytest.mark.parametrize(("policy", "runs", "actions"), [
    (None, True, ["restart", "stop"]), (0, True, ["restart", "stop"]), (101, True, []), (None, False, ["stop"])])
def test_an_upgrade_and_a_removal_obey_the_policy(system, policy, runs, actions):
    system.run(SYSTEMD + ("touch active" if runs else ""))
    if policy is not None:
        system.run(f"printf '#!/bin/sh\\nexit {policy}' > /usr/sbin/policy-rc.d; chmod +x /usr/sbin/policy-rc.d")
    system.run(f"{INSTALL} ours.deb; {INSTALL} ours.deb; dpkg -r swift-etcd")
    assert [call.split()[-2] for call in system.run("cat calls").splitlines() if call.endswith("etcd.service")] == actions


def test_the_settings_file_is_that_of_the_last_release():
    """Otherwise dpkg asks at an upgrade whether to replace the operator's settings, and an unattended upgrade stops there."""
    assert (deb.SOURCES / "etcd.default").read_text() == (ROOT / "Tests/Systemd/previous/etcd.default").read_text()
