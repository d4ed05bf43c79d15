"""The manual's first commands on a real Docker engine. `make test-docker` runs the others, from Tests/Docker."""

import re

from support import ROOT
from support.docker import WAIT_SECONDS, docker, engine  # noqa: F401
from support.docker_manual import block_after, docker_lines, shown


def test_the_first_commands_of_the_manual(docker):  # noqa: F811
    line = shown("-p 2380:2380")
    container = docker.start(line)
    # Only with a default route does a member detect its address.
    assert f"http://{docker.address(container)}:2379" in docker.sh("etcdctl member list")
    assert docker.sh(block_after(line)) == "OK\ngreeting\nhello\n"
    # The client passes Ctrl-C on as this signal.
    docker.sh(f"docker kill --signal INT {container}")
    assert docker.clients[0].wait(WAIT_SECONDS) == 0


def test_a_test_runs_each_docker_line_of_the_manual():
    files = [ROOT / "Tests/Image/test_docker.py", ROOT / "Tests/support/docker.py", *ROOT.glob("Tests/Docker/test_*.py")]
    taken = {shown(part) for file in files for part in re.findall(r'\bshown\("([^"]+)"\)', file.read_text())}
    assert docker_lines() - taken == set(), "add a test to Tests/Docker, which takes the line with `shown`"
