"""`docker run` on the bridge network, with the lines of CONTAINER.md and with flags that people add."""

import json
import re
import signal

import pytest

from support.docker import until
from support.docker_manual import shown, shown_block


def member(docker):
    found, = json.loads(docker.sh("etcdctl member list -w json"))["members"]
    return found


def replace_with_new_address(docker, container, command):
    address = docker.address(container)
    docker.sh(f"docker stop {container}")
    assert docker.inspect(container)["State"]["ExitCode"] == 0
    docker.sh(f"docker rm {container}")
    # Docker hands out the lowest free address, so another container must take the old one.
    other = docker.sh(f"docker run -d {docker.image} gateway start --endpoints=127.0.0.1:2379").strip()
    assert docker.address(other) == address
    container = docker.start(command)
    assert docker.address(container) != address
    return container


def check_data_survive_a_new_address(docker, command):
    container = docker.start(command)
    docker.check_put_and_get()
    before = member(docker)
    container = replace_with_new_address(docker, container, command)
    docker.check_get()
    assert docker.sh("etcdctl put another value") == "OK\n"
    assert member(docker)["ID"] == before["ID"] and member(docker)["peerURLs"] == before["peerURLs"]
    return container


def test_a_named_volume_keeps_the_data(docker):
    container = check_data_survive_a_new_address(docker, shown("--name etcd -v"))
    assert member(docker)["peerURLs"] == ["http://localhost:2380"]
    assert member(docker)["clientURLs"] == [f"http://{docker.address(container)}:2379"]


def test_a_member_with_a_name_advertises_the_containers_address(docker):
    container = check_data_survive_a_new_address(docker, shown("--name etcd -v") + " --name=first")
    assert member(docker)["name"] == "first"
    assert re.fullmatch(r"http://(?!127\.)[\d.]+:2380", *member(docker)["peerURLs"])
    assert member(docker)["clientURLs"] == [f"http://{docker.address(container)}:2379"]


def test_least_rights(docker):
    container = check_data_survive_a_new_address(docker, shown("--cap-drop"))
    rights = docker.inspect(container)["HostConfig"]
    assert rights["ReadonlyRootfs"] and rights["CapDrop"] == ["ALL"] and rights["SecurityOpt"] == ["no-new-privileges"]


def test_the_configuration_file_keeps_the_data_of_the_defaults(docker):
    first = docker.start(shown("--name etcd -v"))
    docker.check_put_and_get()
    docker.sh(f"docker stop {first}")
    (docker.folder / "etcd.yaml").write_text(shown_block("advertise-client-urls: http://127.0.0.1:2379"))
    docker.start(shown("--config-file=/etc/etcd.yaml"))
    docker.check_get()


def test_data_in_memory(docker):
    docker.start(shown("--tmpfs"))
    docker.check_put_and_get()


def test_the_advice_for_a_tmpfs_of_root_works(docker):
    refused = docker.attempt(f"docker run --rm --tmpfs /var/lib/etcd {docker.image}")
    advice = re.search(r"in a container: (--tmpfs \S+)\)", refused.stderr)
    assert refused.returncode == 1 and advice and "chown" not in refused.stderr, refused.stderr[-1000:]
    docker.start(f"docker run -d -p 2379:2379 {advice[1]} {docker.image}")
    docker.check_put_and_get()


def test_the_first_argument_names_a_program(docker):
    assert docker.sh(shown("etcdctl version")).startswith("etcdctl version: ")


@pytest.mark.parametrize("flags", [
    "--initial-advertise-peer-urls=http://localhost:2380",
    "--name=one --initial-cluster=one=http://localhost:2380",
    "--name=one --initial-cluster=one=http://localhost:2380 --initial-advertise-peer-urls=http://localhost:2380",
    "--name=one --initial-cluster=one=http://127.0.0.1:2380 --initial-advertise-peer-urls=http://127.0.0.1:2380",
    "etcd --listen-client-urls=http://0.0.0.0:2379 --advertise-client-urls=http://localhost:2379 --listen-peer-urls=http://0.0.0.0:2380"
    " --initial-cluster=default=http://localhost:2380 --initial-advertise-peer-urls=http://localhost:2380",
], ids=["advertised", "initial-cluster", "both", "address", "gos-image"])
def test_flags_can_name_localhost_as_the_peer_url(docker, flags):
    check_data_survive_a_new_address(docker, shown("--name etcd -v") + " " + flags)
    assert member(docker)["peerURLs"] == ["http://127.0.0.1:2380" if "127.0.0.1" in flags else "http://localhost:2380"]


@pytest.mark.parametrize("number", [signal.SIGABRT, signal.SIGSEGV, signal.SIGILL], ids=lambda number: number.name)
def test_a_crash_ends_the_container(docker, number):
    """etcd is the container's first process, for which the kernel drops signals that have their default action."""
    container = docker.start(f"docker run -d -p 2379:2379 {docker.image} --name=one")
    docker.sh(f"docker kill --signal {number.name} {container}")
    until(lambda: not docker.inspect(container)["State"]["Running"], lambda: "the container still runs")
    assert docker.inspect(container)["State"]["ExitCode"] == 128 + number
    assert "the program has crashed" in docker.log(container)
