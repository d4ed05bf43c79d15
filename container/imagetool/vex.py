"""The OpenVEX document of an image, which tells scanners what the vulnerabilities of its components mean for the programs."""

import json
import urllib.parse
from typing import Any

from . import recipe, sbom
from .components import Component, as_json
from .proofs import Statement

MEDIA_TYPE = "application/vnd.openvex+json"
TEXT_FIELDS = {"not_affected": "impact_statement", "affected": "action_statement", "under_investigation": "status_notes"}


def without_version(purl: str) -> str:
    """Scanners spell Debian's versions in different ways, so statements name none."""
    return urllib.parse.unquote(purl.partition("?")[0].partition("@")[0])


def products(statement: Statement, found: list[Component], image_digest: str) -> list[dict[str, Any]]:
    """The image, and a second name for scanners that do not know its digest."""
    sources = [(part, part.upstream[0] if part.upstream else part.repository) for part in found]
    parts = [{"@id": without_version(part.purl)} for part, source in sources if source == statement.source]
    # Without components, a statement would be about everything in the product.
    if not parts:
        raise SystemExit(f"the statement about {', '.join(statement.ids)} names {statement.source}, which is not in the image")
    image = {"@id": sbom.image_url(image_digest), "subcomponents": parts}
    if statement.is_about_swift:
        return [image, *parts]
    return [image, {"@id": f"pkg:deb/debian/{recipe.DISTROLESS_PACKAGE}", "subcomponents": parts}]


def document(statements: list[Statement], found: list[Component], variant: str, image_digest: str, time: int) -> bytes:
    """The proofs are about our programs. The shell and apt of the -dev image use more of Debian's packages, so it gets no statement
    about these."""
    entries = []
    for statement in statements:
        if variant == "dev" and not statement.is_about_swift:
            continue
        entry = {
            "products": products(statement, found, image_digest), "status": statement.status, TEXT_FIELDS[statement.status]: statement.text}
        if statement.status == "not_affected":
            entry["justification"] = "vulnerable_code_not_in_execute_path"
        entries += [{"vulnerability": {"name": name}, **entry} for name in statement.ids]
    data: bytes = as_json({
        "@context": "https://openvex.dev/ns/v0.2.0", "@id": f"urn:{recipe.IMAGE_NAME}:openvex:{image_digest}",
        "author": f"{recipe.TITLE} maintainers", "timestamp": sbom.timestamp(time), "version": 1, "statements": entries})
    return data


def harmless(text: bytes, image_digest: str) -> set[tuple[str, str]]:
    """The pairs of a vulnerability and a package that a document calls not_affected for this image."""
    return {
        (entry["vulnerability"]["name"], part["@id"])
        for entry in json.loads(text)["statements"] if entry["status"] == "not_affected"
        for product in entry["products"] if product["@id"] == sbom.image_url(image_digest)
        for part in product["subcomponents"]}
