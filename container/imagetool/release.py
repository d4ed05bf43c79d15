"""Builds a release (layouts, docker archives, SBOMs, checksums), signs it, and verifies it with a second build."""

import base64
import hashlib
import json
import os
import shutil
import subprocess
import tempfile
from pathlib import Path

from . import components, debian, layout, packages, programs, proofs, provenance, recipe, rootfs, sbom, signing, vex
from .layout import REFERENCE, Layout

PROVENANCE_TYPE = "application/vnd.in-toto+json"


def image_name(variant):
    return recipe.IMAGE_NAME + ("-dev" if variant == "dev" else "")


def tags(variant, names=()):
    return [name + ("-dev" if variant == "dev" else "") for name in names or recipe.TAGS]


def configuration(time):
    """The image's configuration, the same for both variants."""
    return {
        "architecture": recipe.ARCHITECTURE, "os": "linux", "created": sbom.timestamp(time),
        "config": {
            "User": f"{recipe.USER_ID}:{recipe.USER_ID}", "Entrypoint": ["/usr/local/bin/etcd"],
            "Env": recipe.ENVIRONMENT, "WorkingDir": recipe.DATA_DIRECTORY,
            "ExposedPorts": {port: {} for port in recipe.PORTS}, "Labels": labels(time), "StopSignal": "SIGTERM",
        },
        "history": [{"created": sbom.timestamp(time), "created_by": "make image"}],
    }


def labels(time):
    prefix = "org.opencontainers.image."
    values = {
        "title": recipe.TITLE, "description": recipe.DESCRIPTION, "version": recipe.PROJECT_VERSION,
        "revision": programs.revision(), "licenses": recipe.LICENSES, "created": sbom.timestamp(time),
    }
    if recipe.SOURCE:
        values["source"] = recipe.SOURCE
    return {prefix + key: value for key, value in values.items()}


def build(variants):
    """Builds the programs and the images of `variants` into RELEASE, and replaces its former contents."""
    debs = packages.fetch()
    programs.build(debs)
    shutil.rmtree(recipe.RELEASE, ignore_errors=True)
    recipe.RELEASE.mkdir(parents=True)
    time = programs.source_date()
    tree = rootfs.distroless(debs)
    found = components.collect(tree, debs)
    statements = proofs.tried(proofs.read(), proofs.of_build(tree.entries))
    for variant in variants:
        print(f"putting {image_name(variant)} together", flush=True)
        if variant == "dev":
            tar, status = debian.build(time)
            own = [part for part in found if part.kind not in ["debian", "distroless"]]
            publish(variant, tar, own + components.installed(tree, status), statements, debs, time)
        else:
            size = publish(variant, tree.tar(time), found, statements, debs, time)
            (recipe.RELEASE / "components.tsv").write_text(components.as_table(found))
            if size > recipe.SIZE_BUDGET:
                raise SystemExit(f"the image has {size} bytes, more than the {recipe.SIZE_BUDGET} it may have")
    write_sums()


def publish(variant, tar, found, statements, debs, time):
    """Writes layout, docker archive and SBOMs of a variant; returns the compressed size."""
    name = image_name(variant)
    target = Layout(recipe.RELEASE / name)
    target.create()
    config = configuration(time)
    image = target.add_image(tar, config, config["config"]["Labels"], tags(variant)[0])
    documents = {
        "spdx.json": (sbom.SPDX_TYPE, sbom.spdx(found, image["digest"], time)),
        "cyclonedx.json": (sbom.CYCLONEDX_TYPE, sbom.cyclonedx(found, image["digest"], time)),
        "provenance.json": (PROVENANCE_TYPE, components.as_json(
            provenance.statement(image["digest"], provenance.SLSA, provenance.predicate(found, variant)))),
        "openvex.json": (vex.MEDIA_TYPE, vex.document(statements, found, variant, image["digest"], time)),
        "debian-lock.json": (packages.LOCK_TYPE, packages.as_lock(debs).encode()),
    }
    for suffix, (media_type, data) in documents.items():
        (recipe.RELEASE / f"{name}.{suffix}").write_bytes(data)
        target.attach(image, media_type, data, {
            "org.opencontainers.image.created": sbom.timestamp(time), REFERENCE: f"{name}.{suffix}"})
    names = [f"localhost/{recipe.IMAGE_NAME}:{tag}" for tag in tags(variant)]
    layout.docker_archive(target, names, recipe.RELEASE / f"{name}-{recipe.VERSION}.tar")
    size = sum(part["size"] for part in target.load(image)["layers"])
    print(f"{name}: {image['digest']}, {size / 1024 / 1024:.1f} MiB compressed")
    return size


