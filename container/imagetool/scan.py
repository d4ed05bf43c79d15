"""Scans images for known vulnerabilities with trivy. It reads their bills of materials, because these also name what is linked in."""

import json
import os
import shutil
import subprocess
import sys
from collections.abc import Container
from datetime import UTC, datetime, timedelta
from pathlib import Path

from . import recipe, sbom, vex
from .layout import Layout

# Trivy replaces its database when that is a day old. The second day allows for a late one.
DATABASE_AGE_MAX = timedelta(days=2)
# These say where the database is. Other settings of trivy could hide findings.
KEPT_VARIABLES = {"TRIVY_CACHE_DIR", "TRIVY_DB_REPOSITORY", "TRIVY_SKIP_DB_UPDATE"}
# Trivy has advisories only for these kinds of our packages.
SCANNED_KINDS = ("pkg:deb/", "pkg:swift/")


def objections(bill: str, report: str, version: str, now: datetime, harmless: Container[tuple[str, str]] = ()) -> list[str]:
    """Why an image must not be published, given its CycloneDX document, the JSON of `trivy sbom` and `trivy version`, and the result of
    `vex.harmless`."""
    try:
        updated = datetime.fromisoformat(json.loads(version)["VulnerabilityDB"]["UpdatedAt"])
        if abs(now - updated) > DATABASE_AGE_MAX:
            return [f"trivy's database is of {updated:%Y-%m-%d}, and not of the last {DATABASE_AGE_MAX.days} days"]
    except (ValueError, LookupError, TypeError):
        return ["trivy has no database"]
    try:
        document = json.loads(report)
        # Another format could keep its findings elsewhere, and would look clean.
        if document["SchemaVersion"] != 2:
            raise ValueError("its SchemaVersion is not 2")
        results = document.get("Results", [])
        seen = {package["Identifier"]["BOMRef"] for result in results for package in result.get("Packages", [])}
        fixable = [
            f"{finding['PkgName']} {finding['InstalledVersion']} has {finding['VulnerabilityID']}, which {finding['FixedVersion']} fixes"
            for result in results for finding in result.get("Vulnerabilities", []) if finding.get("FixedVersion")
            if (finding["VulnerabilityID"], vex.without_version(finding["PkgIdentifier"]["PURL"])) not in harmless]
    except (ValueError, LookupError, TypeError, AttributeError) as error:
        return [f"trivy's report cannot be read: {error!r}"]
    if not seen:
        return ["trivy has recognised no packages"]
    return fixable + [
        f"trivy has not recognised {part['name']}" for part in json.loads(bill)["components"]
        if part.get("purl", "").startswith(SCANNED_KINDS) and part["bom-ref"] not in seen]


def find_trivy() -> str | None:
    return shutil.which("trivy", path=recipe.WORK / "conda/bin") or shutil.which("trivy")


def trivy(*arguments: str) -> str:
    program = find_trivy()
    if not program:
        raise SystemExit("trivy is missing, so nothing can be scanned: install it, or micromamba for `make conda-tools`")
    environment = {name: value for name, value in os.environ.items() if name in KEPT_VARIABLES or not name.startswith("TRIVY_")}
    command = [program, *arguments, "--config=/dev/null", "--format=json", "--quiet"]
    done = subprocess.run(command, capture_output=True, text=True, env=environment)
    if done.returncode != 0:
        raise SystemExit(f"trivy has failed: {done.stderr.strip()}")
    return done.stdout


def report_on(bill: Path) -> str:
    """Trivy first downloads its database, if that is missing or old."""
    return trivy("sbom", "--ignorefile=/dev/null", "--list-all-pkgs", "--skip-version-check", "--disable-telemetry", str(bill))


def attached(target: Layout, media_type: str) -> dict[str, Path]:
    """The documents of one type, by the digest of their image."""
    manifests = [target.load(entry) for entry in target.index() if entry.get("artifactType") == media_type]
    return {manifest["subject"]["digest"]: target.blob_path(manifest["layers"][0]["digest"]) for manifest in manifests}


def problems(layouts: list[Layout]) -> list[str]:
    """The objections to each image of each architecture."""
    found = []
    for target in layouts:
        bills, statements = attached(target, sbom.CYCLONEDX_TYPE), attached(target, vex.MEDIA_TYPE)
        for image in target.load(target.image()).get("manifests", [target.image()]):
            name = f"{target.path.name} for {target.load(target.load(image)['config'])['architecture']}"
            digest = image["digest"]
            if bill := bills.get(digest):
                harmless = vex.harmless(statements[digest].read_bytes(), digest) if digest in statements else set()
                reasons = objections(bill.read_text(), report_on(bill), trivy("version"), datetime.now(UTC), harmless)
            else:
                reasons = ["it has no bill of materials: build it, or its index, again"]
            found += [f"{name}: {reason}" for reason in reasons]
    return found


def check(layouts: list[Layout]) -> None:
    """Fails unless all images may be published."""
    if not layouts:
        raise SystemExit("there is no image yet: run `make image` first")
    if found := problems(layouts):
        raise SystemExit("\n".join(found))
    # A push prints only its digests to stdout, for cosign.
    print("The scan has found no vulnerability that has a fix and can affect the programs.", file=sys.stderr)
