"""The hook of the Helm chart beside an API server that refuses, throttles and pages. Tests/Chart has a real one."""

import json
import os
import ssl
import subprocess
import time

import pytest

from support.buckets import Response, StandIn
from support.operating import tool

pytestmark = pytest.mark.skipif(
    subprocess.run(["unshare", "-m", "true"], capture_output=True, check=False).returncode != 0, reason="no namespaces here")

RESTORE = ["--restore=1", "--claim-template={}", '--pod-templates={"check": {}, "restore": {}, "switch": {}}']


def named(*names, **fields):
    return [{"metadata": {"name": name, "uid": name}, **fields} for name in names]


class Namespace(StandIn):
    """Has the StatefulSet `etcd` of three, whose pods are not ready. Every pod that the hook starts fails."""

    def __init__(self, folder):
        super().__init__(self.answer)
        for words in (["ca"], ["member", "api"]):
            assert tool("etcdutl", "cert", *words, f"--dir={folder}").returncode == 0
        self.account = folder / "api"
        for name in ("namespace", "token"):
            (self.account / name).write_text("default")
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(self.account / "server.crt", self.account / "server.key")
        self.listener.socket = context.wrap_socket(self.listener.socket, server_side=True)
        self.scales, self.workers, self.disturb = [3], [], lambda request: None
        self.claims = named("data-etcd-0", "data-etcd-1", "data-etcd-2")
        self.record, self.process = None, None

    def answer(self, request):
        if response := self.disturb(request):
            return response
        found = self.find(request, *request.target.split("?")[0].split("/namespaces/default/")[1].split("/"))
        return Response(404 if found is None else 200, json.dumps(found or {}).encode())

    def find(self, request, kind, name=None, part=None):
        if kind == "statefulsets":
            if part == "scale":
                self.scales.append(json.loads(request.body)["spec"]["replicas"])
            return {"spec": {"replicas": self.scales[-1]}} if name == "etcd" and self.scales else None
        if kind == "configmaps":
            if request.method != "GET":
                merged = (self.record or {}) | json.loads(request.body).get("data", {})
                self.record = {key: value for key, value in merged.items() if value is not None}
            return None if self.record is None else {"data": self.record}
        if kind == "persistentvolumeclaims" and request.method == "POST":
            self.claims.append(json.loads(request.body))
            return {}
        if request.method in ("POST", "DELETE"):
            self.workers = named("etcd-volume", status={"phase": "Failed"}) if request.method == "POST" else []
            return {}
        pods = named(*(f"etcd-{number}" for number in range(sum(self.scales[-1:])))) + self.workers
        items = {"pods": pods, "persistentvolumeclaims": self.claims}.get(kind, [])
        if name:
            return next((item for item in items if item["metadata"]["name"] == name), None)
        start = int(request.query.get("continue", "0").removesuffix("+&="))
        end = start + int(request.query.get("limit", len(items)))
        return {"metadata": {"continue": f"{end}+&=" if end < len(items) else ""}, "items": items[start:end]}

    def prepare(self, *flags):
        return self.run("prepare", "etcd", "--domain=peers.invalid", "--members=3", *flags)

    def run(self, *words):
        place = "/var/run/secrets/kubernetes.io"
        script = f'mount -t tmpfs none /var/run && mkdir -p {place} && ln -s "$0" {place}/serviceaccount && exec "$@"'
        command = [os.environ["CTL_UNDER_TEST"], "kubernetes", *words]
        variables = {"KUBERNETES_SERVICE_HOST": "127.0.0.1", "KUBERNETES_SERVICE_PORT": str(self.listener.server_port)}
        self.process = subprocess.Popen(
            ["unshare", "-m", "sh", "-c", script, self.account, *command], env={"PATH": os.environ["PATH"], **variables},
            stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)
        try:
            output = self.process.communicate(timeout=100)
        finally:
            self.process.kill()
        return subprocess.CompletedProcess(command, self.process.returncode, *output)


@pytest.fixture
def api(tmp_path):
    with Namespace(tmp_path) as namespace:
        yield namespace


@pytest.mark.parametrize("status", [401, 403, 429, 503])
def test_the_old_pods_start_again_after_a_failed_restore_and_a_refusal(api, status):
    refusals = [Response(status)]
    api.disturb = lambda request: refusals.pop() if refusals and b'"replicas":3' in request.body else None
    done = api.prepare(*RESTORE)
    assert done.returncode == 1 and "no data were changed" in done.stderr, done.stdout + done.stderr
    assert api.scales == [3, 0, 3] and not refusals


