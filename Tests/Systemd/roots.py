"""Installs Debian 12 and 13 into folders that later runs use again."""

import os
import shutil
import subprocess
import sys
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[2] / "container"))

from imagetool import archive, recipe

RELEASES = {12: "bookworm", 13: "trixie"}
PACKAGES = "systemd,systemd-sysv,systemd-container,dbus,adduser,ca-certificates,openssh-server"
# The machines have no way out, so apt finds Debian's etcd packages in a folder.
LOCAL_ARCHIVE = """
mkdir "$1/srv/debian"
cd "$1/srv/debian"
APT_CONFIG=$MMDEBSTRAP_APT_CONFIG apt-get -qq -o APT::Sandbox::User=root download etcd-server etcd-client
for file in *.deb; do
    dpkg-deb --field "$file"
    printf 'Filename: ./%s\\nSize: %s\\nSHA256: %.64s\\n\\n' "$file" "$(stat -c %s "$file")" "$(sha256sum "$file")"
done > Packages
"""


def root(number):
    folder = recipe.WORK / "systemd" / RELEASES[number]
    stamp = folder.with_suffix(".stamp")
    if stamp.exists() and stamp.read_text() == PACKAGES + LOCAL_ARCHIVE:
        return folder
    stamp.unlink(missing_ok=True)
    shutil.rmtree(folder, ignore_errors=True)
    folder.parent.mkdir(parents=True, exist_ok=True)
    # In a mount namespace, an interrupted installation leaves no /dev mounted in the folder, which the next run deletes.
    subprocess.run(
        ["unshare", "--mount", "mmdebstrap", "--quiet", "--variant=apt", f"--include={PACKAGES}",
         '--customize-hook=sh -ec "$LOCAL_ARCHIVE" sh "$1"', RELEASES[number], folder, "-"],
        input=archive.sources(RELEASES[number]), text=True, check=True, env=os.environ | {"LOCAL_ARCHIVE": LOCAL_ARCHIVE})
    (folder / "etc/apt/sources.list").write_text("deb [trusted=yes] file:/srv/debian ./\n")
    stamp.write_text(PACKAGES + LOCAL_ARCHIVE)
    return folder
