"""Checks the files for Compose, Kubernetes and systemd against their schemas."""

import re
import subprocess
import sys
from pathlib import Path

import jsonschema
import kubernetes_validate
import pytest
import yaml

from conftest import ROOT

CONTAINER = ROOT / "container"

# The schema of the fields that the file uses. There is no package with the complete schema of Prometheus' operator.
SERVICE_MONITOR = {
    "type": "object", "required": ["apiVersion", "kind", "metadata", "spec"], "additionalProperties": False,
    "properties": {
        "apiVersion": {"const": "monitoring.coreos.com/v1"}, "kind": {"const": "ServiceMonitor"},
        "metadata": {"type": "object", "required": ["name"]},
        "spec": {
            "type": "object", "required": ["selector", "endpoints"], "additionalProperties": False,
            "properties": {
                "selector": {"type": "object", "additionalProperties": False, "properties": {
                    "matchLabels": {"type": "object", "additionalProperties": {"type": "string"}}}},
                "namespaceSelector": {"type": "object", "additionalProperties": False, "properties": {
                    "any": {"type": "boolean"}, "matchNames": {"type": "array", "items": {"type": "string"}}}},
                "endpoints": {"type": "array", "minItems": 1, "items": {
                    "type": "object", "additionalProperties": False, "properties": {
                        "port": {"type": "string"}, "path": {"type": "string"}, "scheme": {"enum": ["http", "https"]},
                        "interval": {"type": "string", "pattern": r"^\d+(ms|s|m|h)$"},
                        "scrapeTimeout": {"type": "string", "pattern": r"^\d+(ms|s|m|h)$"}}}},
            },
        },
    },
}


def documents(name):
    return list(yaml.safe_load_all((CONTAINER / "kubernetes" / name).read_text()))


def test_the_compose_file_is_valid():
    tool = Path(sys.executable).parent / "check-jsonschema"
    run = subprocess.run(
        [sys.executable, str(tool), "--builtin-schema", "vendor.compose-spec", str(CONTAINER / "compose.yaml")],
        capture_output=True, text=True)
    assert run.returncode == 0, run.stdout + run.stderr


def test_the_compose_file_uses_the_certificates_that_its_comment_makes():
    text = (CONTAINER / "compose.yaml").read_text()
    folder, members = re.search(r"cert ca --dir=(.*)", text)[1], re.search(r"for member in (.*);", text)[1].split()
    services = yaml.safe_load(text)["services"]
    assert members == list(services)
    for name, service in services.items():
        mounted, = [volume.split(":")[0] for volume in service["volumes"] if volume.endswith(":/etc/etcd:ro")]
        # Compose resolves relative paths from the folder of its file, and the shell from the root of the repository.
        assert CONTAINER / mounted == ROOT / folder / name


def test_the_kubernetes_objects_are_valid():
    found = documents("etcd.yaml")
    for each in found:
        kubernetes_validate.validate(each, kubernetes_validate.latest_version(), strict=True)
    kinds = [each["kind"] for each in found]
    assert {"StatefulSet", "PodDisruptionBudget", "NetworkPolicy", "Service"} <= set(kinds)
    broken = next(each for each in found if each["kind"] == "StatefulSet")
    broken["spec"]["template"]["spec"]["containers"][0]["livenessProbes"] = {}
    with pytest.raises(kubernetes_validate.ValidationError):
        kubernetes_validate.validate(broken, kubernetes_validate.latest_version(), strict=True)


def test_the_comment_names_all_hosts_that_the_certificate_needs():
    text = (CONTAINER / "kubernetes/etcd.yaml").read_text()
    names = re.search(r"--hosts='(.*?)'", text)[1].split(",")
    # Members connect to each other with the names in their flags. The other side then looks up the name of the caller's address.
    hosts = {*re.findall(r"etcd-\d=https://([^:]+)", text), "etcd-0.etcd-peers.etcd.svc.cluster.local"}
    assert len(hosts) == 4
    for host in hosts:
        assert host in names or "*." + host.split(".", 1)[1] in names, host


