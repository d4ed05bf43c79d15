"""Tests the signatures of a release, with the project's own check and with cosign."""

import os
import random
import shutil
import subprocess

import pytest

from conftest import ROOT, make_key
from imagetool import verify
from imagetool.layout import Layout

COSIGN = shutil.which("cosign") or shutil.which(str(ROOT / ".build-image/cosign/usr/bin/cosign"))
OFFLINE = ["--insecure-ignore-tlog=true", "--private-infrastructure", "--offline"]
ATTESTATIONS = [
    "https://slsa.dev/provenance/v1", "https://spdx.dev/Document", "https://cyclonedx.org/bom", "https://openvex.dev/ns",
    "urn:swift-etcd:debian-lock:v1"]


def test_a_signed_release_is_accepted(signed):
    release, _, public = signed
    assert verify.check_release(release, public) == []


def test_an_unsigned_release_is_refused(release, signed, tmp_path):
    copy = tmp_path / "release"
    shutil.copytree(release, copy, ignore=shutil.ignore_patterns("*-dev*", "*.tar", "*.sig"))
    assert verify.check_release(copy, signed[2])


def test_another_key_is_refused(signed, tmp_path):
    _, other = make_key(tmp_path, "other")
    problems = verify.check_release(signed[0], other)
    assert any("no signature" in problem for problem in problems)
    assert sum("no attestation" in problem for problem in problems) == len(ATTESTATIONS)


def test_a_changed_byte_in_any_file_is_detected(signed):
    """Changes one random byte in each file of the release."""
    release, _, public = signed
    seed = int(os.environ.get("IMAGE_SEED", random.SystemRandom().randrange(1 << 32)))
    print(f"IMAGE_SEED={seed}")
    draw = random.Random(seed)
    for path in sorted(path for path in release.rglob("*") if path.is_file()):
        good = path.read_bytes()
        place = draw.randrange(len(good))
        bad = bytes([good[place] ^ (1 << draw.randrange(8))])
        path.write_bytes(good[:place] + bad + good[place + 1:])
        try:
            # The line feed at the end of the signature file is not part of the signature.
            if path.name != "SHA256SUMS.sig" or place < len(good) - 1:
                assert verify.check_release(release, public), f"{path}, byte {place} passed"
        finally:
            path.write_bytes(good)
    assert verify.check_release(release, public) == []


def test_a_replaced_image_is_refused(signed, tmp_path):
    copy = tmp_path / "release"
    shutil.copytree(signed[0], copy)
    layout = Layout(copy / "swift-etcd")
    image = layout.image()
    manifest = layout.load(image)
    config = layout.load(manifest["config"])
    config["config"]["User"] = "0:0"
    from imagetool.layout import CONFIG, MANIFEST, encode

    manifest["config"] = layout.add(encode(config), CONFIG)
    layout.refer(layout.add(encode(manifest), MANIFEST), **image["annotations"])
    problems = verify.check_release(copy, signed[2])
    assert problems, "an image that runs as root has passed"


def cosign(*arguments):
    return subprocess.run([COSIGN, *map(str, arguments)], capture_output=True, text=True)


@pytest.mark.skipif(not COSIGN, reason="cosign is not installed: run dev/install-cosign.sh")
def test_cosign_accepts_the_signatures(signed, tmp_path):
    release, _, public = signed
    image = ["--local-image", *OFFLINE, release / "swift-etcd"]
    run = cosign("verify", "--key", public, *image)
    assert run.returncode == 0, run.stderr
    for kind in ATTESTATIONS:
        run = cosign("verify-attestation", "--type", kind, "--key", public, *image)
        assert run.returncode == 0, run.stderr
    run = cosign("verify-blob", "--key", public, "--signature", release / "SHA256SUMS.sig", *OFFLINE, release / "SHA256SUMS")
    assert run.returncode == 0, run.stderr
    _, other = make_key(tmp_path, "other")
    assert cosign("verify", "--key", other, *image).returncode != 0
