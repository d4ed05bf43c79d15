"""A release of the chart in a namespace of its own with restricted pod security, and a client that writes to it."""

import base64
import itertools
import json
import subprocess
import threading
import time

import grpc

from chart_tools import CHART
from control_plane import until
from kubelet import fetch


class Release:
    def __init__(self, kubelet, programs, helm, namespace):
        self.kubelet, self.api, self.programs, self.program, self.namespace = kubelet, kubelet.api, programs, helm, namespace
        self.base = f"/api/v1/namespaces/{namespace}"
        self.folder = kubelet.folder / namespace
        self.folder.mkdir()
        self.values = {}
        self.credentials = []
        labels = {f"pod-security.kubernetes.io/{mode}": "restricted" for mode in ("enforce", "warn")}
        self.api.send("POST", "/api/v1/namespaces", {"metadata": {"name": namespace, "labels": labels}})

    def helm(self, *words, succeeds=True):
        """Returns what Helm and its hooks have printed."""
        known = set(self.kubelet.pods)
        ended = subprocess.run(
            [self.program, *words, f"--namespace={self.namespace}", f"--kubeconfig={self.api.kubeconfig}"],
            capture_output=True, text=True, env={"HOME": str(self.folder)})
        hooks = [pod for uid, pod in list(self.kubelet.pods.items()) if uid not in known and "job-name" in pod.labels]
        text = ended.stdout + ended.stderr + "".join(log.read_text() for pod in hooks for log in pod.folder.glob("*.log"))
        print(f"$ helm {' '.join(map(str, words))}\n{text}")
        assert not self.kubelet.errors
        assert (ended.returncode == 0) == succeeds and "PodSecurity" not in text
        return text

    def apply(self, succeeds=True, timeout="10m", **values):
        """Installs or upgrades. The values stay for later calls if that succeeds."""
        file = self.folder / "values.json"
        file.write_text(json.dumps(self.values | values))
        text = self.helm("upgrade", "--install", "etcd", CHART, "--values", file, f"--timeout={timeout}", "--wait", succeeds=succeeds)
        if succeeds:
            self.values |= values
            if self.values.get("tls", {}).get("enabled", True):
                self.use_certificate()
            self.settle()
        return text

    def names(self):
        members, replicas = range(self.values.get("members", 3)), range(self.values.get("readReplicas", 0))
        return {f"etcd-{number}" for number in members}, {f"etcd-replica-{number}" for number in replicas}

    def settle(self):
        """Waits for the wanted pods, and checks that members and claims are exactly theirs."""
        voters, replicas = self.names()
        until(lambda: {name for name, pod in self.pods().items() if self.is_ready(pod)} == voters | replicas, "ready pods")
        assert {name: each.get("isLearner", False) for name, each in self.members().items()} == {
            name: name in replicas for name in voters | replicas}
        assert {name for name in self.claims() if name.startswith("data-")} == {f"data-{name}" for name in voters | replicas}

    @staticmethod
    def is_ready(pod):
        return pod.is_ready and not pod.is_deleted and fetch(pod.address, 2381, "/readyz")[0] == 200

    def pods(self):
        return self.kubelet.running(self.namespace, "member") | self.kubelet.running(self.namespace, "replica")

    def claims(self):
        return {each["metadata"]["name"]: each for each in self.api.get(f"{self.base}/persistentvolumeclaims")["items"]}

    def secret(self, name):
        return {key: base64.b64decode(value) for key, value in self.api.get(f"{self.base}/secrets/{name}")["data"].items()}

    def scale(self, replicas):
        """As `kubectl scale` does."""
        self.api.send("PATCH", f"/apis/apps/v1/namespaces/{self.namespace}/statefulsets/etcd/scale", {"spec": {"replicas": replicas}})

    def lose_volumes(self, *names):
        """Deletes claims and pods, which get no time to hand anything over."""
        pods = [self.pods()[name] for name in names]
        for name in names:
            self.api.send("DELETE", f"{self.base}/persistentvolumeclaims/data-{name}")
        for pod in pods:
            pod.kill()
        for name in names:
            self.api.send("DELETE", f"{self.base}/pods/{name}")
        until(lambda: all(self.pods().get(pod.name, pod) is not pod for pod in pods), "new pods")

    def use_certificate(self):
        files = {"cacert": "ca.crt", "cert": "tls.crt", "key": "tls.key"}
        for name, content in self.secret("etcd-client").items():
            (self.folder / name).write_bytes(content)
        # The test's own network has no DNS. The writer checks the server's name.
        self.credentials = [f"--{flag}={self.folder / name}" for flag, name in files.items()] + ["--insecure-skip-tls-verify"]

    def ctl(self, *words, at="etcd-0", credentials=None):
        """Returns the output of etcdctl as JSON, or its error."""
        ended = subprocess.run(
            [self.programs / "etcdctl", f"--endpoints={self.pods()[at].address}:2379", "--dial-timeout=60s", "--command-timeout=60s",
             "--write-out=json", *(self.credentials if credentials is None else credentials), *words], capture_output=True, text=True)
        return json.loads(ended.stdout) if ended.returncode == 0 else ended.stderr

    def members(self, at="etcd-0"):
        return {each.get("name", ""): each for each in self.ctl("member", "list", at=at)["members"]}

    def keys(self, prefix, at="etcd-0"):
        return {base64.b64decode(each["key"]).decode() for each in self.ctl("get", "--prefix", prefix, at=at).get("kvs", [])}


class Writer(threading.Thread):
    """Puts new keys through the ready pods of the Service `etcd`, with the certificates of the first installation."""

    def __init__(self, release):
        super().__init__(daemon=True)
        self.release = release
        secret = release.secret("etcd-client")
        self.tls = grpc.ssl_channel_credentials(secret["ca.crt"], secret["tls.key"], secret["tls.crt"])
        self.selector = release.api.get(f"{release.base}/services/etcd")["spec"]["selector"]
        self.acknowledged = []
        self.is_stopped = False

    def run(self):
        channels = {}
        options = [("grpc.ssl_target_name_override", f"etcd.{self.release.namespace}.svc"), ("grpc.enable_http_proxy", 0)]
        for number in itertools.count():
            time.sleep(0.1)
            if self.is_stopped:
                break
            pods = self.release.pods().values()
            ready = [pod for pod in pods if self.selector.items() <= pod.labels.items() and pod.is_ready and not pod.is_deleted]
            if not ready:
                continue
            pod, key = ready[number % len(ready)], f"w/{number}"
            if pod not in channels:
                channels[pod] = grpc.secure_channel(f"{pod.address}:2379", self.tls, options)
            try:
                channels[pod].unary_unary("/etcdserverpb.KV/Put")(bytes([10, len(key)]) + key.encode(), timeout=5)
                self.acknowledged.append(key)
            except grpc.RpcError:
                channels.pop(pod).close()
        for channel in channels.values():
            channel.close()

    def check(self):
        """Writes go on, and each pod has all that were acknowledged."""
        count = len(self.acknowledged)
        until(lambda: len(self.acknowledged) > count + 5, "further writes")
        wanted = set(self.acknowledged)
        for name in self.release.pods():
            assert wanted - self.release.keys("w/", at=name) == set(), name

    def stop(self):
        self.is_stopped = True
        self.join()
