"""On Arm, conda-forge has neither Kubernetes nor CoreDNS, and the chart's tests use the cluster and the kubectl of kind."""

import os
import shutil

from support import ROOT, run


def test_arm_gets_rclone_and_the_machines_kubectl(tmp_path):
    (tmp_path / "dev").mkdir()
    script = shutil.copy(ROOT / "dev/install-chart-tools.sh", tmp_path / "dev")
    tools = tmp_path / ".build-image/chart/node/bin"
    micromamba = f'case "$*" in *kubernetes-* | *coredns*) exit 1 ;; *rclone=*) mkdir -p {tools} && touch {tools}/rclone ;; esac'
    for name, body in {"uname": "echo aarch64", "micromamba": micromamba, "kubectl": "echo of the machine"}.items():
        (tmp_path / name).write_text(f"#!/bin/sh\n{body}\n")
        (tmp_path / name).chmod(0o755)
    for _ in range(2):
        done = run(script, "node", PATH=f"{tmp_path}:{os.environ['PATH']}")
        assert (done.returncode, done.stdout) == (0, "")
    assert (tools / "rclone").exists() and run(tools / "kubectl").stdout == "of the machine\n"
