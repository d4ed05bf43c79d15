"""Runs Production.md as it is written, on three members and the operator's machine."""

from machines import blocks

AS_ROOT = """
export ETCDCTL_ENDPOINTS=https://10.0.0.11:2379,https://10.0.0.12:2379,https://10.0.0.13:2379
export ETCDCTL_CACERT=certificates/root/ca.crt ETCDCTL_CERT=certificates/root/client.crt ETCDCTL_KEY=certificates/root/client.key
"""


def test_the_page_leads_from_empty_machines_to_production(boot):
    members = [boot(debian, f"m{n}", f"10.0.0.1{n}") for n, debian in enumerate([12, 13, 13], start=1)]
    operator = boot(12, "operator", "10.0.0.2")
    # The page takes for granted that the operator can log in to the members, and that they have a disk at /backup.
    key = operator.run("mkdir -p .ssh; ssh-keygen -q -t ed25519 -N '' -f .ssh/id_ed25519; cat .ssh/id_ed25519.pub").strip()
    for member in members:
        member.run(f"mkdir -p .ssh /backup; echo '{key}' > .ssh/authorized_keys")
    operator.run("ssh-keyscan 10.0.0.11 10.0.0.12 10.0.0.13 > .ssh/known_hosts")

    steps = blocks("Production.md")
    operator.run(steps[0][1])
    for place, commands in steps:
        if place == "on your machine":
            operator.run(commands)
        else:
            for n, member in enumerate(members, start=1):
                member.run(f"n={n}\n{commands}")

    members[0].reboot()
    operator.run(AS_ROOT + "until etcdctl check cluster | grep -Fx '3 members checked: no findings'; do sleep 2; done")
    assert "Authentication Status: true" in operator.run(AS_ROOT + "etcdctl auth status")
    assert operator.run(AS_ROOT + "etcdctl get /app/greeting --print-value-only") == "hello\n"
