"""A Docker engine for tests, and a shell beside it in which the manual's commands run as they are written.

The engine is the private one of Tests/Docker/engine/run.sh. The tests use the names and ports of the manual, which a developer may use
for real data, so only GitHub's workflow lets them use the machine's engine. It sets MACHINES_DOCKER_FOLDER to a folder that has the same
path for the tests and for that engine.
"""

import contextlib
import json
import os
import shlex
import shutil
import subprocess
import tempfile
import time
from pathlib import Path

import pytest

from support import ROOT
from support.docker_manual import shown

CANNOT_RUN = 77
COMMAND_SECONDS = 180
WAIT_SECONDS = 90
LISTINGS = {"container": "ls --all --quiet --no-trunc", "volume": "ls --quiet", "network": "ls --quiet"}


def until(condition, describe):
    end = time.monotonic() + WAIT_SECONDS
    while not (result := condition()):
        assert time.monotonic() < end, describe()
        time.sleep(0.2)
    return result


class Docker:
    def __init__(self, enter, folder):
        """`enter` are the words that run a program beside the engine. `folder` stands for the root of a checkout."""
        self.enter, self.folder, self.clients = enter, folder, []
        release = Path(os.environ.get("IMAGE_RELEASE", ROOT / ".build-image/release")).resolve()
        assert release.is_dir(), f"no image in {release}: run `make image` first"
        (folder / ".build-image").mkdir()
        (folder / ".build-image/release").symlink_to(release)
        (folder / "bin").mkdir()
        # The tests run as root, and Debian has no sudo by default.
        self.add_program("sudo", 'exec "$@"')
        self.image = self.sh(shown("docker load")).split()[-1]
        self.before = {kind: self.existing(kind) for kind in LISTINGS}

    def add_program(self, name, body):
        (self.folder / "bin" / name).write_text(f"#!/bin/sh\n{body}\n")
        (self.folder / "bin" / name).chmod(0o755)

    def take_programs_from_image(self, *names):
        container = self.sh(f"docker create {self.image}").strip()
        for name in names:
            self.sh(f"docker cp --follow-link {container}:/usr/local/bin/{name} bin/{name}")
        self.sh(f"docker rm {container}")

    def spawn(self, command, **streams):
        script = f"PATH={shlex.quote(str(self.folder / 'bin'))}:$PATH\n{command}"
        words = [*self.enter, "bash", "-euo", "pipefail", "-c", script]
        return subprocess.Popen(words, cwd=self.folder, stdin=subprocess.DEVNULL, text=True, **streams)

    def attempt(self, command):
        process = self.spawn(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE)
        output, errors = process.communicate(timeout=COMMAND_SECONDS)
        return subprocess.CompletedProcess(command, process.returncode, output, errors)

    def sh(self, command):
        done = self.attempt(command)
        assert done.returncode == 0, f"`{command}` exits {done.returncode}:\n{done.stdout}{done.stderr}"
        return done.stdout

    def existing(self, kind):
        return set(self.sh(f"docker {kind} {LISTINGS[kind]}").split())

    def inspect(self, container):
        return json.loads(self.sh(f"docker container inspect {container}"))[0]

    def address(self, container):
        network, = self.inspect(container)["NetworkSettings"]["Networks"].values()
        return network["IPAddress"]

    def log(self, container):
        return self.attempt(f"docker logs {container} 2>&1").stdout

    def start(self, command, etcdctl="etcdctl"):
        """Runs a command that starts one member, in the foreground or not. Returns the container when `etcdctl` finds it healthy."""
        earlier, output = self.existing("container"), self.folder / f"client-{len(self.clients)}.log"
        with output.open("w") as file:
            client = self.spawn(command, stdout=file, stderr=file)
        self.clients.append(client)

        def describe():
            return f"`{command}` starts no member:\n{output.read_text()[-2000:]}"

        def created():
            assert not client.poll(), describe()
            return self.existing("container") - earlier

        container, = until(created, describe)

        def is_healthy():
            state = self.attempt(f"docker container inspect --format '{{{{.State.Status}}}}' {container}").stdout.strip()
            if client.poll() or state not in ("created", "running"):
                client.wait(WAIT_SECONDS)
                pytest.fail(describe() + self.log(container)[-2000:])
            return self.attempt(f"{etcdctl} --command-timeout=1s endpoint health").returncode == 0

        until(is_healthy, lambda: describe() + self.log(container)[-2000:])
        return container

    def check_put_and_get(self, etcdctl="etcdctl"):
        assert self.sh(f"{etcdctl} put kept value") == "OK\n"
        self.check_get(etcdctl)

    def check_get(self, etcdctl="etcdctl"):
        assert self.sh(f"{etcdctl} get kept") == "kept\nvalue\n"

    def clean(self):
        """Removes only what the tests have made. On GitHub, the tests themselves run in a container of this engine."""
        for container in self.existing("container") - self.before["container"]:
            # With --rm, the engine may be removing it already.
            self.attempt(f"docker rm --force {container}")
        for client in self.clients:
            client.wait(WAIT_SECONDS)
        self.clients.clear()
        until(lambda: self.existing("container") <= self.before["container"], lambda: "a container cannot be removed")
        for kind in ("volume", "network"):
            for name in self.existing(kind) - self.before[kind]:
                self.sh(f"docker {kind} rm {name}")


@contextlib.contextmanager
def private_engine():
    # `cat` ends with its input, so the engine cannot outlive the tests.
    command = [ROOT / "Tests/Docker/engine/run.sh", "sh", "-c", 'echo "$SANDBOX"; cat']
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as launcher:
        sandbox = launcher.stdout.readline().strip()
        if not sandbox and launcher.wait() == CANNOT_RUN:
            pytest.skip("a private Docker engine needs root, cgroup v1 and Debian's packages")
        assert sandbox, "the engine has not started"
        folder = Path(sandbox) / "checkout"
        folder.mkdir()
        docker = Docker([f"{sandbox}/enter"], folder)
        docker.take_programs_from_image("etcdctl", "etcdutl")
        yield docker


@contextlib.contextmanager
def machines_engine(shared):
    with tempfile.TemporaryDirectory(dir=shared) as folder:
        docker = Docker([], Path(folder))
        docker.take_programs_from_image("etcdutl")
        # Published ports belong to the runner's network, and the tests run in a container with a network of its own.
        mount = shlex.quote(f"{folder}:{folder}")
        docker.add_program("etcdctl", f'exec docker run --rm --network host --user 0 -v {mount} -w "$PWD" {docker.image} etcdctl "$@"')
        yield docker


@pytest.fixture(scope="module")
def engine():
    shared = os.environ.get("MACHINES_DOCKER_FOLDER")
    with machines_engine(shared) if shared else private_engine() as docker:
        yield docker


@pytest.fixture
def docker(engine):
    """An engine with the image, and without containers or volumes of other tests."""
    shutil.rmtree(engine.folder / "container", ignore_errors=True)
    (engine.folder / "container").mkdir()
    # Not the whole folder, where a developer may have certificates.
    shutil.copy(ROOT / "container/compose.yaml", engine.folder / "container")
    yield engine
    engine.clean()
