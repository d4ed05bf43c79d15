"""Lints and renders the chart, without a cluster. The other files of tests run it."""

import base64
import functools
import json
import re
import shutil
import subprocess
import tarfile

import pytest
import yaml
from cryptography import x509

from chart_tools import CHART, ROOT, each_released_chart, tool

ALL = (
    "auth.enabled=true,backup.enabled=true,backup.remote=s3:b/e,backup.keySecret=key,restore.id=1,readReplicas=2,"
    "monitoring.enabled=true,monitoring.dashboard=true,tls.source=cert-manager")


def helm(*words):
    return subprocess.run([tool("helm-4", "helm"), *words], capture_output=True, text=True)


def parse(ended):
    assert ended.returncode == 0, ended.stderr
    objects = [each for each in yaml.safe_load_all(ended.stdout) if each]
    found = {(each["kind"], each["metadata"]["name"]): each for each in objects}
    assert len(found) == len(objects)
    return found


@functools.cache
def render(values):
    return parse(helm("template", "etcd", CHART, "--namespace=ns", f"--set={values}"))


def workers(objects):
    """The templates in the hook's arguments, as Kubernetes passes them."""
    (job,) = (name for kind, name in objects if kind == "Job" and name.endswith("-prepare"))
    arguments = dict(each.partition("=")[::2] for each in pod(objects, "Job", job)["spec"]["containers"][0]["args"])
    return {f"etcd-{name}": each for name, each in json.loads(arguments.get("--pod-templates", "{}").replace("$$", "$")).items()}


def pod(objects, kind, name):
    return objects[kind, name].get("spec", objects[kind, name])["template"]


@pytest.mark.parametrize("values", ["members=3", ALL])
def test_lint_passes(values):
    ended = helm("lint", "--strict", CHART, f"--set={values}")
    assert ended.returncode == 0, ended.stdout


def test_the_versions_are_those_of_the_image():
    chart, recipe = yaml.safe_load((CHART / "Chart.yaml").read_text()), (ROOT / "container/imagetool/recipe.py").read_text()
    assert f'\nVERSION = "{chart["appVersion"]}"' in recipe
    assert f'= "{chart["version"]}"' in (ROOT / "Sources/Server/EtcdServerConfiguration/ProjectVersion.swift").read_text()


def test_scaling_changes_the_list_and_no_pod():
    three, five = render(ALL), render(ALL + ",members=5,readReplicas=1")
    for name in ("etcd", "etcd-replica"):
        assert pod(three, "StatefulSet", name) == pod(five, "StatefulSet", name)
    listed = five["ConfigMap", "etcd-members"]["data"]["ETCD_INITIAL_CLUSTER"].split(",")
    assert listed == [f"etcd-{number}=https://etcd-{number}.etcd-peers.ns.svc.cluster.local:2380" for number in range(5)]


def test_clients_and_peers_have_different_authorities():
    objects = render("tls.extraNames={etcd.example.com},tls.extraAddresses={192.0.2.1}")

    def load(name, file="tls.crt"):
        return x509.load_pem_x509_certificate(base64.b64decode(objects["Secret", f"etcd-{name}"]["data"][file]))

    for leaf, authority in [("server", "client-ca"), ("client", "client-ca"), ("peer", "peer-ca")]:
        load(leaf).verify_directly_issued_by(load(authority))
        assert load(leaf, "ca.crt") == load(authority)
    assert load("client-ca").public_key() != load("peer-ca").public_key()
    names = {str(each.value) for each in load("server").extensions.get_extension_for_class(x509.SubjectAlternativeName).value}
    assert {"etcd.ns.svc", "etcd-replicas.ns.svc", "*.etcd-peers.ns.svc.cluster.local", "etcd.example.com", "192.0.2.1"} <= names