def test_the_service_monitor_selects_the_service():
    monitor, = documents("service-monitor.yaml")
    jsonschema.validate(monitor, SERVICE_MONITOR)
    wanted = monitor["spec"]["selector"]["matchLabels"].items()
    chosen = [
        each for each in documents("etcd.yaml")
        if each["kind"] == "Service" and wanted <= each["metadata"].get("labels", {}).items()]
    assert len(chosen) == 1
    assert monitor["spec"]["endpoints"][0]["port"] in [port["name"] for port in chosen[0]["spec"]["ports"]]


def test_selectors_ports_and_mounts_match():
    found = {}
    for each in documents("etcd.yaml"):
        found.setdefault(each["kind"], []).append(each)
    statefulset, = found["StatefulSet"]
    pod = statefulset["spec"]["template"]
    labels = pod["metadata"]["labels"]
    container, = pod["spec"]["containers"]
    ports = {port["name"] for port in container["ports"]}
    for service in found["Service"]:
        assert service["spec"]["selector"].items() <= labels.items()
        assert {port["targetPort"] for port in service["spec"]["ports"]} <= ports
    assert statefulset["spec"]["serviceName"] in [each["metadata"]["name"] for each in found["Service"]]
    assert found["PodDisruptionBudget"][0]["spec"]["selector"]["matchLabels"].items() <= labels.items()
    assert found["NetworkPolicy"][0]["spec"]["podSelector"]["matchLabels"].items() <= labels.items()
    for probe in ["startupProbe", "livenessProbe", "readinessProbe"]:
        assert container[probe]["httpGet"]["port"] in ports
        # Kubernetes ends the pod if any other probe fails, which must not happen because of the other members.
        assert container[probe]["httpGet"]["path"] == ("/readyz" if probe == "readinessProbe" else "/livez")
    volumes = {each["name"] for each in pod["spec"]["volumes"]}
    claims = {each["metadata"]["name"] for each in statefulset["spec"]["volumeClaimTemplates"]}
    assert {mount["name"] for mount in container["volumeMounts"]} == volumes | claims


def test_the_kubeadm_files_are_valid():
    """kubeadm's types are not in Kubernetes' schema, so the expected fields are listed here."""
    initial, cluster = documents("kubeadm.yaml")
    assert initial["apiVersion"] == cluster["apiVersion"] == "kubeadm.k8s.io/v1beta4"
    assert initial["kind"] == "InitConfiguration" and set(initial) == {"apiVersion", "kind", "patches"}
    assert set(initial["patches"]) == {"directory"}
    assert cluster["kind"] == "ClusterConfiguration" and set(cluster) == {"apiVersion", "kind", "etcd"}
    assert set(cluster["etcd"]["local"]) <= {"imageRepository", "imageTag", "dataDir"}
    patch = yaml.safe_load((CONTAINER / "kubernetes/kubeadm-patches/etcd+strategic.yaml").read_text())
    pod = {
        "apiVersion": "v1", "kind": "Pod", "metadata": {"name": "etcd"},
        "spec": {**patch["spec"], "containers": [{"name": "etcd", "image": "x"}]}}
    kubernetes_validate.validate(pod, kubernetes_validate.latest_version(), strict=True)


def test_the_systemd_unit_is_valid(tmp_path):
    unit = (CONTAINER / "etcd.service").read_text()
    # The checker needs an existing program, and reports manual pages that are not installed.
    unit = unit.replace("/usr/bin/etcd", "/bin/true").replace("Documentation=man:etcd(1)\n", "")
    path = tmp_path / "etcd.service"
    path.write_text(unit)
    run = subprocess.run(["systemd-analyze", "verify", str(path)], capture_output=True, text=True)
    assert run.returncode == 0 and not run.stderr, run.stderr
    run = subprocess.run(
        ["systemd-analyze", "security", "--offline=yes", "--threshold=20", str(path)], capture_output=True, text=True)
    assert run.returncode == 0, run.stdout[-500:]


def test_the_sysusers_file_is_valid():
    run = subprocess.run(
        ["systemd-sysusers", "--dry-run", str(CONTAINER / "debian/sysusers.conf")], capture_output=True, text=True)
    assert run.returncode == 0, run.stderr
