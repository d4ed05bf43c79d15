"""container/compose.yaml with the commands of its first lines, and the settings for etcd in the Compose files of other projects."""

import json

import pytest

from support.docker_manual import shown, shown_block

LISTEN = "http://0.0.0.0:2379"
MILVUS = {
    "command": f"etcd -advertise-client-urls=http://etcd:2379 -listen-client-urls {LISTEN} --data-dir /etcd",
    "environment": {
        "ETCD_AUTO_COMPACTION_MODE": "revision", "ETCD_AUTO_COMPACTION_RETENTION": "1000",
        "ETCD_QUOTA_BACKEND_BYTES": "4294967296", "ETCD_SNAPSHOT_COUNT": "50000"},
    "healthcheck": {"test": ["CMD", "etcdctl", "endpoint", "health"], "interval": "2s"},
    "volumes": ["./milvus:/etcd"],
    # Docker creates the folder for root, so CONTAINER.md asks for this user.
    "user": "0",
}
APISIX_VARIABLES = {"ETCD_ENABLE_V2": "true", "ALLOW_NONE_AUTHENTICATION": "yes", "ETCD_LISTEN_CLIENT_URLS": LISTEN}
APISIX = {
    "environment": APISIX_VARIABLES | {"ETCD_ADVERTISE_CLIENT_URLS": "http://etcd:2379"},
    # APISIX mounts /bitnami/etcd, where Bitnami's image has its data.
    "volumes": ["data:/var/lib/etcd"],
}
APISIX_ON_ARM = {
    "environment": APISIX_VARIABLES | {
        "ETCD_ADVERTISE_CLIENT_URLS": LISTEN, "ETCD_DATA_DIR": "/etcd-data", "ETCD_UNSUPPORTED_ARCH": "arm64"},
    "volumes": ["./apisix:/etcd-data"],
    "user": "root",
}


@pytest.fixture(autouse=True)
def needs_compose(docker):
    if docker.attempt("docker compose version").returncode != 0:
        pytest.skip("needs the plugin of `dev/install-docker.sh compose`")


def etcdctl(port):
    files = "container/certificates/etcd-1"
    return f"etcdctl --endpoints=https://127.0.0.1:{port} --cacert={files}/ca.crt --cert={files}/client.crt --key={files}/client.key"


def start_cluster(docker):
    docker.sh(shown("compose.yaml up"))
    assert docker.sh(shown("compose.yaml exec") + " 2>&1").count("is healthy") == 3


@pytest.mark.parametrize("is_installed", [True, False])
def test_three_members_keep_their_data_from_down_to_up(docker, is_installed):
    docker.sh(("" if is_installed else shown("etcdutl() {") + "\n") + shown_block("cert ca --dir=container/certificates"))
    start_cluster(docker)
    docker.check_put_and_get(etcdctl(2379))
    docker.sh(shown("compose.yaml down"))
    assert docker.existing("container") == docker.before["container"]
    start_cluster(docker)
    for port in (2379, 22379, 32379):
        docker.check_get(etcdctl(port))


@pytest.mark.parametrize("settings", [APISIX, APISIX_ON_ARM, MILVUS], ids=["apisix", "apisix-on-arm", "milvus"])
def test_settings_of_other_projects(docker, settings):
    service = {"image": docker.image, "ports": ["2379:2379"], **settings}
    project = {"name": "other", "services": {"etcd": service}, "volumes": {"data": {}}}
    (docker.folder / "container/other.json").write_text(json.dumps(project))
    compose = "docker compose -f container/other.json"
    docker.start(f"{compose} up -d")
    docker.check_put_and_get()
    docker.sh(f"{compose} down")
    docker.start(f"{compose} up -d")
    docker.sh(f"{compose} up -d --wait")
    docker.check_get()
    # The project's own containers reach the member by the name of its service.
    docker.check_get(f"docker run --rm --network other_default {docker.image} etcdctl --endpoints=etcd:2379")
