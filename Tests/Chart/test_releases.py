"""Installs, scales, upgrades and heals releases of the chart on a real Kubernetes."""

import json
import re

import pytest

from chart_cluster import is_ready, needs_node, run, until
from chart_release import PLAIN, Release, Writer
from chart_tools import CHART, ROOT, each_released_chart, tool


@pytest.mark.xdist_group("life")
class TestLife:
    """One release with authentication, under writes. Each test goes on where the one before has ended."""

    @pytest.fixture(scope="class")
    @classmethod
    def release(cls):
        with Release() as release:
            release.apply(auth={"enabled": True}, tls={"users": ["shop"]})
            yield release

    @pytest.fixture(scope="class")
    @classmethod
    def writer(cls, release):
        return Writer(release)

    def test_the_installation_has_tls_and_authentication(self, release, writer):
        assert release.ctl("auth", "status")["enabled"]
        password = release.secret("etcd-root")["password"].decode()
        assert "header" in release.ctl("get", "a", f"--user=root:{password}")
        assert "authentication failed" in release.ctl("get", "a", "--user=root:wrong")

    def test_a_further_certificate_has_the_rights_of_its_user(self, release):
        for words in ["user add shop --no-password", "role add shop", "user grant-role shop shop", "role grant-permission shop read a"]:
            assert "header" in release.ctl(*words.split())
        for name, content in release.secret("etcd-user-shop").items():
            release.kubectl("exec", "-i", "client", "--", "tee", f"/tmp/{name}", data=content)
        own = [flag.replace("=/tls/", "=/tmp/") for flag in release.credentials]
        assert "header" in release.ctl("get", "a", credentials=own) and "permission denied" in release.ctl("get", "b", credentials=own)

    def test_a_rolling_upgrade_fails_no_write_and_the_highest_priority_leads(self, release, writer):
        writer.fails_nothing(lambda: release.apply(image={"tag": "next"}, leaderPriorities=[0, 2]))
        assert {pod["spec"]["containers"][0]["image"] for pod in release.pods().values()} == {"localhost/swift-etcd:next"}
        preferred = release.members()["etcd-1"]["ID"]
        until(lambda: release.ctl("endpoint", "status")[0]["Status"]["leader"] == preferred, "the preferred leader")

    def test_scaling_keeps_writes_secrets_and_remaining_pods(self, release, writer):
        secrets = {name: release.secret(f"etcd-{name}") for name in ("client-ca", "peer-ca", "server", "peer", "client", "root")}
        # The leader is etcd-1, so it has to go on the way to one member.
        for members in (5, 3, 1, 3):
            before = release.identities()
            release.apply(members=members)
            writer.check()
            assert all(before.get(name, now) == now for name, now in release.identities().items())
        assert secrets == {name: release.secret(f"etcd-{name}") for name in secrets}

    def test_the_lost_volume_of_the_first_member_heals(self, release, writer):
        former = release.members()["etcd-0"]["ID"]
        release.lose_volumes("etcd-0")
        release.settle()
        writer.check()
        assert release.members()["etcd-0"]["ID"] != former

    def test_an_upgrade_brings_a_removed_member_back(self, release, writer):
        member = format(release.members()["etcd-2"]["ID"], "x")
        until(lambda: "header" in release.ctl("member", "remove", member), "a cluster that takes changes")
        until(lambda: "was removed" in release.readiness("etcd-2"), "the member to stay out")
        release.apply()
        writer.check()

    def test_read_replicas_come_and_go_with_a_rollback(self, release, writer):
        before = release.identities()
        release.apply(readReplicas=1)
        writer.check()
        (behind,) = release.all("endpointslices", "--selector=kubernetes.io/service-name=etcd-replicas").values()
        assert [each["targetRef"]["name"] for each in behind["endpoints"]] == ["etcd-replica-0"]
        release.roll_back()
        assert release.identities() == before

    def test_refused_upgrades_change_nothing(self, release, writer):
        before = release.identities()
        assert "maxLearners cannot change" in release.apply(succeeds=False, maxLearners=3)
        assert "persistence.size cannot change" in release.apply(succeeds=False, members=1, persistence={"size": "9Gi"})
        assert "fullnameOverride cannot change" in release.apply(succeeds=False, fullnameOverride="other")
        assert "tls.source cannot change" in release.apply(succeeds=False, tls={"source": "secrets"})
        assert "because a quorum answers" in release.apply(succeeds=False, restore={"id": "early", "claim": "any"})
        assert release.identities() == before
        writer.check()

    def test_a_survivor_recovers_a_lost_majority(self, release, writer):
        release.lose_volumes("etcd-0", "etcd-2")
        for name in release.pods():
            until(lambda name=name: " 503 " in release.readiness(name), f"{name} to lose its quorum")
        release.apply(recovery={"id": 1, "survivor": 1})
        writer.check()


