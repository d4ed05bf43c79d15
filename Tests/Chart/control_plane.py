"""A real kube-apiserver on the etcd under test, and the real controllers of the objects that the chart has."""

import json
import secrets
import ssl
import subprocess
import time
import urllib.error
import urllib.request

from chart_tools import tool

ADDRESS = "10.99.0.254"
CONTROLLERS = "statefulset,job,pvc-protection,serviceaccount,root-ca-cert-publisher,garbagecollector,disruption"


def until(condition, what, seconds=300):
    """Returns the first true result. The limit only ends a test that hangs."""
    deadline = time.monotonic() + seconds
    while not (result := condition()):
        assert time.monotonic() < deadline, f"still waiting for {what}"
        time.sleep(0.3)
    return result


class ControlPlane:
    """Needs a network namespace that has ADDRESS."""

    def __init__(self, folder, etcd):
        self.folder, self.etcd = folder, etcd
        self.token = secrets.token_hex(16)
        self.kubeconfig = folder / "kubeconfig"
        self.processes = []

    def start(self, name, program, *arguments):
        with open(self.folder / f"{name}.log", "ab") as log:
            self.processes.append(subprocess.Popen([program, *arguments], stdout=log, stderr=log, cwd=self.folder, env={}))

    def run(self):
        server, manager = tool("cluster", "kube-apiserver"), tool("cluster", "kube-controller-manager")
        subprocess.run(["openssl", "genrsa", "-out", self.folder / "accounts.key", "2048"], check=True, capture_output=True)
        (self.folder / "tokens").write_text(f"{self.token},admin,admin,system:masters\n")
        authority = self.folder / "apiserver.crt"
        self.start("etcd", self.etcd, "--data-dir=etcd")
        self.start(
            "apiserver", server, "--etcd-servers=http://127.0.0.1:2379", "--cert-dir=.", f"--advertise-address={ADDRESS}",
            f"--bind-address={ADDRESS}", "--token-auth-file=tokens", "--authorization-mode=RBAC", "--service-account-issuer=test",
            "--service-account-key-file=accounts.key", "--service-account-signing-key-file=accounts.key",
            "--service-cluster-ip-range=10.98.0.0/24")
        until(lambda: (self.folder / "apiserver.key").exists(), "the certificate of the API server")
        self.tls = ssl.create_default_context(cafile=authority)
        until(self.is_ready, "the API server")
        self.kubeconfig.touch(mode=0o600)
        self.kubeconfig.write_text(json.dumps({
            "apiVersion": "v1", "kind": "Config", "current-context": "test",
            "clusters": [{"name": "test", "cluster": {"server": f"https://{ADDRESS}:6443", "certificate-authority": str(authority)}}],
            "users": [{"name": "test", "user": {"token": self.token}}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}]}))
        self.start(
            "controllers", manager, f"--kubeconfig={self.kubeconfig}", f"--controllers={CONTROLLERS}", "--leader-elect=false",
            "--secure-port=0", f"--root-ca-file={authority}")

    def stop(self):
        for process in self.processes:
            process.kill()
            process.wait()

    def is_ready(self):
        assert all(process.poll() is None for process in self.processes), f"see the logs in {self.folder}"
        try:
            return self.get("/readyz") == "ok"
        except OSError:
            return False

    def send(self, method, path, body=None):
        """Returns None if the object does not exist, or if it has a successor."""
        kind = "application/merge-patch+json" if method == "PATCH" else "application/json"
        request = urllib.request.Request(
            f"https://{ADDRESS}:6443{path}", None if body is None else json.dumps(body).encode(),
            {"Authorization": f"Bearer {self.token}", "Content-Type": kind}, method=method)
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=self.tls))
        try:
            with opener.open(request, timeout=120) as response:
                return json.load(response) if "json" in response.headers["Content-Type"] else response.read().decode()
        except urllib.error.HTTPError as error:
            if error.code in (404, 409):
                return None
            raise OSError(f"{method} {path}: {error.read().decode()}") from None

    def get(self, path):
        return self.send("GET", path)
