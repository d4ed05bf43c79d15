"""Copies the images of a release to a registry, with their signatures and attestations."""

import subprocess

from . import release, scan
from .layout import REFERENCE


def push(repository: str, tags: list[str]) -> None:
    """Pushes each image under `tags`, or under the usual ones. cosign finds signatures by tags, which a copy of the image omits."""
    layouts = release.images()
    scan.check(layouts)
    for target in layouts:
        variant = "dev" if target.path.name.endswith("-dev") else "distroless"
        names = [entry["annotations"][REFERENCE] for entry in target.index()]
        # Signatures go first, so that no tag ever names an image without them.
        copies = [(name, name) for name in names if name.endswith((".sig", ".att"))]
        copies += [(target.image()["annotations"][REFERENCE], tag) for tag in release.tags(variant, tags)]
        for name, tag in copies:
            command = ["skopeo", "copy", "-q", "--all", "--preserve-digests", f"oci:{target.path}:{name}", f"docker://{repository}:{tag}"]
            if subprocess.run(command).returncode != 0:
                raise SystemExit(f"{repository}:{tag} was not pushed")
        print(f"{repository}@{target.image()['digest']}")