@each_released_chart
def test_a_release_of_an_earlier_chart_upgrades_under_writes(release, released):
    release.start_bucket()
    release.chart, release.helm_version = released, "helm-3"
    release.apply(auth={"enabled": True}, backup={"enabled": True, "remote": "s3:backups/old", "rclone": {"secret": "rclone"}})
    writer = Writer(release)

    def upgrade():
        release.helm("upgrade", "etcd", CHART, "--reuse-values", "--wait", "--timeout=10m")
        release.settle()

    writer.fails_nothing(upgrade)
    assert release.all("statefulsets")["etcd"]["spec"]["minReadySeconds"] == 35
    assert "copy-backups" in release.pods()["etcd-0"]["spec"]["initContainers"][0]["name"]
    until(lambda: "etcd-record" in release.all("configmaps"), "the record")


def test_helm_3_rolls_back_to_kept_secrets_and_reuses_removed_defaults(release):
    release.helm_version = "helm-3"
    release.apply(members=1, minReadySeconds=0, auth={"enabled": True}, resources={"limits": {"memory": None}, "requests": {"cpu": "10m"}})
    kept = {name: release.secret(name) for name in ("etcd-root", "etcd-client-ca")}
    release.helm("upgrade", "etcd", CHART, "--reuse-values", "--set=auth.enabled=false,tls.enabled=false", "--wait")
    assert "limits" not in release.pods()["etcd-0"]["spec"]["containers"][0]["resources"]
    release.roll_back()
    assert kept == {name: release.secret(name) for name in kept}


def assert_waits_after_a_loss(release):
    until(lambda: release.all("deployments")["etcd-recorder"]["spec"]["replicas"] == 0, "the record")
    release.lose_volumes(*release.pods())
    for name in release.pods():
        until(lambda name=name: "has had a cluster" in release.readiness(name), f"{name} to wait")
        assert "has had a cluster" in release.kubectl("logs", name)


@pytest.mark.parametrize("helm_version", ["helm-3", "helm-4"])
def test_a_release_that_has_lost_all_volumes_starts_empty_only_on_purpose_and_is_never_open(release, helm_version):
    release.helm_version = helm_version
    # As `kubectl create secret --from-file` stores a line.
    release.create("Secret", "mine", stringData={"password": "secret\n"})
    release.credentials = ["--user=root:secret\n"]
    release.apply(members=1, tls=PLAIN, minReadySeconds=0, auth={"enabled": True, "existingSecret": "mine"})
    assert_waits_after_a_loss(release)
    page = (ROOT / "Documentation/Operations/Helm.md").read_text()
    delete, upgrade = re.search(r"### Start an empty cluster\n.*?```\n(.*?)\n```", page, re.S)[1].splitlines()
    release.kubectl(*delete.split()[1:])
    release.helm(*upgrade.replace("container/helm", str(CHART)).split()[1:])
    release.settle()
    assert "user name is empty" in release.ctl("put", "a", "1", credentials=[])
    assert_waits_after_a_loss(release)


@pytest.mark.parametrize("helm_version", ["helm-3", "helm-4"])
def test_no_upgrade_and_no_rollback_forgets_the_cluster(release, helm_version):
    release.helm_version = helm_version
    release.apply(members=1, tls=PLAIN, minReadySeconds=0)
    assert_waits_after_a_loss(release)
    # These values change the ConfigMap and the recorder.
    release.helm("upgrade", "etcd", CHART, "--reuse-values", "--set=hooks.podLabels.a=b,recoverWithout=1a")
    force = ["--force"] if helm_version == "helm-3" else ["--force-replace", "--server-side=false"]
    release.helm("upgrade", "etcd", CHART, "--reuse-values", *force)
    release.helm("rollback", "etcd", "1")
    assert_waits_after_a_loss(release)
    release.uninstall()
    until(lambda: "etcd-record" not in release.all("configmaps"), "the end of the record")