def test_cert_manager_writes_the_secrets_that_the_pods_mount():
    objects = render(ALL)
    certificates = {each["spec"]["secretName"]: each["spec"] for (kind, _), each in objects.items() if kind == "Certificate"}
    assert [name for kind, name in objects if kind == "Secret"] == ["etcd-root"]
    authorities = {
        name: objects["Issuer", spec["issuerRef"]["name"]]["spec"]["ca"]["secretName"] for name, spec in certificates.items()
        if "isCA" not in spec}
    assert authorities == {"etcd-server": "etcd-client-ca", "etcd-client": "etcd-client-ca", "etcd-peer": "etcd-peer-ca"}
    assert all(certificates[name]["isCA"] for name in authorities.values())
    mounted = {each["secret"]["secretName"] for each in pod(objects, "StatefulSet", "etcd")["spec"]["volumes"]}
    assert mounted == {"etcd-server", "etcd-peer", "etcd-root", "key"}
    own = render(ALL + ",tls.certManager.peerIssuer.kind=ClusterIssuer,tls.certManager.peerIssuer.name=mine")
    assert own["Certificate", "etcd-peer"]["spec"]["issuerRef"] == {"kind": "ClusterIssuer", "name": "mine"}
    assert ("Certificate", "etcd-peer-ca") not in own


def test_monitoring_has_the_projects_alerts_and_dashboard_also_in_a_package(tmp_path):
    # Flux leaves links out.
    assert [path for path in CHART.rglob("*") if path.is_symlink()] == []
    assert helm("package", CHART, f"--destination={tmp_path}").returncode == 0
    objects = parse(helm("template", "etcd", *tmp_path.glob("*.tgz"), "--namespace=ns", f"--set={ALL}"))
    monitor = objects["ServiceMonitor", "etcd"]["spec"]
    job = monitor["endpoints"][0]["relabelings"][0]["replacement"]
    alerts = (ROOT / "container/monitoring/alerts.yaml").read_text()
    assert objects["PrometheusRule", "etcd"]["spec"] == yaml.safe_load(alerts.replace('job="etcd"', f'job="{job}"'))
    assert objects["ConfigMap", "etcd-dashboard"]["data"]["etcd.json"] == (ROOT / "container/monitoring/grafana.json").read_text()
    chosen, = [
        each for (kind, _), each in objects.items()
        if kind == "Service" and monitor["selector"]["matchLabels"].items() <= each["metadata"]["labels"].items()]
    assert monitor["endpoints"][0]["port"] in [port["name"] for port in chosen["spec"]["ports"]]


def test_only_members_reach_the_peer_port_and_hooks_reach_the_others():
    objects = render(ALL + ",networkPolicy.clients[0].ipBlock.cidr=192.0.2.0/24,networkPolicy.monitors[0].ipBlock.cidr=192.0.2.0/24")

    def ports(labels):
        rules = objects["NetworkPolicy", "etcd"]["spec"]["ingress"]
        selectors = [(each["podSelector"]["matchLabels"], rule) for rule in rules for each in rule["from"] if "podSelector" in each]
        return {port["port"] for selector, rule in selectors if selector.items() <= labels.items() for port in rule["ports"]}

    assert ports(pod(objects, "StatefulSet", "etcd-replica")["metadata"]["labels"]) == {"peer", "client", "metrics"}
    assert ports(pod(objects, "Job", "etcd-prepare")["metadata"]["labels"]) == {"client", "metrics"}


def test_texts_and_large_numbers_reach_the_programs_unchanged(tmp_path):
    values = {
        "tls": {"source": "secrets"}, "backup": {"enabled": True, "remote": "s3:a b/$(POD_NAME) 5%: #"},
        "restore": {"id": 20261228, "revision": 1000000007}}
    (tmp_path / "values.json").write_text(json.dumps(values))
    objects = parse(helm("template", "etcd", CHART, "--values", tmp_path / "values.json"))
    assert pod(objects, "StatefulSet", "etcd")["spec"]["containers"][0]["args"][-1].endswith(" %f 's3:a b/$$(POD_NAME) 5%%: #'")
    assert "--restore=20261228" in pod(objects, "Job", "etcd-prepare")["spec"]["containers"][0]["args"]
    assert "--revision=1000000007" in workers(objects)["etcd-restore"]["spec"]["containers"][0]["args"]


