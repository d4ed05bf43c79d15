"""Follows Data.md and Recovery.md in Documentation/Operations with a real API server and controller manager, without nodes."""

import contextlib
import json
import os
import re
import shlex
import subprocess
import time
from pathlib import Path

import pytest

import harness
from cluster import Cluster
from harness import wait_for
from support.keys import compact, parsed, run
from support.members import start
from support.operating import restore_members

ROOT = Path(__file__).resolve().parents[3]
PROGRAMS = ROOT / ".build-image/chart/node/bin"
KINDS = "deployments,replicasets,pods,services,configmaps,secrets,serviceaccounts,carts"
DEFINITION = {
    "apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition", "metadata": {"name": "carts.example.com"},
    "spec": {
        "group": "example.com", "scope": "Namespaced", "names": {"plural": "carts", "kind": "Cart"},
        "versions": [{"name": "v1", "served": True, "storage": True, "schema": {"openAPIV3Schema": {"type": "object"}}}]}}


@contextlib.contextmanager
def running(name, *flags):
    with open(f"{name}.log", "a") as log, subprocess.Popen([PROGRAMS / name, *flags], stdout=log, stderr=log) as process:
        try:
            yield
        finally:
            process.kill()


def controllers():
    return running("kube-controller-manager", "--kubeconfig=kubeconfig", "--leader-elect=false", "--secure-port=0", "--kube-api-qps=200")


def kubectl(line, body=None, check=True):
    command = [PROGRAMS / "kubectl", "--kubeconfig=kubeconfig", "--cache-dir=cache", *line.split()]
    got = subprocess.run(command, input=json.dumps(body), capture_output=True, text=True, timeout=180)
    assert got.returncode == 0 or not check, got.stderr
    return got.stdout


@pytest.fixture
def api(member, tmp_path, monkeypatch):
    with api_server([member], tmp_path, monkeypatch):
        yield


@contextlib.contextmanager
def api_server(members, tmp_path, monkeypatch):
    if not (PROGRAMS / "kube-apiserver").exists():
        pytest.skip("no kube-apiserver: run dev/install-chart-tools.sh node")
    monkeypatch.chdir(tmp_path)
    port, token = harness.free_port(), os.urandom(16).hex()
    subprocess.run(["openssl", "genrsa", "-out", "accounts.key", "2048"], check=True, capture_output=True)
    Path("tokens").write_text(f"{token},owner,1,system:masters\n")
    kubectl(f"config set-cluster c --server=https://127.0.0.1:{port} --certificate-authority=api/apiserver.crt")
    for line in (f"set-credentials c --token={token}", "set-context c --cluster=c --user=c", "use-context c"):
        kubectl(f"config {line}")
    servers = ",".join(f"http://{member.endpoint}" for member in members)
    with running(
        "kube-apiserver", f"--etcd-servers={servers}", "--bind-address=127.0.0.1", "--advertise-address=127.0.0.1",
        f"--secure-port={port}", "--endpoint-reconciler-type=none", "--cert-dir=api", "--token-auth-file=tokens",
        "--authorization-mode=RBAC", "--service-account-issuer=https://localhost", "--service-account-key-file=accounts.key",
        "--service-account-signing-key-file=accounts.key",
    ):
        wait_for(lambda: time.sleep(1) or kubectl("get --raw=/readyz", check=False) == "ok", 180)
        yield


def objects(namespace):
    items = json.loads(kubectl(f"-n {namespace} get {KINDS} -o json"))["items"]
    return {item["metadata"]["uid"]: (item["kind"], item.get("data"), item.get("spec")) for item in items}


def populate(namespace):
    kubectl(f"create namespace {namespace}")
    kubectl(f"-n {namespace} create deployment web --image=web --replicas=3")
    kubectl(f"-n {namespace} expose deployment web --port=80")
    cart = {"apiVersion": "example.com/v1", "kind": "Cart"}
    uid = kubectl(f"-n {namespace} create -f - -o jsonpath={{.metadata.uid}}", cart | {"metadata": {"name": "shop"}})
    owners = [cart | {"name": "shop", "uid": uid}]
    items = [
        {"apiVersion": "v1", "kind": kind, "metadata": {"name": f"n{number}", "ownerReferences": owners}, field: {"word": "hunter2"}}
        for kind, field in (("ConfigMap", "data"), ("Secret", "stringData")) for number in range(40)]
    kubectl(f"-n {namespace} apply -f -", {"apiVersion": "v1", "kind": "List", "items": items})
    wait_for(lambda: kubectl(f"-n {namespace} get deployment web -o jsonpath={{.status.replicas}}") == "3", 120)


@pytest.mark.long
def test_a_deleted_namespace_comes_back_whole(api, member):
    kubectl("create -f -", DEFINITION)
    with controllers():
        for namespace in ("shop2", "shop"):
            populate(namespace)
        before = objects("shop")
        run(member, "snapshot", "save", "yesterday.db")
        kubectl("delete namespace shop")
    assert not objects("shop")
    compact(member, member.put("other", ""))
    page = (ROOT / "Documentation/Operations/Data.md").read_text()
    commands = re.findall(r"^ *etcdctl (import .*--kubernetes-namespace=shop.*)$", page, re.M)
    assert len(commands) == 2
    for command in commands:
        run(member, *shlex.split(command))
    with controllers():
        time.sleep(60)
        assert objects("shop") == before and len(before) > 85
        assert kubectl("get namespace shop -o jsonpath={.status.phase}") == "Active"
        run(member, "diff", "yesterday.db", "--kubernetes-namespace=shop2", "--kubernetes-namespace=kube-public", "--decode")
        # The collector does run.
        kubectl("-n shop delete cart shop")
        wait_for(lambda: not kubectl("-n shop get secrets -o name"))
    for pair in parsed(None, "get", "--prefix", "/registry/", "--decode", "--from=yesterday.db")["kvs"]:
        decoded = pair["decoded"]
        is_owned_map = decoded["kind"] == "ConfigMap" and "ownerReferences" in decoded["metadata"]
        assert ("hunter2" in json.dumps(decoded)) == is_owned_map


@pytest.mark.long
def test_the_api_server_shows_what_etcd_has_after_two_restores_of_one_file(tmp_path, monkeypatch):
    with Cluster(tmp_path) as cluster, api_server(cluster.members, tmp_path, monkeypatch):
        restore_twice(cluster)


def restore_twice(cluster):
    member = cluster.members[0]

    def stored():
        keys = run(member, "get", "--prefix", "/registry/configmaps/shop/", "--keys-only")
        return set(re.findall(r"/shop/([\w-]+)", keys.stdout.decode()))

    def shown():
        # With this version, the answer comes from the API server's cache.
        listed = kubectl("get --raw=/api/v1/namespaces/shop/configmaps?resourceVersion=0", check=False)
        return listed and {item["metadata"]["name"] for item in json.loads(listed)["items"]}

    def create(name):
        wait_for(lambda: kubectl(f"-n shop create configmap {name}", check=False) or name in stored(), 120)

    kubectl("create namespace shop")
    create("saved")
    run(member, "snapshot", "save", "saved.db")
    for turn in ("first", "second"):
        for number in range(20):
            create(f"lost-before-{turn}-{number}")
        wait_for(lambda: shown() == stored(), 120)
        restore_members(cluster, "saved.db")
        start(*cluster.members)
        cluster.wait_ready_all()
        create(f"after-{turn}")
        assert stored() == {"saved", f"after-{turn}"}
        wait_for(lambda: shown() == stored(), 120)
        assert set(kubectl("-n shop get configmaps -o jsonpath={.items[*].metadata.name}").split()) == stored()
