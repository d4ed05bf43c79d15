"""Tests host names in the URLs and certificates of members.

Each member runs in a mount namespace, in which the test provides `/etc/hosts`."""

import subprocess

import pytest

import harness
from cluster import retry
from test_cluster_care import SecureCluster, flags
from support.tls import Authority

pytestmark = pytest.mark.skipif(
    subprocess.run(["unshare", "-m", "true"], capture_output=True).returncode != 0, reason="no namespaces here")


def resolving(tmp_path, lines):
    """A wrapper that runs a program with these lines as its /etc/hosts."""
    hosts = tmp_path / "hosts"
    hosts.write_text("\n".join(lines) + "\n")
    return ["unshare", "-m", "sh", "-c", f'mount --bind {hosts} /etc/hosts && exec "$@"', "sh"]


class NamedMember(harness.Member):
    """A member that advertises a host name, while `--initial-cluster` has its address."""

    def arguments(self):
        arguments = super().arguments()
        position = arguments.index("--initial-advertise-peer-urls")
        arguments[position + 1] = f"http://member.test:{self.peer}"
        return arguments


@pytest.mark.parametrize("kind", ["ours", "go"])
def test_a_host_name_matches_its_address(tmp_path, kind):
    program = harness.go_program("etcd") if kind == "go" else None
    wrapper = resolving(tmp_path, ["127.0.0.1 localhost member.test"])
    with NamedMember(tmp_path / "data", program=program, wrapper=wrapper) as member:
        member.put("a", "1")


@pytest.mark.parametrize("kind", ["ours", "go"])
def test_a_host_name_of_another_address_is_refused(tmp_path, kind):
    program = harness.go_program("etcd") if kind == "go" else None
    wrapper = resolving(tmp_path, ["127.0.0.1 localhost", "127.0.0.9 member.test"])
    member = NamedMember(tmp_path / "data", program=program, wrapper=wrapper)
    member.start(wait=False)
    assert member.process.wait(20) == 1
    log = member.log()
    assert f"--initial-cluster has default=http://127.0.0.1:{member.peer} but missing from" in log
    # Go's 3.5 describes this difference with other words.
    assert kind == "go" or f'resolved urls: \\"http://127.0.0.9:{member.peer}\\" != \\"http://127.0.0.1:{member.peer}\\"' in log


@pytest.mark.parametrize("kinds", [("ours", "ours"), ("go", "ours")], ids="-".join)
@pytest.mark.parametrize("lines,passes", [
    # The address belongs to a host that the certificate's wildcard covers.
    (["127.0.0.1 one.members.test localhost"], True),
    # The wildcard may also cover a second name of the address.
    (["127.0.0.1 localhost one.members.test"], True),
    (["127.0.0.1 localhost one.elsewhere.test"], False),
])
def test_wildcard_certificates_cover_peers(tmp_path, kinds, lines, passes):
    authority = Authority(tmp_path)
    serving = authority.issue("serving")
    shown = authority.issue("shown", hosts=("*.members.test",), address="127.0.0.9")

    def files(member):
        # Go's 3.5 also uses its server certificate for connections to others.
        own = [] if member.kind == "go" else ["--peer-client-cert-file", shown[0], "--peer-client-key-file", shown[1]]
        return flags(serving[0], serving[1], authority.path) + own

    cluster = SecureCluster(tmp_path, kinds, files)
    wrapper = resolving(tmp_path, lines)
    for member in cluster.members:
        member.wrapper = wrapper
    if passes:
        with cluster:
            cluster.members[0].put("a", "1")
    else:
        try:
            for member in cluster.members:
                member.start(wait=False)
            retry(lambda: rejected(cluster), 60)
        finally:
            cluster.__exit__()


def rejected(cluster):
    """The log has a line about the rejection. Only its beginning is checked, because Go 3.5 logs fewer details."""
    assert any("rejected connection" in member.log() for member in cluster.members)