@pytest.mark.parametrize("flags", [
    RESTORE, [], ["--restore=1", "--rollback"], ["--restore=2", "--survivor=5"]])
def test_the_next_hook_starts_the_pods_that_a_killed_one_has_stopped(api, flags):
    api.disturb = lambda request: api.process.kill() if api.workers else None
    assert api.prepare(*RESTORE).returncode == -9 and api.scales == [3, 0]
    api.disturb = lambda request: None
    done = api.prepare(*flags)
    assert api.scales[-1] == 3 and not api.workers and "stopped" not in api.record, done.stdout + done.stderr


def test_a_failed_restore_on_new_volumes_does_not_count_as_done(api):
    api.scales, api.claims, api.record = [], [], {"restore.1": "done"}
    for _ in range(2):
        done = api.prepare(*RESTORE)
        assert done.returncode == 1 and "the work on data-etcd-0 has failed" in done.stderr, done.stdout + done.stderr


def test_the_recorder_waits_for_a_ready_pod_and_ends_itself_after_the_record(api):
    ready = {"status": {"readyReplicas": 1}}
    sets = [None, {"status": {}}, ready | {"metadata": {"deletionTimestamp": "now"}}, ready, ready]
    refusals, scaled = [Response(403)], []

    def answer(request):
        if "/statefulsets/" in request.target:
            found = sets.pop(0)
            return Response(404) if found is None else Response(200, json.dumps(found).encode())
        if request.target.endswith("/configmaps/etcd-members"):
            return Response(200, json.dumps(*named("etcd-members")).encode())
        if "/deployments/etcd-recorder/scale" in request.target:
            scaled.append((json.loads(request.body)["spec"]["replicas"], sorted(api.record)))
            return Response(200, b"{}")
        return refusals.pop() if request.method == "PATCH" and refusals else None

    api.disturb = answer
    # The second run finds the record, and needs no ready pod.
    for _ in range(2):
        done = api.run("record-cluster", "etcd")
        assert done.returncode == 0 and not sets, done.stdout + done.stderr
    assert scaled == [(0, ["ETCD_NO_BOOTSTRAP_REASON"])] * 2


def test_a_hook_enables_no_authentication_in_the_next_installation(api, tmp_path):
    (tmp_path / "password").write_text("secret")
    sets = named("first", "second")

    def answer(request):
        if request.target.endswith("/statefulsets/etcd") and sets:
            return Response(200, json.dumps(sets.pop(0)).encode())

    api.disturb = answer
    done = api.run("enable-auth", "etcd", "--domain=peers.invalid", f"--root-password-file={tmp_path}/password", "--step-timeout=1s")
    assert done.returncode == 1 and "was deleted" in done.stderr, done.stdout + done.stderr


def test_the_check_of_a_volume_deletes_only_interrupted_restores(tmp_path):
    for name in ("1" * 16, "2" * 16, "mine"):
        (tmp_path / name / "member").mkdir(parents=True)
    flags = [f"--record={tmp_path}/done", f"--restored={tmp_path}", f"--token={'2' * 16}"]
    assert tool("etcdctl", "kubernetes", "check-volume", f"{tmp_path}/data", *flags).returncode == 0
    assert sorted(os.listdir(tmp_path)) == ["2" * 16, "mine"]


def test_no_pod_is_stopped_if_the_restore_cannot_be_recorded(api):
    api.disturb = lambda request: Response(403) if request.method == "POST" and request.name == "configmaps" else None
    done = api.prepare(*RESTORE, "--step-timeout=1s")
    assert done.returncode == 1 and "Writing the record" in done.stderr and api.scales == [3], done.stdout + done.stderr


def test_a_throttled_list_waits_and_goes_on_at_its_page(api):
    # The claim of a fourth member is on the last page. The hook starts its pod, because the quorum may need it.
    api.claims += named(*(f"home-{number}" for number in range(1200)), "data-etcd-3")
    pages = []

    def throttle(request):
        if request.name == "persistentvolumeclaims":
            pages.append((request.query.get("continue"), time.monotonic()))
            return Response(429, headers={"Retry-After": "2"}) if len(pages) == 2 else None

    api.disturb = throttle
    done = api.prepare("--step-timeout=1s")
    assert done.returncode == 1 and "hooks.stepTimeout" in done.stderr, done.stdout + done.stderr
    assert [page for page, _ in pages[:4]] == [None, "500+&=", "500+&=", "1000+&="]
    assert pages[2][1] - pages[1][1] >= 2
    assert api.scales == [3, 4]
