"""Runs Debian.md as it is written, beside Debian's real packages."""

import json
import re
import shutil
import subprocess
from pathlib import Path

import pytest
from machines import blocks

PAGE = {mark.removeprefix("under systemd: "): commands for mark, commands in blocks("Debian.md")}
INSTALL = {
    "apt": PAGE["upgrade"],
    "apt-purge": PAGE["upgrade"].replace("install", "install --purge"),
    "dpkg": "dpkg -i --force-confold ./swift-etcd_*.deb\n",
}
FLAGS = "--listen-metrics-urls=http://127.0.0.1:2381 --quota-backend-bytes=123456789"
FILES = "find /var/lib/etcd -type f -exec sha256sum {} + | sort"


@pytest.fixture(scope="session")
def previous(package, tmp_path_factory):
    """Our package as the last release had it, with the files in the folder `previous` around today's programs."""
    tree = tmp_path_factory.mktemp("previous") / "tree"
    subprocess.run(["dpkg-deb", "-R", package, tree], check=True)
    (tree / "DEBIAN/md5sums").unlink()
    shutil.copyfile(Path(__file__).parent / "previous/etcd.service", tree / "usr/share/swift-etcd/etcd.service")
    places = {"etcd.service": "lib/systemd/system/etcd.service", "etcd.default": "etc/default/etcd"}
    for file in (Path(__file__).parent / "previous").iterdir():
        shutil.copyfile(file, tree / places.get(file.name, f"DEBIAN/{file.name}"))
    control = tree / "DEBIAN/control"
    control.write_text(re.sub(r"(?m)^Version: .*", "Version: 1:0-1", control.read_text()))
    subprocess.run(["dpkg-deb", "-Znone", "-b", tree, tree.parent / "previous.deb"], check=True)
    return tree.parent / "previous.deb"


def run_debians_member(machine, settings=f'DAEMON_ARGS="{FLAGS}"'):
    machine.run(f"""
        apt-get update
        apt-get install -y etcd-server etcd-client
        echo '{settings}' >> /etc/default/etcd
        systemctl restart etcd
        etcdctl put old value""")


def member(machine):
    """What must stay the same, taken from the running process."""
    machine.wait_for("etcdctl endpoint health")
    listed, = json.loads(machine.run("etcdctl member list -w json"))["members"]
    process = "/proc/" + machine.run("systemctl show etcd --property=MainPID --value").strip()
    database, = set(re.findall(r"(/\S+)/member/snap/db$", machine.run(f"ls -l {process}/fd"), re.M))
    return {
        "name": listed["name"],
        "directory": database,
        "flags": machine.run(f"xargs -0 < {process}/cmdline").split()[1:],
        "user": machine.run(f"stat -c %U {process}").strip(),
        "value": machine.run("etcdctl get old --print-value-only").strip(),
    }


def debians_member(**changes):
    return {"name": "m1", "directory": "/var/lib/etcd/default", "flags": FLAGS.split(), "user": "etcd", "value": "value"} | changes


def assert_ours_survives_the_purge(machine, expected):
    assert member(machine) == expected
    settings = machine.run("cat /etc/default/etcd")
    machine.run(PAGE["purge Debian's"])
    machine.reboot()
    assert member(machine) == expected
    assert machine.run("cat /etc/default/etcd") == settings
    assert machine.run("dpkg --search /usr/bin/etcd") == "swift-etcd: /usr/bin/etcd\n"
    assert machine.run("dpkg --audit; dpkg --verify swift-etcd | sed /default.etcd/d") == ""


@pytest.mark.parametrize("debian", [12, 13])
def test_a_new_member_keeps_its_data_when_the_package_is_removed(boot, debian):
    machine = boot(debian)
    machine.run(PAGE["install"])
    expected = {"name": "default", "directory": "/var/lib/etcd", "flags": [], "user": "etcd", "value": ""}
    assert member(machine) == expected
    machine.run(PAGE["remove"])
    assert machine.attempt("systemctl is-active etcd").stdout == "inactive\n"
    machine.run("apt-get purge -y swift-etcd\n" + INSTALL["apt"] + "systemctl start etcd")
    assert member(machine) == expected
    assert machine.run("etcdctl get greeting --print-value-only") == "hello\n"


