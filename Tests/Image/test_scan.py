"""What stops a push. The real trivy writes the reports during the tests, from the invented advisories of advisories.py."""

import json
from datetime import UTC, datetime
from types import SimpleNamespace

import advisories
import pytest

from imagetool import components, index, recipe, registry, sbom, scan
from imagetool.layout import REFERENCE, Layout

NIO = "github.com/apple/swift-nio"


def bill(version="1:1.2-3", source_version=None):
    url = components.debian_url("zlib1g", version, "amd64", "zlib", source_version)
    return sbom.cyclonedx([
        components.Component("zlib1g", version, "Zlib", url, "debian"),
        components.Component("swift-nio", "2.1.0", "Apache-2.0", f"pkg:swift/{NIO}@2.1.0", "swift")], "sha256:" + "0" * 64, 0)


@pytest.fixture
def database(tmp_path, monkeypatch):
    def write(**contents):
        for name, value in advisories.database(tmp_path, **contents).items():
            monkeypatch.setenv(name, value)

    write()
    return write


@pytest.fixture
def scanned(tmp_path, database):
    """Returns the arguments of `objections`."""
    def run(document, **contents):
        database(**contents)
        (tmp_path / "bill").write_bytes(document)
        return dict(bill=document.decode(), report=scan.report_on(tmp_path / "bill"), version=scan.trivy("version"), now=datetime.now(UTC))

    return run


@pytest.mark.parametrize("version, source_version, fixed, stops", [
    ("1.2-3", None, "1.2-3+deb12u1", True),
    ("1.2-3+deb12u1", None, "1.2-3+deb12u1", False),
    ("1:1.2-3", None, "1:1.2-4", True),
    ("1:1.2-3", None, "1:1.2-3", False),
    ("1.2-3+b1", "1.2-3", "1.2-3+deb12u1", True),
    ("1:1.2-3", "1.2-3", "1.2-4", True),
    ("1.2", None, "1.2+deb12u1", True),
])
def test_a_debian_package_needs_the_version_with_the_fix(scanned, version, source_version, fixed, stops):
    found = scan.objections(**scanned(bill(version, source_version), debian=[("zlib", fixed)]))
    assert found == [f"zlib1g {version} has CVE-0000-0001, which {fixed} fixes"] * stops


def test_a_finding_without_a_fix_stops_nothing(scanned):
    result = scanned(bill(), debian=[("zlib", "")])
    assert advisories.IDENTIFIER in result["report"] and scan.objections(**result) == []


def test_settings_of_trivy_hide_no_fix_of_a_swift_package(scanned, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("TRIVY_SEVERITY", "CRITICAL")
    (tmp_path / "trivy.yaml").write_text("severity: [CRITICAL]\n")
    (tmp_path / ".trivyignore").write_text(advisories.IDENTIFIER)
    assert scan.objections(**scanned(bill(), swift=[(NIO, "2.1.1")])) == [f"{NIO} 2.1.0 has CVE-0000-0001, which 2.1.1 fixes"]


def test_the_database_must_be_fresh(scanned):
    assert scan.objections(**scanned(bill(), hours_old=47)) == []
    assert "not of the last 2 days" in str(scan.objections(**scanned(bill(), hours_old=49)))


def test_output_that_proves_nothing_is_refused(scanned, tmp_path):
    good = scanned(bill())
    assert scan.objections(**good) == []
    for report in ["", "null", "{}", good["report"][:-20], json.dumps(json.loads(good["report"]) | {"SchemaVersion": 3})]:
        assert "cannot be read" in str(scan.objections(**good | {"report": report}))
    (tmp_path / "db/metadata.json").unlink()
    assert scan.objections(**good | {"version": scan.trivy("version")}) == ["trivy has no database"]


def test_all_packages_must_be_recognised(scanned):
    assert scan.objections(**scanned(sbom.cyclonedx([], "sha256:" + "0" * 64, 0))) == ["trivy has recognised no packages"]
    assert scan.objections(**scanned(bill().replace(b"operating-system", b"library"))) == ["trivy has not recognised zlib1g"]


def test_a_fix_is_found_for_the_built_images(layout, database):
    scan.check([layout])
    parts = json.loads(layout.path.with_suffix(".cyclonedx.json").read_text())["components"]
    version = next(part["version"] for part in parts if part["name"] == "libc6")
    database(debian=[("glibc", f"{version}.1")])
    with pytest.raises(SystemExit, match="libc6 .* has CVE"):
        scan.check([layout])


@pytest.mark.parametrize("reason", ["arm64: zlib1g 1.2-3 has CVE", "arm64: it has no bill", "trivy is missing", "(?s)failed.*DB"])
def test_nothing_is_pushed_unless_all_architectures_pass(tmp_path, monkeypatch, database, reason):
    for architecture, version in [("amd64", "1.2-4"), ("arm64", "1.2-3")]:
        part = Layout(tmp_path / architecture / "swift-etcd")
        part.create()
        config = {"architecture": architecture, "os": "linux", "config": {"Labels": {"org.opencontainers.image.revision": "0"}}}
        image = part.add_image(bytes(1024), config, {}, recipe.VERSION)
        if reason != f"{architecture}: it has no bill":
            part.attach(image, sbom.CYCLONEDX_TYPE, bill(version), {REFERENCE: "swift-etcd.cyclonedx.json"})
    index.join([tmp_path / "amd64", tmp_path / "arm64"], tmp_path / "index", None)
    database(debian=[("zlib", "1.2-4")])
    if reason == "trivy is missing":
        monkeypatch.setattr(recipe, "WORK", tmp_path)
        monkeypatch.setenv("PATH", str(tmp_path))
    if "failed" in reason:
        (tmp_path / "db/trivy.db").unlink()
    monkeypatch.setattr(recipe, "RELEASE", tmp_path / "index")
    monkeypatch.setattr(registry, "subprocess", SimpleNamespace(run=lambda command: pytest.fail(f"{command} has run")))
    with pytest.raises(SystemExit, match=reason) as stop:
        registry.push("registry.invalid/etcd", [])
    assert "amd64" not in str(stop.value)