def pods(objects):
    return {name: pod(objects, kind, name) for kind, name in objects if kind in ("StatefulSet", "Job", "Deployment")} | workers(objects)


def packaged(chart, name):
    with tarfile.open(chart) as archive:
        return archive.extractfile(f"etcd/{name}").read()


def command_words(template):
    container = template["spec"]["containers"][0]
    return {*container["command"], *container.get("args", [])}


def value_names(schema, prefix=""):
    for name, inner in schema.get("properties", {}).items():
        yield prefix + name
        yield from value_names(inner, f"{prefix}{name}.")


@each_released_chart
def test_every_value_of_a_released_chart_is_still_known(released):
    old = json.loads(packaged(released, "values.schema.json"))
    new = json.loads((CHART / "values.schema.json").read_text())
    assert set(value_names(old)) <= set(value_names(new))


@each_released_chart
@pytest.mark.parametrize("values", [
    ALL,
    "recovery.id=1,recovery.survivor=1,members=5,persistence.size=3Gi,persistence.storageClass=fast",
    "restore.id=1,restore.claim=c,restore.snapshot=a.db,fullnameOverride=other,clusterDomain=example.test",
    "restore.id=1,restore.claim=c,restore.folder=f,restore.history=1a,restore.revision=5",
], ids=["all", "recovery", "snapshot", "history"])
def test_the_values_of_a_released_chart_give_its_volumes_and_its_restore(released, values):
    values = f"tls.source=secrets,{values}"
    old = parse(helm("template", "etcd", released, "--namespace=ns", f"--set={values}"))
    new = render(values)
    for kind, name in old:
        if kind == "StatefulSet":
            # Kubernetes refuses an upgrade that changes one of these.
            for field in ("selector", "serviceName", "podManagementPolicy", "volumeClaimTemplates"):
                assert new[kind, name]["spec"][field] == old[kind, name]["spec"][field]
    # The arguments say what is restored, and name the record that keeps a volume from a second restore.
    # The first leader raises the revision, so the chart's own bump is gone.
    bump = {"--bump-revision=1000000000", "--mark-compacted"}
    assert workers(old) and all(command_words(worker) - bump <= command_words(workers(new)[name]) for name, worker in workers(old).items())


@each_released_chart
def test_the_defaults_of_a_released_chart_give_the_same_pods(tmp_path, released):
    """`helm upgrade --reuse-values` takes them in place of the new ones."""
    chart = shutil.copytree(CHART, tmp_path / "etcd")
    (chart / "values.yaml").write_bytes(packaged(released, "values.yaml"))
    objects = parse(helm("template", "etcd", chart, "--namespace=ns", f"--set={ALL}"))
    assert pods(objects) == pods(render(ALL)) and objects["StatefulSet", "etcd"] == render(ALL)["StatefulSet", "etcd"]


def test_every_pod_has_labels_the_node_affinity_and_a_limit():
    zone = "affinity.nodeAffinity.preferredDuringSchedulingIgnoredDuringExecution[0].weight=1"
    objects = render(
        "auth.enabled=true,backup.enabled=true,backup.url=s3://b/e,restore.id=1,readReplicas=1,tls.source=secrets,serviceAccount.name=mine,"
        f"commonLabels.team=a,hooks.podLabels.hook=b,affinity.podAntiAffinity.x=y,{zone}")
    assert all(each["metadata"]["labels"]["team"] == "a" for each in objects.values()) and len(pods(objects)) == 9
    for name, each in pods(objects).items():
        is_hook, labels, spec = name not in ("etcd", "etcd-replica"), each["metadata"]["labels"], each["spec"]
        assert labels["team"] == "a" and ("hook" in labels) == is_hook
        assert "nodeAffinity" in spec["affinity"] and ("podAntiAffinity" in spec["affinity"]) != is_hook
        assert "initContainers" not in spec and spec["containers"][0]["resources"]["limits"]["memory"]
        account = "etcd-hook" if ("Job", name) in objects else name if ("Deployment", name) in objects else "mine"
        assert spec["serviceAccountName"] == account


