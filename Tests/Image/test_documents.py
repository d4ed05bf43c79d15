"""Tests the bills of materials and the provenance: they must be valid, complete and attached to the image."""

import io
import json
import subprocess
import sys
import tarfile
from pathlib import Path

from cyclonedx.schema import SchemaVersion
from cyclonedx.validation.json import JsonStrictValidator

from imagetool import programs, recipe


def document(layout, suffix):
    return layout.path.parent / f"{layout.path.name}.{suffix}"


def test_spdx_is_valid(layout):
    tool = Path(sys.executable).parent / "pyspdxtools"
    run = subprocess.run(
        [sys.executable, str(tool), "-i", str(document(layout, "spdx.json"))], capture_output=True, text=True)
    assert run.returncode == 0, run.stdout + run.stderr
    assert json.loads(document(layout, "spdx.json").read_text())["spdxVersion"] == "SPDX-2.3"


def test_cyclonedx_is_valid(layout):
    text = document(layout, "cyclonedx.json").read_text()
    assert JsonStrictValidator(SchemaVersion.V1_6).validate_str(text) is None
    assert JsonStrictValidator(SchemaVersion.V1_6).validate_str(text.replace('"library"', '"nonsense"')) is not None


def test_all_packages_are_listed_with_versions(layout):
    spdx = json.loads(document(layout, "spdx.json").read_text())["packages"]
    cyclonedx = json.loads(document(layout, "cyclonedx.json").read_text())["components"]
    for listed in [{part["name"].split("/")[-1]: part["versionInfo"] for part in spdx}, {part["name"]: part["version"] for part in cyclonedx}]:
        for pin in programs.linked():
            assert listed[pin["identity"]] == pin["version"]
        assert not recipe.UNLINKED & listed.keys()
        for name, *_ in recipe.BUNDLED:
            assert listed[name]
        for package in [*recipe.RUNTIME_FILES, *recipe.LINKED_ARCHIVES]:
            if layout.path.name == "swift-etcd" or package in recipe.RUNTIME_FILES:
                assert listed[package]
    licenses = {part["name"].split("/")[-1]: part.get("licenseDeclared") for part in spdx}
    assert all(licenses[pin["identity"]] not in [None, "NOASSERTION"] for pin in programs.linked())


def test_the_documentation_lists_all_components(release):
    table = (release / "components.tsv").read_text().splitlines()
    page = (recipe.ROOT / "Documentation/CONTAINER.md").read_text().split("Components of the distroless image:")[1]
    rows = [line.split("|")[1:3] for line in page.splitlines() if line.startswith("| ") and not line.startswith("| Component ")]
    listed = {(name.strip(), license.strip()) for names, license in rows for name in names.split(",")}
    assert listed == {(name, license) for name, _, license, _ in (line.split("\t") for line in table[1:])}


def test_all_files_are_listed_with_hashes(distroless):
    spdx = json.loads(document(distroless, "spdx.json").read_text())
    listed = {
        entry["fileName"].removeprefix("./"): entry["checksums"][1]["checksumValue"] for entry in spdx["files"]}
    manifest = distroless.load(distroless.image())
    with tarfile.open(fileobj=io.BytesIO(distroless.read(manifest["layers"][0]))) as archive:
        from imagetool.components import hashes

        found = {entry.name: hashes(archive.extractfile(entry).read())[1] for entry in archive if entry.isreg() or entry.islnk()}
    assert found == listed


def test_documents_refer_to_the_image(layout):
    image = layout.image()["digest"]
    found = {}
    for entry in layout.index():
        manifest = layout.load(entry)
        if "subject" in manifest:
            assert manifest["subject"]["digest"] == image
            found[manifest["artifactType"]] = layout.read(manifest["layers"][0])
    assert found == {
        "application/spdx+json": document(layout, "spdx.json").read_bytes(),
        "application/vnd.cyclonedx+json": document(layout, "cyclonedx.json").read_bytes(),
        "application/vnd.in-toto+json": document(layout, "provenance.json").read_bytes(),
        "application/vnd.openvex+json": document(layout, "openvex.json").read_bytes(),
        "application/vnd.swift-etcd.debian-lock+json": document(layout, "debian-lock.json").read_bytes(),
    }


def test_the_provenance_lists_the_sources(layout):
    statement = json.loads(document(layout, "provenance.json").read_text())
    assert statement["predicateType"] == "https://slsa.dev/provenance/v1"
    assert f"sha256:{statement['subject'][0]['digest']['sha256']}" == layout.image()["digest"]
    dependencies = statement["predicate"]["buildDefinition"]["resolvedDependencies"]
    commits = {entry["digest"]["gitCommit"] for entry in dependencies if "gitCommit" in entry.get("digest", {})}
    assert {programs.commit(pin["identity"]) for pin in programs.linked()} <= commits
