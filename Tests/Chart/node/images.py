"""Writes .build-image/chart/images.tar: the image that we ship, without compression, and those that the tests need beside it."""

import hashlib
import json
import re
import subprocess
from pathlib import Path

from imagetool import packages, programs, recipe, release, rootfs

TOOLS = recipe.WORK / "chart"
TIME = programs.source_date()
archive, manifest = rootfs.Tree(), []


def output(*command):
    return subprocess.run(command, capture_output=True, text=True, check=False).stdout


def blob(data):
    name = hashlib.sha256(data).hexdigest()
    archive.file(name, data)
    return name


def add(tags, layers, **changes):
    names = [blob(layer.tar(TIME)) for layer in layers]
    configuration = release.configuration(TIME)
    configuration["config"] |= changes
    configuration["history"] *= len(names)
    configuration["rootfs"] = {"type": "layers", "diff_ids": [f"sha256:{name}" for name in names]}
    manifest.append({"RepoTags": tags, "Layers": names, "Config": blob(json.dumps(configuration).encode())})


def with_libraries(path):
    tree = rootfs.Tree()
    tree.file(f"usr/bin/{path.name}", path.read_bytes(), mode=0o755)
    for library in re.findall(r"(/\S+) \(0x", output("ldd", path) + output("ldd", "/bin/true")):
        tree.file(library[1:] if "ld-linux" in library else f"usr/lib/{Path(library).name}", Path(library).read_bytes(), mode=0o755)
    return tree


def named(file, pattern):
    return re.search(pattern, (recipe.CONTAINER / file).read_text())[1]


etcd, shell, busybox = rootfs.distroless(packages.fetch()), rootfs.Tree(), TOOLS / "runtime/bin/busybox"
for name in output(busybox, "--list").split():
    shell.symlink(f"usr/bin/{name}", "busybox")
shell.file("usr/bin/busybox", busybox.read_bytes(), mode=0o755)

ours, static = named("helm/values.yaml", r"repository: (\S+)"), named("kubernetes/kubeadm.yaml", r"imageRepository: (\S+)")
add([f"{ours}:{recipe.VERSION}", f"{ours}:next", f"{static}/etcd:{recipe.VERSION}"], [etcd])
add(["localhost/client:1"], [etcd, shell], Entrypoint=[], WorkingDir="/")
add(["localhost/pause:1"], [with_libraries(TOOLS / "runtime/usr/bin/catatonit")], Entrypoint=["catatonit", "-P"], WorkingDir="/")
# Under the chart's default name, so that nothing is pulled.
add([named("helm/values.yaml", r"image: (\S+rclone\S+)")], [with_libraries(TOOLS / "node/bin/rclone")], Entrypoint=[], WorkingDir="/")
archive.file("manifest.json", json.dumps(manifest).encode())
(TOOLS / "images.tar").write_bytes(archive.tar(TIME))
