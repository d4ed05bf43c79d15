"""Plays scheduler, kubelet, provisioner of volumes and DNS for a control plane.

Each pod gets a network namespace with a new address, and each container a mount namespace. An image is a folder of programs.
Not played: liveness probes, limits of resources, network policies, addresses of Services, and renewed files in volumes.
"""

import base64
import functools
import http.client
import itertools
import json
import os
import re
import shutil
import subprocess
import sys
import threading
import time
import traceback
from pathlib import Path

from control_plane import ADDRESS
from namespaces import run

PAUSE = 0.3
HOSTS_BYTES = 4096


def fetch(address, port, path, timeout=15):
    """The status and text of a page; 0 if there is no answer."""
    connection = http.client.HTTPConnection(address, port, timeout=timeout)
    try:
        connection.request("GET", path)
        response = connection.getresponse()
        return response.status, response.read().decode()
    except (OSError, http.client.HTTPException):
        return 0, ""
    finally:
        connection.close()


@functools.cache
def libraries(program):
    # A program without libraries may still need the loader, which the shell's list has.
    text = subprocess.run(["ldd", program, "/bin/sh"], capture_output=True, text=True).stdout
    return re.findall(r"(/\S+) \(0x", text)


def expand(text, variables):
    return re.sub(r"\$\$|\$\((\w+)\)", lambda match: variables.get(match[1], match[0]) if match[1] else "$", text)


class Missing(Exception):
    """A pod cannot start yet."""


class Kubelet(threading.Thread):
    def __init__(self, api, hosts, folder, images):
        """`images` maps the name of an image to the paths of its programs."""
        super().__init__(daemon=True)
        self.api, self.hosts, self.folder, self.images = api, hosts, folder, images
        self.pods = {}
        self.numbers = itertools.count(1)
        self.lock = threading.Lock()
        self.is_stopped = False
        self.errors = []
        # Called with a pod before it gets SIGTERM.
        self.before_stop = lambda pod: None
        # Pods for which this is true stay unscheduled.
        self.holds = lambda pod: False
        (folder / "resolv.conf").write_text("nameserver 127.0.0.1\n")
        (folder / "hosts").touch()

    def running(self, namespace, component=None):
        """The pods that have a network, by their names."""
        return {
            pod.name: pod for pod in list(self.pods.values())
            if pod.namespace == namespace and pod.address and component in (None, pod.labels.get("app.kubernetes.io/component"))}

    def run(self):
        while not self.is_stopped:
            found = {each["metadata"]["uid"]: each for each in self.api.get("/api/v1/pods")["items"]}
            for uid, each in found.items():
                if uid not in self.pods:
                    self.pods[uid] = Pod(self, each)
                    self.pods[uid].start()
            for uid, pod in self.pods.items():
                if uid not in found or "deletionTimestamp" in found[uid]["metadata"]:
                    pod.is_deleted = True
            for claim in self.api.get("/api/v1/persistentvolumeclaims")["items"]:
                if claim["status"]["phase"] != "Bound":
                    path = "/api/v1/namespaces/{namespace}/persistentvolumeclaims/{name}/status".format(**claim["metadata"])
                    self.api.send("PATCH", path, {"status": {"phase": "Bound"}})
            time.sleep(PAUSE)

    def stop(self):
        self.is_stopped = True
        self.join()
        for pod in self.pods.values():
            pod.is_deleted = True
            pod.kill()
        for pod in self.pods.values():
            pod.join()

    def volume(self, claim):
        path = self.folder / "volumes" / claim["metadata"]["uid"]
        path.mkdir(parents=True, exist_ok=True)
        return path

    def publish_names(self):
        """All containers share this file. One write of a constant size changes it, so that no reader finds it cut short."""
        with self.lock:
            lines = ["127.0.0.1 localhost"] + [
                f"{pod.address} {pod.spec['hostname']}.{pod.spec['subdomain']}.{pod.namespace}.svc.cluster.local"
                for pod in list(self.pods.values()) if pod.address and "subdomain" in pod.spec]
            with open(self.folder / "hosts", "r+b", buffering=0) as file:
                file.write("\n".join(lines).ljust(HOSTS_BYTES, "\n").encode())