def test_applied_manifests_bootstrap_one_cluster(release):
    """As Argo CD renders them, without `lookup`."""
    values = json.dumps(release.values | {"tls": PLAIN, "minReadySeconds": 0}).encode()
    manifests = release.helm("template", "etcd", CHART, "--values=-", "--kube-version=1.34.0", data=values).encode()
    release.kubectl("apply", "-f-", data=manifests)
    release.settle()
    assert_waits_after_a_loss(release)
    release.kubectl("apply", "-f-", data=manifests)
    assert_waits_after_a_loss(release)


def test_the_survivor_of_two_voters_goes_on_without_the_other(release):
    release.apply(members=2, tls=PLAIN)
    release.ctl("put", "a", "1")
    lost = format(release.members()["etcd-0"]["ID"], "x")
    release.lose_volumes("etcd-0")
    until(lambda: f"--recover-without={lost}" in release.readiness("etcd-0"), "the advice")
    release.helm("upgrade", "etcd", CHART, "--reuse-values", f"--set-string=recoverWithout={lost}")
    release.kubectl("delete", "pod", "etcd-1")
    release.settle()
    assert release.keys("a") == {"a"}


def test_a_rollback_shrinks_the_cluster(release):
    release.apply(members=1, tls=PLAIN)
    release.apply(members=2)
    release.ctl("put", "a", "1", at="etcd-1")
    release.roll_back()
    assert release.keys("a") == {"a"}


@needs_node
def test_a_drain_takes_one_member_and_the_probes_end_a_frozen_one(release):
    release.apply(tls=PLAIN)
    writer = Writer(release)

    def evict(name, **options):
        eviction = json.dumps({"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": name}}).encode()
        return release.kubectl("create", f"--raw=/api/v1/namespaces/{release.name}/pods/{name}/eviction", "-f-", data=eviction, **options)

    def drain():
        evict("etcd-0")
        assert "disruption budget" in evict("etcd-1", succeeds=False)
        release.settle()

    writer.fails_nothing(drain)
    before = release.identities()
    release.signal(release.pods()["etcd-1"], "SIGSTOP")
    until(lambda: not is_ready(release.pods()["etcd-1"]), "the frozen member to leave the Service")
    assert "disruption budget" in evict("etcd-2", succeeds=False)
    until(lambda: release.identities() != before, "the liveness probe")
    release.settle()
    writer.check()
    assert release.identities() == before | {"etcd-1": (before["etcd-1"][0], 1)}


def test_a_database_may_be_larger_than_the_limit_of_memory(release):
    release.apply(members=1, tls=PLAIN, resources={"requests": {"cpu": "10m"}, "limits": {"memory": "512Mi"}})
    before = release.identities()
    put = f"etcdctl --endpoints={release.pods()['etcd-0']['status']['podIP']}:2379 --command-timeout=60s put"
    release.shell(f"head -c 1000000 /dev/urandom >/tmp/value; for n in $(seq 800); do {put} large/$n </tmp/value || exit; done")
    assert release.ctl("endpoint", "status")[0]["Status"]["dbSize"] > 512 << 20
    release.apply(members=2)
    assert release.ctl("get", "--prefix", "large/", "--limit=1", "--keys-only", at="etcd-1")["count"] == 800
    assert release.identities()["etcd-0"] == before["etcd-0"] and release.identities()["etcd-1"][1] == 0


@needs_node
def test_the_static_pod_of_kubeadm_passes_its_probes():
    def static_pod():
        pods = json.loads(run(tool("node", "kubectl"), "get", "pods", "--namespace=kube-system", "-ojson"))["items"]
        return next((pod for pod in pods if pod["metadata"]["name"] == "etcd-node" and is_ready(pod)), None)

    assert until(static_pod, "the control plane's etcd")["status"]["containerStatuses"][0]["restartCount"] == 0