def test_the_record_of_a_cluster_reaches_the_members_and_no_upgrade_undoes_it():
    objects = render(ALL)
    recorder = objects["Deployment", "etcd-recorder"]
    assert "replicas" not in recorder["spec"] and "annotations" not in recorder["metadata"]
    assert recorder["spec"]["selector"]["matchLabels"].items() <= recorder["spec"]["template"]["metadata"]["labels"].items()
    assert ("ConfigMap", "etcd-record") not in objects
    assert {"configMapRef": {"name": "etcd-record", "optional": True}} in pods(objects)["etcd"]["spec"]["containers"][0]["envFrom"]
    assert all(rule["resourceNames"] for rule in objects["Role", "etcd-recorder"]["rules"])


def test_a_null_removes_a_default_also_when_it_is_reused(tmp_path):
    chart = shutil.copytree(CHART, tmp_path / "etcd")
    values = yaml.safe_load((chart / "values.yaml").read_text())
    values["resources"] = {"limits": None, "requests": {"memory": None, "cpu": 1}}
    values["hooks"]["resources"] = {"requests": {"memory": "1Gi"}}
    values["podSecurityContext"] |= dict.fromkeys(["runAsUser", "runAsGroup", "fsGroup"])
    (chart / "values.yaml").write_text(json.dumps(values))
    found = pods(parse(helm("template", "etcd", chart, "--set=tls.source=secrets")))
    assert found["etcd"]["spec"]["containers"][0]["resources"] == {"requests": {"cpu": 1}}
    assert found["etcd-prepare"]["spec"]["containers"][0]["resources"] == {"requests": {"memory": "1Gi"}}
    assert all("runAsUser" not in each["spec"]["securityContext"] for each in found.values())


@pytest.mark.parametrize("version, delay, sleeps", [("1.29.3", 35, False), ("1.33.4-eks-1", 35, True), ("1.34.0-gke.1", None, True)])
def test_a_rolling_restart_pauses_in_each_version_of_kubernetes(version, delay, sleeps):
    objects = parse(helm("template", "etcd", CHART, "--set=tls.source=secrets", f"--kube-version={version}"))
    container = pod(objects, "StatefulSet", "etcd")["spec"]["containers"][0]
    assert objects["StatefulSet", "etcd"]["spec"]["minReadySeconds"] == 35
    assert (container["readinessProbe"].get("initialDelaySeconds"), "lifecycle" in container) == (delay, sleeps)


def test_helm_deletes_only_jobs_when_it_stops_waiting():
    assert {kind for (kind, _), each in render(ALL).items() if "hook-succeeded" in json.dumps(each["metadata"])} == {"Job"}


def test_only_an_unforced_upgrade_compares_the_pods():
    def compared(values):
        variables = {name: each["spec"]["containers"][0].get("env", []) for name, each in pods(render(values)).items()}
        return {name: each["value"] for name in variables for each in variables[name] if each["name"] == "HOOK_TEMPLATE"}

    members = pods(render(ALL))["etcd"]
    assert compared(ALL) == {"etcd-prepare": members["metadata"]["annotations"]["swift-etcd/template"]}
    assert compared(ALL + ",podAnnotations.a=b") != compared(ALL) == compared(ALL + ",recoverWithout=1a")
    assert compared(ALL + ",allowQuorumLoss=true") == {} and pods(render(ALL + ",allowQuorumLoss=true"))["etcd"] == members


