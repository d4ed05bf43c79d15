"""What `make tools` says on machines without apt."""

import shutil

import pytest

from support import ROOT, run


@pytest.mark.parametrize("system, missing, status, text", [
    ("Linux", "nothing", 0, ""),
    ("Linux", "yaml-0.1", 1, "apt-get install libyaml-dev\n    dnf install libyaml-devel\n"),
    ("Darwin", "nothing", 1, "swift build --target EtcdClient"),
])
def test_pkg_config_decides(tmp_path, system, missing, status, text):
    (tmp_path / "dirname").symlink_to(shutil.which("dirname"))
    for name, body in {"uname": f"echo {system}", "pkg-config": f'[ "$2" != {missing} ]'}.items():
        (tmp_path / name).write_text(f"#!/bin/sh\n{body}\n")
        (tmp_path / name).chmod(0o755)
    done = run(ROOT / "dev/install-tools.sh", "build", PATH=str(tmp_path))
    assert done.returncode == status and text in done.stdout, done.stdout