class Pod(threading.Thread):
    def __init__(self, kubelet, found):
        super().__init__(daemon=True)
        self.kubelet, self.api = kubelet, kubelet.api
        self.metadata, self.spec = found["metadata"], found["spec"]
        self.name, self.namespace, self.uid = (self.metadata[key] for key in ("name", "namespace", "uid"))
        self.labels = self.metadata.get("labels", {})
        self.base = f"/api/v1/namespaces/{self.namespace}"
        self.number = next(kubelet.numbers)
        self.folder = kubelet.folder / f"{self.number:03}-{self.namespace}-{self.name}"
        self.address = None
        self.is_deleted = self.is_ready = False
        self.processes, self.volumes = {}, {}
        self.restarts = 0
        self.reported = None

    def log(self, container):
        return (self.folder / f"{container}.log").read_text(errors="replace")

    def kill(self):
        for process in list(self.processes.values()):
            process.kill()

    def run(self):
        try:
            if self.patiently(self.schedule):
                self.connect()
                try:
                    if self.patiently(self.mount):
                        self.run_containers()
                finally:
                    self.disconnect()
            while not self.is_deleted:
                time.sleep(PAUSE)
            self.api.send("DELETE", f"{self.base}/pods/{self.name}", {"gracePeriodSeconds": 0, "preconditions": {"uid": self.uid}})
        except Exception:
            self.kubelet.errors.append(f"{self.name}: {traceback.format_exc()}")

    def patiently(self, step):
        """Repeats a step while it lacks an object. Returns False if the pod is deleted first."""
        while not self.is_deleted:
            try:
                step()
                return True
            except Missing:
                time.sleep(PAUSE)
        return False

    def need(self, kind, name, optional=False):
        found = self.api.get(f"{self.base}/{kind}/{name}")
        if not optional and (found is None or "deletionTimestamp" in found["metadata"]):
            raise Missing
        return found or {}

    def data(self, kind, name, optional=False):
        data = self.need(kind, name, optional).get("data", {})
        return {key: base64.b64decode(value).decode() for key, value in data.items()} if kind == "secrets" else data

    def field(self, reference):
        key = re.fullmatch(r"metadata\.annotations\['(.*)'\]", reference["fieldPath"])
        return self.metadata["annotations"].get(key[1], "") if key else self.metadata[reference["fieldPath"].removeprefix("metadata.")]

    # Network and volumes

    def schedule(self):
        if self.kubelet.holds(self):
            raise Missing
        for volume in self.spec["volumes"]:
            if "persistentVolumeClaim" in volume:
                claim = self.need("persistentvolumeclaims", volume["persistentVolumeClaim"]["claimName"])
                path = self.volumes[volume["name"]] = self.kubelet.volume(claim)
                # ReadWriteOnce, with each pod on a node of its own.
                if any(path in other.volumes.values() and other.address for other in list(self.kubelet.pods.values())):
                    raise Missing
        binding = {"metadata": {"name": self.name, "uid": self.uid}, "target": {"kind": "Node", "name": f"node-{self.number}"}}
        self.api.send("POST", f"{self.base}/pods/{self.name}/binding", binding)

    def connect(self):
        assert self.number < 254, "the network has no more addresses"
        hosts, link, address = self.kubelet.hosts, f"pod{self.number}", f"10.99.0.{self.number}"
        self.network = f"{hosts.hub}-{self.number}"
        hosts.make(self.network)
        run("ip", "link", "add", link, "type", "veth", "peer", "name", "eth0", "netns", self.network)
        run("ip", "link", "set", link, "master", "bridge", "up")
        run("ip", "-n", self.network, "address", "add", f"{address}/24", "dev", "eth0")
        run("ip", "-n", self.network, "link", "set", "eth0", "up")
        (self.folder / "root").mkdir(parents=True)
        self.address = address
        self.kubelet.publish_names()

    def disconnect(self):
        self.kill()
        for process in self.processes.values():
            process.wait()
        self.address = None
        self.kubelet.publish_names()
        run("ip", "link", "delete", f"pod{self.number}")

    def files(self, source):
        """The files of a volume, or of a part of a projected one."""
        if "projected" in source:
            return {name: text for part in source["projected"]["sources"] for name, text in self.files(part).items()}
        if "serviceAccountToken" in source:
            bound = {"spec": {"boundObjectRef": {"apiVersion": "v1", "kind": "Pod", "name": self.name, "uid": self.uid}}}
            token = self.api.send("POST", f"{self.base}/serviceaccounts/{self.spec['serviceAccountName']}/token", bound)
            if token is None:
                raise Missing
            return {source["serviceAccountToken"]["path"]: token["status"]["token"]}
        if "downwardAPI" in source:
            return {item["path"]: self.field(item["fieldRef"]) for item in source["downwardAPI"]["items"]}
        if "emptyDir" in source:
            return {}
        kind, settings = ("secrets", source["secret"]) if "secret" in source else ("configmaps", source["configMap"])
        data = self.data(kind, settings.get("secretName") or settings["name"], settings.get("optional"))
        return {item["path"]: data[item["key"]] for item in settings["items"] if item["key"] in data} if "items" in settings else data

    def mount(self):
        group = self.spec["securityContext"]["fsGroup"]
        for volume in self.spec["volumes"]:
            path = self.volumes.setdefault(volume["name"], self.folder / "volumes" / volume["name"])
            if "persistentVolumeClaim" not in volume:
                files = self.files(volume)
                path.mkdir(parents=True, exist_ok=True)
                for name, text in files.items():
                    (path / name).write_text(text)
                    (path / name).chmod(0o440)
                    os.chown(path / name, 0, group)
            if path.stat().st_gid != group:
                for each in [path, *path.rglob("*")]:
                    os.chown(each, -1, group)
                    each.chmod(each.stat().st_mode | (0o2770 if each.is_dir() else 0o660))

    # Containers

    def launch(self, container):
        programs = self.kubelet.images.get(container["image"])
        if programs is None:
            raise Missing
        variables = {"PATH": "/usr/local/bin", "KUBERNETES_SERVICE_HOST": ADDRESS, "KUBERNETES_SERVICE_PORT": "6443"}
        for source in container.get("envFrom", []):
            kind, key = ("secrets", "secretRef") if "secretRef" in source else ("configmaps", "configMapRef")
            variables |= self.data(kind, source[key]["name"])
        for each in container.get("env", []):
            reference = each.get("valueFrom")
            variables[each["name"]] = self.field(reference["fieldRef"]) if reference else expand(each.get("value", ""), variables)
        mounts = [["/proc", "/proc", False], ["/dev/null", "/dev/null", False], ["/dev/urandom", "/dev/urandom", False]]
        mounts += [[str(self.kubelet.folder / name), f"/etc/{name}", True] for name in ("hosts", "resolv.conf")]
        mounts += [[str(program), f"/usr/local/bin/{program.name}", True] for program in programs]
        mounts += [[path, path, True] for path in sorted({path for program in programs for path in libraries(program)})]
        mounts += [[str(self.volumes[each["name"]]), each["mountPath"], each.get("readOnly", False)] for each in container["volumeMounts"]]
        security = self.spec["securityContext"]
        file = self.folder / f"{container['name']}.json"
        file.write_text(json.dumps({
            "network": f"/run/netns/{self.network}", "root": str(self.folder / "root"), "mounts": mounts, "environment": variables,
            "user": security["runAsUser"], "groups": [security["runAsGroup"], security["fsGroup"]],
            "command": [expand(word, variables) for word in container["command"] + container.get("args", [])]}))
        with open(self.folder / f"{container['name']}.log", "ab") as log:
            self.processes[container["name"]] = subprocess.Popen(
                [sys.executable, "-SB", Path(__file__).with_name("container.py"), file], stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def run_containers(self):
        main, = self.spec["containers"]
        sidecars = [each for each in self.spec.get("initContainers", []) if each.get("restartPolicy") == "Always"]
        for container in self.spec.get("initContainers", []):
            if not self.patiently(functools.partial(self.launch, container)):
                return
            process = self.processes[container["name"]]
            while container not in sidecars and process.poll() is None and not self.is_deleted:
                self.report("Pending")
                time.sleep(PAUSE)
            if process.poll():
                return self.report("Failed")
        if not self.patiently(lambda: self.launch(main)):
            return
        if "readinessProbe" in main:
            threading.Thread(target=self.probe, args=[main], daemon=True).start()
        while not self.is_deleted:
            for container in [main, *sidecars]:
                if (code := self.processes[container["name"]].poll()) is None:
                    continue
                if self.spec["restartPolicy"] == "Never":
                    return self.report("Failed" if code else "Succeeded")
                self.is_ready = False
                self.restarts += 1
                self.report("Running")
                time.sleep(3)
                self.patiently(functools.partial(self.launch, container))
            self.report("Running")
            time.sleep(PAUSE)
        if self.kubelet.is_stopped:
            return
        self.kubelet.before_stop(self)
        for container in [main, *sidecars]:
            self.processes[container["name"]].terminate()
            self.processes[container["name"]].wait(self.spec["terminationGracePeriodSeconds"])
        self.is_ready = False
        self.report("Failed")

    def probe(self, container):
        def passes(kind):
            request = container[kind]["httpGet"]
            port, = [each["containerPort"] for each in container["ports"] if each["name"] == request["port"]]
            return fetch(address, port, request["path"], container[kind]["timeoutSeconds"])[0] == 200

        address, has_started, failures = self.address, False, 0
        while not self.is_deleted:
            has_started = has_started or passes("startupProbe")
            failures = 0 if has_started and passes("readinessProbe") else failures + 1
            self.is_ready = failures == 0 or (self.is_ready and failures < container["readinessProbe"]["failureThreshold"])
            time.sleep(1)

    def report(self, phase):
        def status(container):
            process = self.processes.get(container["name"])
            if process is None:
                state = {"waiting": {"reason": "PodInitializing"}}
            elif (code := process.poll()) is None:
                state = {"running": {}}
            else:
                state = {"terminated": {"exitCode": abs(code), "message": self.log(container["name"])[-2048:] if code else ""}}
            # A merge patch replaces a list as a whole.
            return {
                "name": container["name"], "image": container["image"], "imageID": "", "ready": self.is_ready,
                "restartCount": self.restarts, "state": state}

        now = {
            "phase": phase, "podIP": self.address, "podIPs": [{"ip": self.address}],
            "conditions": [{"type": "Ready", "status": str(self.is_ready), "lastTransitionTime": self.metadata["creationTimestamp"]}],
            "initContainerStatuses": [status(each) for each in self.spec.get("initContainers", [])],
            "containerStatuses": [status(each) for each in self.spec["containers"]]}
        if now != self.reported:
            self.reported = now
            try:
                self.api.send("PATCH", f"{self.base}/pods/{self.name}/status", {"metadata": {"uid": self.uid}, "status": now})
            except OSError:
                # The name may belong to a successor already.
                if self.need("pods", self.name, optional=True).get("metadata", {}).get("uid") == self.uid:
                    raise
        if phase in ("Failed", "Succeeded"):
            shutil.rmtree(self.folder / "volumes", ignore_errors=True)