def test_a_hook_leaves_the_users_own_account_alone():
    objects = render(ALL + ",serviceAccount.name=etcd-restore")
    assert {"name": "HOOK_ACCOUNTS", "value": "etcd-hook"} in pods(objects)["etcd-prepare"]["spec"]["containers"][0]["env"]
    assert all("etcd-restore" not in rule.get("resourceNames", []) for rule in objects["Role", "etcd-hook"]["rules"])


def test_a_restore_takes_the_proxy_of_the_members():
    objects = render("tls.source=secrets,restore.id=1,restore.url=s3://b/e,extraArgs={--backup-proxy=http://proxy:3128,--log-level=warn}")
    words = command_words(workers(objects)["etcd-restore"])
    assert "--backup-proxy=http://proxy:3128" in words and "--log-level=warn" not in words


def test_a_rollback_has_nothing_to_restore_with():
    objects = render(ALL)
    hooks = [key for key, each in objects.items() if "pre-rollback" in each["metadata"].get("annotations", {}).get("helm.sh/hook", "")]
    assert [key for key in hooks if key[0] == "Job"] == [("Job", "etcd-rollback")]
    assert "--pod-templates" not in json.dumps(objects["Job", "etcd-rollback"])
    assert "--rollback" in pods(objects)["etcd-rollback"]["spec"]["containers"][0]["args"]


@pytest.mark.parametrize("values, flags", [
    ("restore.id=1", ["--from=s3://b/e"]),
    ("restore.url=s3://b/e/,restore.history=1a", ["--from=s3://b/e", "--abandon=none"]),
    ("restore.revision=5,restore.abandon=1a", ["--from=s3://b/e", "--abandon=1a"]),
    ("restore.url=s3://b,restore.folder=f", ["--from=s3://b/f", "--own-backup=s3://b/e", "--abandon=none"]),
    ("restore.claim=c,restore.snapshot=a.db", ["--own-backup=s3://b/e", "--abandon=none"]),
])
def test_a_restore_that_may_go_back_looks_for_newer_histories(values, flags):
    objects = render(f"tls.source=secrets,backup.enabled=true,backup.url=s3://b/e,backup.secret=aws,restore.id=1,{values}")
    container = pods(objects)["etcd-restore"]["spec"]["containers"][0]
    assert [each for each in container["args"] if each.startswith(("--from", "--own-backup", "--abandon"))] == flags
    assert container["envFrom"] == [{"secretRef": {"name": "aws"}}]


@pytest.mark.parametrize("values", ["restore.id=1,restore.claim=c,restore.snapshot=a.db", "recovery.id=1,recovery.survivor=0"])
def test_a_restore_leaves_the_revision_to_the_first_leader(values):
    container = pods(render(f"tls.source=secrets,{values}"))["etcd-restore"]["spec"]["containers"][0]
    assert "--name=$(MEMBER)" in container["args"] and "bump" not in str(container).lower()


@pytest.mark.parametrize("accepts", [False, True])
def test_a_restore_takes_a_corrupt_snapshot_only_on_request(accepts):
    objects = render(f"tls.source=secrets,restore.id=1,restore.claim=c,restore.acceptCorrupt={str(accepts).lower()}")
    assert ("--accept-corrupt" in pods(objects)["etcd-restore"]["spec"]["containers"][0]["args"]) == accepts


