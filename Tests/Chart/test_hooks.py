"""The hooks of the chart on a real Kubernetes, for the admin of a namespace: when they are interrupted, and when a member is down."""

import json

import pytest

from chart_cluster import is_ready, needs_node, until
from chart_release import PLAIN, Writer

RESTORE = {"id": 1, "claim": "saved", "snapshot": "a.db"}


@pytest.fixture(params=["helm-3", "helm-4"])
def release(release, request):
    release.kubectl("create", "rolebinding", "tenant", "--clusterrole=admin", "--user=tenant")
    release.helm_version, release.helm_flags = request.param, ["--kube-as-user=tenant"]
    return release


def has_no_rights(release):
    return not {"etcd-hook", "etcd-restore"} & set(release.all("serviceaccounts,roles,rolebindings"))


def running_hook(release):
    return next((pod for pod in release.all("pods", "--selector=job-name").values() if is_ready(pod)), None)


def upgrade(release, **values):
    """With --wait, Helm 4 gives up as soon as it sees a pod that keeps failing."""
    release.values |= values
    release.helm("upgrade", "etcd", release.chart, "--values=-", data=json.dumps(release.values).encode())


def time_out(release):
    """The restore waits for the claim `saved`."""
    release.apply(succeeds=False, timeout="10s", restore=RESTORE)
    until(lambda: "Building the new data" in release.kubectl("logs", "job/etcd-prepare", succeeds=None), "the hook's work")


@needs_node
def test_a_restore_outlasts_the_timeout_of_helm_and_the_end_of_its_pod(release):
    release.apply(members=1, tls=PLAIN, minReadySeconds=0)
    release.ctl("put", "old", "1")
    release.ctl("snapshot", "save", "/tmp/a.db")
    release.ctl("put", "new", "1")
    release.stop()
    time_out(release)
    for end in (lambda pod: release.kubectl("delete", "pod", pod["metadata"]["name"]), lambda pod: release.signal(pod, "SIGKILL")):
        pod = running_hook(release)
        end(pod)
        until(lambda pod=pod: (running_hook(release) or pod)["metadata"]["uid"] != pod["metadata"]["uid"], "the Job's next pod")
    # The hook must not find the claim before that has the file.
    hook = running_hook(release)
    release.signal(hook, "SIGSTOP")
    release.kubectl("delete", "pod", "etcd-volume", "--ignore-not-found")
    release.create("PersistentVolumeClaim", "saved", spec={"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}})
    release.on_volume("saved", "base64 -d >a.db", release.shell("base64 /tmp/a.db").encode())
    release.signal(hook, "SIGKILL")
    release.kubectl("wait", "--for=condition=Complete", "job/etcd-prepare", "--timeout=5m")
    until(lambda: has_no_rights(release), "the end of the hook's rights")
    release.apply(restore=RESTORE)
    assert release.keys("") == {"old"}


def test_a_rollback_ends_a_restore_that_helm_has_given_up_and_a_recovery_follows(release):
    release.apply(members=1, tls=PLAIN, minReadySeconds=0)
    release.ctl("put", "a", "1")
    release.stop()
    time_out(release)
    release.roll_back("1")
    assert release.keys("") == {"a"}
    until(lambda: has_no_rights(release) and set(release.all("pods")) == {"etcd-0", "client"}, "the end of both hooks")
    release.stop()
    release.apply(recovery={"id": 1, "survivor": 0})
    assert "had run before" not in release.helm("upgrade", "etcd", release.chart, "--reuse-values", "--set=recovery.id=,recovery.survivor=")
    assert release.keys("") == {"a"}


def test_an_upgrade_spares_the_pods_that_the_quorum_needs(release):
    release.apply(tls=PLAIN, minReadySeconds=0)
    writer = Writer(release)
    release.kubectl("set", "image", "pod/etcd-0", "etcd=localhost/missing:1")
    until(lambda: not is_ready(release.pods()["etcd-0"]), "the end of a member")
    before = release.identities()
    assert "would restart etcd-2, and without etcd-0" in release.apply(succeeds=False, podAnnotations={"a": "b"})
    until(lambda: has_no_rights(release), "the end of the hook's rights")
    upgrade(release, minReadySeconds=1)
    assert release.identities() == before
    upgrade(release, podAnnotations={"a": "b"}, allowQuorumLoss=True)
    release.settle()
    release.apply(allowQuorumLoss=False)
    release.apply(succeeds=False, timeout="40s", extraArgs=["--no-such-flag"])
    until(lambda: not is_ready(release.pods()["etcd-2"]), "the broken member")
    upgrade(release)
    release.settle()
    writer.check()
