"""Runs a real control plane on three members: nodes without kubelets renew their leases while pods are scheduled."""

import contextlib
import datetime
import http.client
import itertools
import json
import secrets
import ssl
import subprocess
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from cases import Options, is_program, needs_tools
from members import Cluster, free_ports, started
from ratios import Figures

PROGRAMS = ("kube-apiserver", "kube-controller-manager", "kube-scheduler")
LEASES = "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases"
PODS_PER_NODE = 2
RENEWALS_PER_NODE = 2
RENEWERS = 4
# This is the rate of a thousand nodes. Fewer nodes renew more often, so that they shorten the run and keep its mix of calls.
RENEWALS_PER_SECOND = 100
PATIENCE_SECONDS = 90


def needs_kubernetes(options: Options) -> str:
    missing = [name for name in PROGRAMS if not is_program(options.kubernetes / name)]
    return f"{missing[0]} in {options.kubernetes}: run dev/install-chart-tools.sh node, or give --kubernetes" if missing else ""


NEEDS = (needs_kubernetes, needs_tools("openssl"))


class ControlPlane:
    """Its processes end with the cluster."""

    def __init__(self, programs: Path, cluster: Cluster) -> None:
        self.programs = programs
        self.cluster = cluster
        self.port = free_ports(1)[0]
        self.token = secrets.token_hex()
        self.processes: dict[Path, subprocess.Popen[bytes]] = {}
        self.of_thread = threading.local()
        # The API server signs its own certificate.
        self.tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        self.tls.check_hostname = False
        self.tls.verify_mode = ssl.CERT_NONE

    def launch(self, name: str, *flags: str) -> None:
        log = self.cluster.folder / f"{name}.log"
        with log.open("wb") as file:
            self.processes[log] = self.cluster.enter_context(subprocess.Popen([self.programs / name, *flags], stdout=file, stderr=file))
        self.cluster.callback(self.processes[log].kill)

    def start(self) -> None:
        folder = self.cluster.folder
        subprocess.run(["openssl", "genrsa", "-out", folder / "key", "2048"], capture_output=True, check=True)
        (folder / "tokens").write_text(f"{self.token},admin,1,system:masters\n")
        (folder / "config").write_text(json.dumps({
            "apiVersion": "v1",
            "kind": "Config",
            "current-context": "c",
            "contexts": [{"name": "c", "context": {"cluster": "c", "user": "u"}}],
            "users": [{"name": "u", "user": {"token": self.token}}],
            "clusters": [{"name": "c", "cluster": {"server": f"https://127.0.0.1:{self.port}", "insecure-skip-tls-verify": True}}],
        }))
        servers = ",".join(f"http://{member.endpoint}" for member in self.cluster.members)
        self.launch(
            "kube-apiserver", f"--etcd-servers={servers}", f"--secure-port={self.port}", "--bind-address=127.0.0.1",
            "--advertise-address=127.0.0.1", "--endpoint-reconciler-type=none", f"--cert-dir={folder}/certificates",
            f"--token-auth-file={folder}/tokens", f"--service-account-key-file={folder}/key",
            f"--service-account-signing-key-file={folder}/key", "--service-account-issuer=https://issuer",
            "--service-cluster-ip-range=10.0.0.0/24", "--disable-admission-plugins=ServiceAccount,TaintNodesByCondition",
            "--etcd-compaction-interval=5s")
        self.call("GET", "/readyz")
        common = [f"--kubeconfig={folder}/config", "--secure-port=0", "--leader-elect=false", "--kube-api-qps=200", "--kube-api-burst=200"]
        self.launch("kube-controller-manager", *common, "--controllers=deployment,replicaset,garbagecollector,namespace")
        self.launch("kube-scheduler", *common)

    def connect(self) -> http.client.HTTPSConnection:
        return http.client.HTTPSConnection("127.0.0.1", self.port, context=self.tls, timeout=PATIENCE_SECONDS)

    def call(self, method: str, path: str, **body: Any) -> None:
        """Repeats a call as a controller would. An object that exists after a repetition was created by the first attempt."""
        if not hasattr(self.of_thread, "connection"):
            self.of_thread.connection = self.connect()
        connection = self.of_thread.connection
        kind = "application/merge-patch+json" if method == "PATCH" else "application/json"
        headers = {"Authorization": f"Bearer {self.token}", "Content-Type": kind}
        deadline = time.monotonic() + PATIENCE_SECONDS
        for attempt in itertools.count():
            for log, process in self.processes.items():
                if process.poll() is not None:
                    raise OSError(f"{log.stem} has ended: {log.read_text(errors='replace')[-1000:]}")
            try:
                connection.request(method, path, json.dumps(body) if body else None, headers)
                response = connection.getresponse()
                answer = response.read()
                if response.status < 300 or (response.status == http.HTTPStatus.CONFLICT and attempt):
                    return
            except (OSError, http.client.HTTPException) as error:
                answer = error
                connection.close()
            if time.monotonic() > deadline:
                raise OSError(f"{method} {path}: {answer!r}")
            time.sleep(0.2)

    def add_node(self, number: int) -> None:
        room = {"cpu": "8", "memory": "32Gi", "pods": "110"}
        status = {"capacity": room, "allocatable": room, "conditions": [{"type": "Ready", "status": "True"}]}
        self.call("POST", "/api/v1/nodes", metadata={"name": f"n{number}"}, status=status)
        self.call("POST", LEASES, metadata={"name": f"n{number}"}, spec={"holderIdentity": f"n{number}"})

    def renew(self, nodes: range) -> None:
        for number in list(nodes) * RENEWALS_PER_NODE:
            due = time.monotonic() + RENEWERS / RENEWALS_PER_SECOND
            now = datetime.datetime.now(datetime.UTC).strftime("%Y-%m-%dT%H:%M:%S.%fZ")
            self.call("PATCH", f"{LEASES}/n{number}", spec={"renewTime": now})
            time.sleep(max(0, due - time.monotonic()))

    def deploy(self, pods: int) -> None:
        labels = {"app": "a"}
        template = {"metadata": {"labels": labels}, "spec": {"containers": [{"name": "c", "image": "i"}]}}
        spec = {"replicas": pods, "selector": {"matchLabels": labels}, "template": template}
        self.call("POST", "/apis/apps/v1/namespaces/default/deployments", metadata={"name": "a"}, spec=spec)

    def wait_scheduled(self, pods: int) -> None:
        """Watches the API server's cache, which costs the members nothing."""
        path = "/api/v1/namespaces/default/pods?watch=1&resourceVersion=0&fieldSelector=spec.nodeName!="
        names = set()
        deadline = time.monotonic() + PATIENCE_SECONDS
        while time.monotonic() < deadline:
            # The API server ends a watch whose reader falls behind.
            with contextlib.closing(self.connect()) as connection, contextlib.suppress(OSError, KeyError, ValueError):
                connection.request("GET", path, headers={"Authorization": f"Bearer {self.token}"})
                for line in connection.getresponse():
                    name = json.loads(line)["object"]["metadata"]["name"]
                    if name not in names:
                        names.add(name)
                        deadline = time.monotonic() + PATIENCE_SECONDS
                    if len(names) >= pods:
                        return
            time.sleep(0.2)
        raise OSError(f"only {len(names)} of {pods} pods were scheduled")


def measure(options: Options, program: Path) -> Figures:
    """The processor time of the members since their start. The work is fixed, so that a slower program does not get more of it."""
    pods = PODS_PER_NODE * options.count
    with ThreadPoolExecutor(8) as threads, started([program] * 3, options.directory) as cluster:
        plane = ControlPlane(options.kubernetes, cluster)
        plane.start()
        list(threads.map(plane.add_node, range(options.count)))
        renewers = [threads.submit(plane.renew, range(first, options.count, RENEWERS)) for first in range(RENEWERS)]
        plane.deploy(pods)
        plane.wait_scheduled(pods)
        for renewer in renewers:
            renewer.result()
        return {"total": cluster.processor_seconds()}