@pytest.mark.parametrize("values, named", [
    ("backup.url=s3://b/e", "backup.url requires backup.enabled"),
    ("backup.enabled=true,backup.url=s3:b/e", "url"),
    ("backup.enabled=true,backup.url=s3://key:secret@b/e", "url"),
    ("backup.enabled=true,backup.url=s3://b/e,backup.remote=s3:b/e", "backup.url and backup.remote exclude"),
    ("backup.enabled=true,backup.remote=s3:b/e,backup.secret=a", "backup.secret has no effect"),
    ("restore.id=1,restore.url=s3://b/e,restore.claim=c", "exclude each other"),
    ("restore.id=1,restore.url=s3://b/e,restore.snapshot=a.db", "restore.snapshot requires"),
    ("restore.id=1,restore.claim=c,restore.abandon=1a", "restore.abandon has no effect"),
    ("restore.id=1,restore.claim=c,recovery.id=1,recovery.survivor=0", "clear the older one"),
    ("tls.users={shop}", "tls.users have no effect"),
    ("commonLabels.app\\.kubernetes\\.io/name=a", "commonLabels must not have"),
    ("serviceAccount.name=a,serviceAccount.annotations.a=b", "annotate your own account"),
    ("replicaCount=3", "replicaCount"),
    ("members=0", "members"),
    ("members=three", "members"),
    ("tls.enable=true", "enable"),
    ("image.repository=host:5000/etcd:3.7.1", "repository"),
    ("persistence.size=8GB", "size"),
    ("backup.every=1d", "every"),
    ("backup.enabled=true,backup.remote=s3://bucket/etcd", "remote"),
    ("backup.enabled=true,backup.remote=bucket/etcd", "remote"),
    ("backup.remote=s3:b", "backup.remote requires backup.enabled"),
    ("fullnameOverride=3etcd", "set fullnameOverride"),
    ("readReplicas=11", "readReplicas=11 must be below maxLearners=11"),
    ("extraArgs={--max-learners=3}", "extraArgs must not have --max-learners"),
    ("extraEnv[0].name=ETCD_INITIAL_CLUSTER", "extraEnv must not have ETCD_INITIAL_CLUSTER"),
    ("auth.rootPassword=x", "require auth.enabled"),
    ("tls.certManager.peerIssuer.name=a", "require tls.source=cert-manager"),
    ("tls.source=cert-manager,tls.certManager.peerIssuer.name=a,tls.certManager.clientIssuer.name=a", "peerIssuer must differ"),
    ("restore.id=1", "restore.id requires backup.remote"),
    ("restore.id=1,restore.claim=c,restore.at=yesterday", "restore.at=\"yesterday\" must be a time"),
    ("restore.id=1,restore.claim=c,restore.at=2026-12-17T14:05:00", "must be a time with a zone"),
    ("networkPolicy.enabled=false,networkPolicy.clients[0].podSelector.matchLabels.a=b", "networkPolicy.clients"),
    ("backup.enabled=true,backup.rclone.secret=b", "no effect without backup.remote"),
    ("extraEnv[0].name=A,extraEnv[0].value=1", "A in extraEnv must be text"),
    ("restore.revision=5", "require restore.id"),
    ("restore.id=1,restore.claim=c,restore.snapshot=a.db,restore.revision=5", "restore.snapshot has only one state"),
    ("recovery.id=1", "recovery.id requires recovery.survivor"),
    ("recovery.survivor=0", "recovery.survivor requires recovery.id"),
    ("recovery.id=1,recovery.survivor=3", "recovery.survivor=3 must be below members=3"),
])
def test_a_wrong_value_is_named(values, named):
    # Without keys to generate, a run is quick.
    ended = helm("template", "etcd", CHART, "--set=tls.source=secrets", f"--set={values}")
    assert ended.returncode != 0 and named in ended.stderr.partition("Error:")[2], ended.stderr


@pytest.mark.parametrize("page", ["Helm.md", "Bitnami.md", "Recovery.md"])
def test_the_values_in_the_pages_exist(page):
    text = (ROOT / "Documentation/Operations" / page).read_text()
    lines = [line for line in text.replace("\\\n", "").splitlines() if re.match(r" *helm (install|upgrade) ", line)]
    settings = {each for line in lines for values in re.findall(r"--set(?:-string)? '?(\S+)", line) for each in values.split(",")}
    assert len(settings) > 3
    for setting in settings:
        known = yaml.safe_load((CHART / "values.yaml").read_text())
        for key in setting.partition("=")[0].split("."):
            assert key in known, setting
            known = known[key]