def images(folder: Path | None = None) -> list[Layout]:
    """The layouts of the release."""
    return [Layout(path.parent) for path in sorted((folder or recipe.RELEASE).glob("*/index.json"))]


def write_sums():
    """Writes SHA256SUMS for all files of the release except the blobs, whose names are their hashes."""
    lines = []
    for path in sorted(recipe.RELEASE.rglob("*")):
        name = path.relative_to(recipe.RELEASE)
        if path.is_file() and "blobs" not in name.parts and not name.name.startswith("SHA256SUMS"):
            lines.append(f"{packages.sha256(path)}  {name}\n")
    (recipe.RELEASE / "SHA256SUMS").write_text("".join(lines))


def sign(key):
    """Signs images, attestations and sums with the private key in the file `key`."""
    for target in images():
        name = target.path.name
        read = lambda suffix: json.loads((recipe.RELEASE / f"{name}.{suffix}").read_bytes())
        signing.sign_layout(target, [
            (provenance.SLSA, read("provenance.json")["predicate"]), (provenance.SPDX, read("spdx.json")),
            (provenance.CYCLONEDX, read("cyclonedx.json")), (provenance.OPENVEX, read("openvex.json")),
            (provenance.DEBIAN_LOCK, read("debian-lock.json"))], key)
    write_sums()
    sums = recipe.RELEASE / "SHA256SUMS"
    signature = signing.sign(sums.read_bytes(), key)
    (recipe.RELEASE / "SHA256SUMS.sig").write_bytes(base64.b64encode(signature) + b"\n")


def digests():
    """The digests of the images and the hashes of the unsigned files, by name. Two builds of a commit must agree in them."""
    found = {target.path.name: target.image()["digest"] for target in images()}
    for path in [*recipe.RELEASE.glob("*.json"), *recipe.RELEASE.glob("*.deb"), *recipe.RELEASE.glob("*.tar.gz")]:
        found[path.name] = hashlib.sha256(path.read_bytes()).hexdigest()
    return found


def verify_by_rebuilding():
    """Builds the commit once more in another directory and compares. The tree must be clean."""
    if programs.revision().endswith("-dirty"):
        raise SystemExit("the tree differs from its commit: commit first, for only a commit can be built again")
    ours = digests()
    if not ours:
        raise SystemExit("there is no image yet: run `make image` first")
    variants = ["dev" if name.endswith("-dev") else "distroless" for name in ours if "." not in name]
    with tempfile.TemporaryDirectory(prefix="image-verify-") as directory:
        clone = Path(directory) / "somewhere" / "else"
        subprocess.run(["git", "clone", "--quiet", str(recipe.ROOT), str(clone)], check=True)
        environment = {**os.environ, "PYTHONPATH": str(clone / "container"), "IMAGE_BUILD": ""}
        command = ["python3", "-B", "-m", "imagetool"]
        subprocess.run([*command, "build", *variants], check=True, cwd=clone, env=environment)
        if any(name.endswith(".deb") for name in ours):
            subprocess.run([*command, "deb"], check=True, cwd=clone, env=environment)
        theirs = json.loads(
            subprocess.run([*command, "digests"], check=True, cwd=clone, env=environment, capture_output=True).stdout)
    for name in sorted(ours.keys() | theirs.keys()):
        same = ours.get(name) == theirs.get(name)
        print(f"{'same' if same else 'DIFFERENT'}  {name}  {ours.get(name)}" + ("" if same else f"  {theirs.get(name)}"))
    if ours != theirs:
        raise SystemExit("the builds differ")
