"""Joins the releases of machines with different architectures into one OCI index for each image."""

import shutil
from pathlib import Path

from . import layout, sbom, signing, verify, vex
from .layout import REFERENCE, Layout
from .release import image_name


def join(releases: list[Path], folder: Path, key: Path | None) -> None:
    """Writes the layouts into `folder`. The images keep their signatures and attestations, and `key` signs each index."""
    variants = [sorted(path.parent.name for path in release.glob("*/index.json")) for release in releases]
    if not variants[0] or any(names != variants[0] for names in variants):
        raise SystemExit(f"the releases must have the same images, and have {variants}")
    if folder.resolve() in [release.resolve() for release in releases]:
        raise SystemExit(f"{folder} is one of the releases: the index needs a folder of its own")
    # A push takes every image of the folder, so none of an earlier index may stay.
    for variant in ["distroless", "dev"]:
        shutil.rmtree(folder / image_name(variant), ignore_errors=True)
    for name in variants[0]:
        parts = [Layout(release / name) for release in releases]
        if problems := [f"{part.path}: {problem}" for part in parts for problem in verify.check_blobs(part)]:
            raise SystemExit("\n".join(problems))
        configs = [part.load(part.load(part.image())["config"]) for part in parts]
        if len({config["architecture"] for config in configs}) != len(parts):
            raise SystemExit(f"two of the releases have {name} for the same architecture")
        if len({config["config"]["Labels"]["org.opencontainers.image.revision"] for config in configs}) != 1:
            raise SystemExit(f"the releases have {name} from different commits")
        target = Layout(folder / name)
        target.create()
        images = []
        for config, part in sorted(zip(configs, parts, strict=True), key=lambda pair: pair[0]["architecture"]):
            shutil.copytree(part.path / "blobs", target.path / "blobs", dirs_exist_ok=True)
            platform = {field: config[field] for field in ["architecture", "os"]}
            images.append({**{field: part.image()[field] for field in ["mediaType", "digest", "size"]}, "platform": platform})
            for entry in part.index():
                if entry["annotations"][REFERENCE].endswith((".sig", ".att")):
                    target.refer(entry, **{REFERENCE: entry["annotations"][REFERENCE]})
                elif entry.get("artifactType") in [sbom.CYCLONEDX_TYPE, vex.MEDIA_TYPE]:
                    # The scan before a push reads these.
                    suffix = entry["annotations"][REFERENCE].partition(".")[2]
                    target.refer(entry, **{REFERENCE: f"{config['architecture']}.{suffix}"})
        index = target.add(layout.encode({"schemaVersion": 2, "mediaType": layout.INDEX, "manifests": images}), layout.INDEX)
        target.refer(index, kind="dev.cosignproject.cosign/imageIndex", **{REFERENCE: parts[0].image()["annotations"][REFERENCE]})
        if key:
            signing.sign_image(target, key)
        print(f"{target.path}: {index['digest']}")
