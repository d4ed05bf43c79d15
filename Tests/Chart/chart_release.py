"""A release of the chart in a namespace of its own, and a client that writes to it through the Service."""

import base64
import json
import shlex
import time

from chart_cluster import NODE, Namespace, is_ready, run, until
from chart_tools import CHART, tool

PLAIN = {"enabled": False}
BUCKET = {"enabled": True, "url": "s3://backups/etcd", "secret": "aws"}
# A member uploads a write within ten seconds.
UPLOAD_SECONDS = 10


class Release(Namespace):
    def __init__(self):
        super().__init__()
        # Several releases share one small node.
        self.values = {"resources": {"requests": {"cpu": "10m"}}}
        self.chart, self.helm_version = CHART, "helm-4"
        self.credentials, self.helm_flags = [], []

    def helm(self, *words, succeeds=True, data=b""):
        """Returns what Helm and its failed hooks have printed."""
        old = {each["metadata"]["uid"] for each in self.all("jobs").values()}
        text = run(tool(self.helm_version, "helm"), *words, *self.helm_flags, f"--namespace={self.name}", succeeds=succeeds, data=data)
        for name, job in self.all("jobs").items():
            if not succeeds and job["metadata"]["uid"] not in old:
                text += self.kubectl("logs", f"job/{name}", succeeds=None)
        print(f"{time.strftime('%X')} helm {' '.join(map(str, words))} {data.decode()}\n{'' if succeeds else text}")
        return text

    def apply(self, succeeds=True, timeout="10m", **values):
        """Installs or upgrades. The values stay for later calls if that succeeds."""
        text = self.helm(
            "upgrade", "--install", "etcd", self.chart, "--values=-", f"--timeout={timeout}", "--wait", succeeds=succeeds,
            data=json.dumps(self.values | values).encode())
        if succeeds:
            self.values |= values
            self.settle()
        return text

    def roll_back(self, *revision):
        self.helm("rollback", "etcd", *revision, "--wait", "--timeout=10m")
        self.values = json.loads(self.helm("get", "values", "etcd", "-ojson"))
        self.settle()

    def uninstall(self):
        self.helm("uninstall", "etcd", "--ignore-not-found")
        until(lambda: not self.pods(), "the end of all pods")

    def stop(self):
        self.kubectl("scale", "statefulset", "etcd", "--replicas=0")
        until(lambda: not self.pods(), "the end of all pods")

    def names(self):
        members, replicas = range(self.values.get("members", 3)), range(self.values.get("readReplicas", 0))
        return {f"etcd-{number}" for number in members}, {f"etcd-replica-{number}" for number in replicas}

    def settle(self):
        """Waits for the wanted pods, and checks that members and claims are exactly theirs."""
        voters, replicas = self.names()
        self.kubectl("rollout", "status", "statefulset/etcd", "--timeout=10m")
        until(lambda: {name: is_ready(pod) for name, pod in self.pods().items()} == dict.fromkeys(voters | replicas, True), "ready pods")
        if "client" not in self.all("pods"):
            self.start_client()
        assert {name: each.get("isLearner", False) for name, each in self.members().items()} == {
            name: name in replicas for name in voters | replicas}
        assert {name for name in self.all("pvc") if name.startswith("data-")} == {f"data-{name}" for name in voters | replicas}

    def pods(self):
        return self.all("pods", "--selector=app.kubernetes.io/component in (member,replica)")

    def identities(self):
        return {
            name: (pod["metadata"]["uid"], pod["status"]["containerStatuses"][0]["restartCount"]) for name, pod in self.pods().items()}

    @staticmethod
    def signal(pod, name):
        container = pod["status"]["containerStatuses"][0]["containerID"].rpartition("/")[2]
        run("ctr", "--namespace=k8s.io", "task", "kill", f"--signal={name}", container)

    def lose_volumes(self, *names):
        """Deletes claims and pods. On the tests' own node, the members get no time to hand anything over."""
        pods = {name: pod for name, pod in self.pods().items() if name in names}
        self.kubectl("delete", "--wait=false", *(f"pvc/data-{name}" for name in names), *(f"pod/{name}" for name in names))
        for pod in pods.values() if NODE else []:
            self.signal(pod, "SIGKILL")
        old = {pod["metadata"]["uid"] for pod in pods.values()}
        until(lambda: {name for name, pod in self.pods().items() if pod["metadata"]["uid"] not in old} >= set(names), "new pods")

    def start_client(self):
        """It keeps the certificates of the first installation."""
        mounts = {"/tmp": {"emptyDir": {}}}
        if "etcd-client" in self.all("secrets"):
            self.create("Secret", "first-client", data=self.all("secrets")["etcd-client"]["data"])
            mounts["/tls"] = {"secret": {"secretName": "first-client"}}
            self.credentials = ["--cacert=/tls/ca.crt", "--cert=/tls/tls.crt", "--key=/tls/tls.key"]
        self.start_pod("client", mounts)

    def shell(self, script, **options):
        return self.kubectl("exec", "client", "--", "sh", "-c", script, **options)

    def readiness(self, name):
        """The pod's page /readyz, with the status line; empty if it does not answer."""
        address = self.pods().get(name, {}).get("status", {}).get("podIP")
        request = r"printf 'GET /readyz HTTP/1.1\r\nHost: etcd\r\nConnection: close\r\n\r\n'"
        return self.shell(f"nc -w 15 {address} 2381 -e sh -c {shlex.quote(f'{request}; cat >/tmp/page')}; cat /tmp/page; : >/tmp/page") \
            if address else ""

    def ctl(self, *words, at="etcd-0", credentials=None):
        """Returns the output of etcdctl as JSON, or its error. DNS may still have an old address, so the pod's own is used."""
        flags = self.credentials if credentials is None else credentials
        unnamed = ["--insecure-skip-tls-verify"] if any("--cacert" in flag for flag in flags) else []
        text = self.kubectl(
            "exec", "client", "--", "etcdctl", f"--endpoints={self.pods()[at]['status']['podIP']}:2379", "--dial-timeout=60s",
            "--command-timeout=60s", "--write-out=json", *flags, *unnamed, *words, succeeds=None)
        return json.loads(text.splitlines()[0]) if text.startswith(("{", "[")) and "Error:" not in text else text

    def members(self, at="etcd-0"):
        return {each.get("name", ""): each for each in self.ctl("member", "list", at=at)["members"]}

    def keys(self, prefix, at="etcd-0"):
        return {base64.b64decode(each["key"]).decode() for each in self.ctl("get", "--prefix", prefix, at=at).get("kvs", [])}


