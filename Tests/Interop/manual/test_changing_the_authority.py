"""Runs the manual's commands that change the certificate authorities. Each machine is a folder and a loopback address.

Functions of the shell stand in for ssh, and for chown, which needs root.
"""

import contextlib
import os
import re
import ssl
import subprocess
import urllib.request
from pathlib import Path

import pytest

import harness

PAGE = Path(__file__).parents[3] / "Documentation/Operations/Security.md"
PROGRAMS = {"etcdctl": os.environ.get("CTL_UNDER_TEST"), "etcdutl": os.environ.get("UTL_UNDER_TEST")}
BLOCK = re.compile(r"^<!-- tested on your machine -->\n```\n(.*?)^```$", re.M | re.S)
# The files that the page on production leaves.
FIRST_CERTIFICATES = """
etcdutl cert ca
etcdutl cert client root
etcdutl cert client app
for n in 1 2 3; do
  etcdutl cert member m$n --hosts=127.0.0.1$n
  cp -r certificates/m$n 127.0.0.1$n
done
cp -r certificates first
"""
# After each change of a machine, clients must be able to write there. Peers keep their connections, so their files are checked instead.
STAND_INS = """
chown() { ls "${@:2}"; }
ssh() {
  local host=${1#root@} user other
  (eval "${2//\\/etc\\/etcd/$host}")
  for user in certificates/{root,app}; do
    ETCDCTL_ENDPOINTS=https://$host:$port ETCDCTL_CACERT=$user/ca.crt ETCDCTL_CERT=$user/client.crt ETCDCTL_KEY=$user/client.key \\
      etcdctl put key value
  done
  for other in 127.0.0.1{1,2,3}; do
    etcdutl cert check $host/peer.crt --as=peer --key=$host/peer.key --cacert=$other/peer-ca.crt --hosts=$host
    etcdutl cert check $other/peer.crt --as=peer --cacert=$host/peer-ca.crt
  done
}
"""
HOSTS = {f"m{n}": f"127.0.0.1{n}" for n in (1, 2, 3)}


def fetch(url: str, trusted: Path, certificate: Path) -> tuple[int, dict]:
    context = ssl.create_default_context(cafile=trusted)
    context.load_cert_chain(certificate, certificate.with_suffix(".key"))
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=context))
    with opener.open(url, timeout=30) as response:
        return response.status, harness.decode(response.read())


class Machine(harness.Member):
    def __init__(self, folder: Path, name: str, ports: tuple[int, int]):
        super().__init__(folder / name, name=name, ports=ports)
        self.files = folder / HOSTS[name]
        self.client_url, self.peer_url = (f"https://{HOSTS[name]}:{port}" for port in ports)

    def arguments(self):
        cluster = ",".join(f"{name}=https://{host}:{self.peer}" for name, host in HOSTS.items())
        return [
            self.program, f"--name={self.name}", f"--data-dir={self.directory}", f"--initial-cluster={cluster}",
            f"--listen-client-urls={self.client_url}", f"--advertise-client-urls={self.client_url}",
            f"--listen-peer-urls={self.peer_url}", f"--initial-advertise-peer-urls={self.peer_url}",
            "--client-cert-auth", f"--trusted-ca-file={self.files}/ca.crt",
            f"--cert-file={self.files}/server.crt", f"--key-file={self.files}/server.key",
            "--peer-client-cert-auth", f"--peer-trusted-ca-file={self.files}/peer-ca.crt",
            f"--peer-cert-file={self.files}/peer.crt", f"--peer-key-file={self.files}/peer.key"]

    def get(self, path):
        return fetch(self.client_url + path, self.files / "ca.crt", self.files / "server.crt")


def run(commands: str, folder: Path, port: int) -> None:
    root = folder / "certificates/root"
    settings = {
        **harness.clean_environment(), "PATH": f"{folder / 'bin'}:{os.environ['PATH']}", "port": str(port),
        "ETCDCTL_ENDPOINTS": ",".join(f"https://{host}:{port}" for host in HOSTS.values()),
        "ETCDCTL_CACERT": f"{root}/ca.crt", "ETCDCTL_CERT": f"{root}/client.crt", "ETCDCTL_KEY": f"{root}/client.key"}
    shell = subprocess.run(
        ["bash", "-euxo", "pipefail", "-c", commands], cwd=folder, env=settings, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT, text=True, timeout=180, check=False)
    assert shell.returncode == 0, shell.stdout


@pytest.mark.skipif(not all(PROGRAMS.values()), reason="CTL_UNDER_TEST and UTL_UNDER_TEST name no programs to test")
def test_a_running_cluster_changes_its_authorities(tmp_path):
    section = PAGE.read_text().split("### Changing the authority\n")[1].split("\n## ")[0].replace("10.0.0.1", "127.0.0.1")
    blocks = BLOCK.findall(section)
    assert len(blocks) == section.count("```\n") // 2, "a block of commands without a mark"
    (tmp_path / "bin").mkdir()
    for name, program in PROGRAMS.items():
        (tmp_path / "bin" / name).symlink_to(Path(program).absolute())
    ports = (harness.free_port(), harness.free_port())
    run(FIRST_CERTIFICATES, tmp_path, ports[0])
    members = [Machine(tmp_path, name, ports) for name in HOSTS]
    with contextlib.ExitStack() as stack:
        for member in members:
            stack.callback(member.start(wait=False).kill)
        for member in members:
            member.wait_ready()

        run(STAND_INS + "".join(blocks), tmp_path, ports[0])

        old, new = tmp_path / "first", tmp_path / "certificates"
        for member in members:
            callers = [(member.client_url, "app/ca.crt", "app/client.crt"), (member.peer_url, "m1/peer-ca.crt", "m1/peer.crt")]
            for url, trusted, own in callers:
                assert fetch(f"{url}/version", new / trusted, new / own)[0] == 200
                with pytest.raises(OSError):
                    fetch(f"{url}/version", new / trusted, old / own)
        # Only a restart makes the other members dial with their new files.
        members[0].stop()
        members[0].start()