@pytest.mark.parametrize("debian", [12, 13])
def test_an_upgrade_restarts_no_member_if_the_policy_forbids_it(boot, previous, debian):
    machine = boot(debian)
    machine.receive(previous)
    machine.run("apt-get install -y ./previous.deb; systemctl enable --now etcd")
    machine.run("printf '#!/bin/sh\\nexit 101' > /usr/sbin/policy-rc.d; chmod +x /usr/sbin/policy-rc.d")
    started = "systemctl is-active etcd; systemctl show etcd --property=InvocationID"
    before = machine.run(started)
    machine.run(PAGE["upgrade"])
    assert machine.run(started) == before


@pytest.mark.parametrize(("debian", "before"), [(12, "export "), (13, "\\357\\273\\277")], ids=["export", "byte-order-mark"])
def test_no_member_runs_without_a_setting_that_systemd_skips(boot, previous, debian, before):
    machine = boot(debian)
    machine.receive(previous)
    machine.run(f"""
        apt-get install -y ./previous.deb
        printf '{before}ETCD_NAME=chosen\\n# export ETCD_DATA_DIR=/srv\\nexport ETCDCTL_API=3\\n' > /etc/default/etcd
        systemctl start etcd""")
    assert member(machine)["name"] == "default"
    upgrade = machine.attempt(PAGE["upgrade"])
    assert upgrade.returncode != 0 and "/etc/default/etcd:1:" in upgrade.stdout + upgrade.stderr
    assert member(machine)["name"] == "default"
    machine.run("cp /etc/default/etcd skipped; sed -i 1d /etc/default/etcd\n" + PAGE["upgrade"])
    assert machine.attempt("cp skipped /etc/default/etcd; systemctl restart etcd").returncode != 0
    machine.wait_for("journalctl -u etcd | grep /etc/default/etcd:1:")
    machine.run("LC_ALL=C sed -i '1s/.*ETCD/ETCD/' /etc/default/etcd; systemctl restart etcd")
    assert member(machine)["name"] == "chosen"


@pytest.mark.parametrize("tool", INSTALL)
def test_a_member_of_debian_13_keeps_its_name_settings_and_data(boot, tool):
    machine = boot(13)
    run_debians_member(machine)
    assert member(machine) == debians_member()
    assert INSTALL["apt"] in PAGE["replace"]
    machine.run(PAGE["replace"].replace(INSTALL["apt"], INSTALL[tool]))
    assert_ours_survives_the_purge(machine, debians_member())


@pytest.mark.parametrize("answer", ["confold", "confnew"])
def test_a_member_keeps_folders_rights_and_drop_ins_of_the_operator(boot, answer):
    machine = boot(13)
    machine.run("""
        mkdir -m 777 /srv/etcd /home/wal
        groupadd secrets
        mkdir -p /etc/systemd/system/etcd.service.d
        printf '%s\\n' '[Service]' Environment=ETCD_NAME=chosen SupplementaryGroups=secrets AmbientCapabilities=CAP_NET_BIND_SERVICE \\
            'ExecStartPre=/bin/touch /root/started' > /etc/systemd/system/etcd.service.d/local.conf
        install -m 660 -g secrets /dev/null /var/log/etcd.log""")
    flags = ["--wal-dir=/home/wal/m1", "--log-outputs=/var/log/etcd.log", "--listen-metrics-urls=http://127.0.0.1:81"]
    run_debians_member(machine, f'ETCD_DATA_DIR=/srv/etcd/m1\nDAEMON_ARGS="{" ".join(flags)}"')
    machine.run(PAGE["replace"].replace("confold", answer))
    assert_ours_survives_the_purge(machine, debians_member(name="chosen", directory="/srv/etcd/m1", flags=flags))


def test_a_member_of_debian_13_moves_although_the_policy_forbids_its_stop(boot):
    machine = boot(13)
    run_debians_member(machine)
    machine.run("printf '#!/bin/sh\\nexit 101' > /usr/sbin/policy-rc.d; chmod +x /usr/sbin/policy-rc.d")
    assert "still runs Debian's program" in machine.run(PAGE["replace"])
    assert member(machine) == debians_member()
    assert json.loads(machine.run("etcdctl endpoint status -w json"))[0]["Status"]["version"].startswith("3.7")


def test_a_member_of_debian_13_can_go_back_and_forth(boot):
    machine = boot(13)
    run_debians_member(machine)
    for step, version in [("replace", "3.7"), ("go back", "3.5"), ("replace", "3.7")]:
        machine.run(PAGE[step])
        assert member(machine) == debians_member()
        assert json.loads(machine.run("etcdctl endpoint status -w json"))[0]["Status"]["version"].startswith(version)
    machine.run("systemctl restart etcd\n" * 6)
    assert_ours_survives_the_purge(machine, debians_member())