class Writer:
    """Puts new keys through the Service `etcd`, each with a new connection and with etcdctl's usual timeouts."""

    def __init__(self, release):
        self.release, self.given_up = release, set()
        put = shlex.join(["etcdctl", f"--endpoints=etcd.{release.name}.svc:2379", *release.credentials, "put"])
        write = f'if {put} w/$n "" >/tmp/error 2>&1; then echo w/$n; else echo failed w/$n $(date +%T) $(cat /tmp/error); fi'
        release.shell(f": >/tmp/writes; for n in $(seq 30000); do {write}; sleep 0.5; done >>/tmp/writes 2>&1 </dev/null &")
        self.check()

    def lines(self):
        return self.release.shell("cat /tmp/writes").splitlines()

    def acknowledged(self):
        return {line for line in self.lines() if line.startswith("w/")}

    def failures(self):
        return [line for line in self.lines() if not line.startswith("w/")]

    def check(self):
        """Writes go on, and each pod has all that were acknowledged."""
        count = len(self.acknowledged())
        until(lambda: len(self.acknowledged()) > count + 3, "further writes")
        wanted = self.acknowledged() - self.given_up
        for name in self.release.pods():
            assert wanted - self.release.keys("w/", at=name) == set(), name

    def fails_nothing(self, action):
        before = self.failures()
        action()
        self.check()
        failures = self.failures()[len(before):]
        assert not failures, "\n".join(failures)

    def loses_at_most_the_last_seconds(self, disaster):
        """For a return from the bucket. `disaster` must end all members."""
        uploaded = self.acknowledged()
        time.sleep(UPLOAD_SECONDS)
        disaster()
        self.given_up |= self.acknowledged() - uploaded