def test_a_restore_does_not_guess_the_directory_of_debians_member(boot):
    machine = boot(13)
    run_debians_member(machine)
    machine.run(PAGE["save"] + PAGE["replace"] + "systemctl stop etcd; mv /var/lib/etcd/default /var/lib/etcd-aside")
    restore = "etcdutl snapshot restore --config-file=/etc/default/etcd --from=/var/backups/etcd-old.db"
    assert "give --data-dir" in machine.attempt(restore).stderr
    machine.run(f"echo ETCD_DATA_DIR=/var/lib/etcd/default >> /etc/default/etcd; {restore}; systemctl start etcd")
    assert member(machine) == debians_member()


def test_a_member_of_debian_12_moves_with_a_snapshot(boot):
    machine = boot(12)
    run_debians_member(machine)
    machine.run(PAGE["save"] + PAGE["restore"])
    assert_ours_survives_the_purge(machine, debians_member())


def test_a_restore_that_fails_moves_nothing_and_can_be_repeated(boot):
    machine = boot(12)
    machine.run("mkdir -p /srv/etcd; chmod 777 /srv/etcd")
    # Debian's service takes the name from the host, and the restore cannot.
    run_debians_member(machine, "ETCD_DATA_DIR=/srv/etcd/m1\nETCD_INITIAL_CLUSTER=m1=http://localhost:2380")
    machine.run("chmod 755 /srv/etcd\n" + PAGE["save"])
    restore = PAGE["restore"].replace("data=/var/lib/etcd/default", "data=/srv/etcd/m1")
    assert "--name" in machine.attempt("set +e\n" + restore).stderr
    assert machine.run("ls /srv/etcd") == "m1\n"
    machine.run("echo ETCD_NAME=m1 >> /etc/default/etcd\n" + restore)
    assert member(machine) == debians_member(directory="/srv/etcd/m1", flags=[])


@pytest.mark.parametrize("tool", INSTALL)
def test_data_of_3_4_stay_untouched_and_the_printed_commands_save_them(boot, tool):
    machine = boot(12)
    run_debians_member(machine)
    before = machine.run("systemctl stop etcd\n" + FILES)
    printed = "".join(re.findall(r"^    (\S.*\n)", machine.run(INSTALL[tool]), re.M))
    assert printed == PAGE["go back and save"]
    # The service is still enabled, so a reboot tries to start it.
    machine.reboot()
    machine.wait_for("journalctl -u etcd | grep 'older than 3.5'")
    # Without a snapshot, the restore must stop before it moves the data or starts an empty member.
    assert machine.attempt("set +e\n" + PAGE["restore"]).returncode != 0
    assert machine.run(FILES) == before
    machine.run(printed)
    assert member(machine) == debians_member()
    machine.run(PAGE["restore"])
    assert_ours_survives_the_purge(machine, debians_member())


@pytest.mark.parametrize(("debian", "over_debians"), [(12, False), (13, False), (13, True)], ids=["12", "13", "over-debian-13"])
def test_an_upgrade_changes_no_name_directory_or_flag(boot, previous, debian, over_debians):
    machine = boot(debian)
    machine.receive(previous)
    install = "apt-get install -y -o Dpkg::Options::=--force-confold ./previous.deb"
    if over_debians:
        run_debians_member(machine)
        machine.run(f"{install}; systemctl start etcd")
        expected = debians_member()
    else:
        # With DAEMON_ARGS, this member would not start: a flag must not repeat a variable.
        machine.run(f"""
            {install}
            printf '%s\\n' 'DAEMON_ARGS="{FLAGS}"' ETCD_QUOTA_BACKEND_BYTES=123456789 >> /etc/default/etcd
            systemctl enable --now etcd
            etcdctl put old ours""")
        expected = {"name": "default", "directory": "/var/lib/etcd", "flags": [], "user": "etcd", "value": "ours"}
    assert member(machine) == expected
    service = "systemctl show etcd --property=Environment,WorkingDirectory,DropInPaths; cat /etc/default/etcd"
    started = "systemctl show etcd --property=InvocationID"
    before = machine.run(service), machine.run(started)
    machine.run(PAGE["upgrade"])
    assert machine.run(service) == before[0]
    assert machine.run(started) != before[1]
    assert_ours_survives_the_purge(machine, expected)
