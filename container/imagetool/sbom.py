"""The bill of materials, as SPDX 2.3 and as CycloneDX 1.6."""

import datetime
import hashlib
import re
import uuid

from . import recipe
from .components import Component, as_json, hashes

SPDX_TYPE = "application/spdx+json"
CYCLONEDX_TYPE = "application/vnd.cyclonedx+json"

# Licences that are not in SPDX's list.
OTHER_LICENSES = {
    "LicenseRef-public-domain": "The time zone database is in the public domain.",
}


def timestamp(seconds):
    return datetime.datetime.fromtimestamp(seconds, datetime.timezone.utc).strftime("%Y-%m-%dT%H:%M:%SZ")


def image_url(image_digest: str) -> str:
    return f"pkg:oci/{recipe.IMAGE_NAME}@{image_digest.replace(':', '%3A')}"


def spdx_reference(purl: str) -> list[dict[str, str]]:
    return [{"referenceCategory": "PACKAGE-MANAGER", "referenceType": "purl", "referenceLocator": purl}]


def spdx_name(text):
    return re.sub(r"[^A-Za-z0-9.-]", "-", text)


def spdx_identifier(part: Component) -> str:
    return f"SPDXRef-Package-{part.kind}-{spdx_name(part.name)}"


def dependencies(part: Component, found: list[Component]) -> list[Component]:
    """As in the image's own list of packages: see `recipe.DISTROLESS_PACKAGE`."""
    return [other for other in found if part.kind == "distroless" and other.kind.startswith("debian")]


def verification_code(files):
    """SPDX's verification code: one hash over the hashes of the package's files in the image."""
    return hashlib.sha1("".join(sorted(hashes(data)[0] for _, data in files)).encode()).hexdigest()


def spdx(found, image_digest, time):
    """The document for the image whose manifest has `image_digest`."""
    image = {
        "SPDXID": "SPDXRef-Image", "name": recipe.IMAGE_NAME, "versionInfo": recipe.PROJECT_VERSION,
        "downloadLocation": recipe.SOURCE or "NOASSERTION", "filesAnalyzed": False, "primaryPackagePurpose": "CONTAINER",
        "licenseConcluded": "NOASSERTION", "licenseDeclared": recipe.LICENSES, "copyrightText": "NOASSERTION",
        "checksums": [{"algorithm": "SHA256", "checksumValue": image_digest.removeprefix("sha256:")}],
        "externalRefs": spdx_reference(image_url(image_digest)),
    }
    # Trivy checks Debian packages only in a document that names the system, which it finds by the beginning of this identifier.
    system = {
        "SPDXID": "SPDXRef-OperatingSystem-debian", "name": "debian", "versionInfo": recipe.DEBIAN_NUMBER,
        "downloadLocation": "NOASSERTION", "filesAnalyzed": False, "primaryPackagePurpose": "OPERATING-SYSTEM",
    }
    relations = [("SPDXRef-DOCUMENT", "DESCRIBES", "SPDXRef-Image"), ("SPDXRef-Image", "CONTAINS", system["SPDXID"])]
    listed, files = [image, system], []
    for part in found:
        identifier = spdx_identifier(part)
        package = {
            "SPDXID": identifier, "name": part.repository or part.name, "versionInfo": part.version, "filesAnalyzed": False,
            "downloadLocation": f"git+{part.location}@{part.revision}" if part.location else "NOASSERTION",
            "licenseConcluded": "NOASSERTION", "licenseDeclared": part.license, "copyrightText": "NOASSERTION",
            "supplier": "Organization: Debian" if part.kind.startswith("debian") else "NOASSERTION",
            "externalRefs": spdx_reference(part.purl),
        }
        if part.upstream:
            # Trivy reads the source package from this sentence.
            package["sourceInfo"] = f"built package from: {' '.join(part.upstream)}"
        if part.files:
            package.update(
                filesAnalyzed=True, licenseInfoFromFiles=["NOASSERTION"],
                packageVerificationCode={"packageVerificationCodeValue": verification_code(part.files)})
        if part.sha256:
            package["checksums"] = [{"algorithm": "SHA256", "checksumValue": part.sha256}]
        listed.append(package)
        # Linked packages are part of the programs; all others have files of their own.
        relations.append(("SPDXRef-Image", "CONTAINS", identifier))
        if part.kind in ["swift", "bundled", "debian-linked"]:
            relations.append((f"SPDXRef-Package-program-{recipe.TITLE}", "STATIC_LINK", identifier))
        relations += [(identifier, "DEPENDS_ON", spdx_identifier(other)) for other in dependencies(part, found)]
        for path, data in part.files:
            sha1, sha256 = hashes(data)
            file = f"SPDXRef-File-{sha1[:12]}-{spdx_name(path)}"
            files.append({
                "SPDXID": file, "fileName": f"./{path}", "copyrightText": "NOASSERTION",
                "licenseConcluded": "NOASSERTION", "licenseInfoInFiles": ["NOASSERTION"],
                "checksums": [
                    {"algorithm": "SHA1", "checksumValue": sha1}, {"algorithm": "SHA256", "checksumValue": sha256}],
            })
            relations.append((identifier, "CONTAINS", file))
    return as_json({
        "spdxVersion": "SPDX-2.3", "dataLicense": "CC0-1.0", "SPDXID": "SPDXRef-DOCUMENT", "name": recipe.IMAGE_NAME,
        "documentNamespace": f"urn:{recipe.IMAGE_NAME}:{image_digest}",
        "creationInfo": {"created": timestamp(time), "creators": ["Tool: swift-etcd-imagetool"]},
        "packages": listed, "files": files,
        "relationships": [
            {"spdxElementId": one, "relationshipType": relation, "relatedSpdxElement": other}
            for one, relation, other in relations],
        "hasExtractedLicensingInfos": [
            {"licenseId": name, "name": name.removeprefix("LicenseRef-"), "extractedText": text}
            for name, text in OTHER_LICENSES.items()],
    })


def cyclonedx(found, image_digest, time):
    """The same document in CycloneDX's format."""
    purl = image_url(image_digest)
    # Trivy checks Debian packages only in a document that names the system.
    components = [{"type": "operating-system", "bom-ref": "debian", "name": "debian", "version": recipe.DEBIAN_NUMBER}]
    references = ["debian"]
    for part in found:
        reference = part.purl
        references.append(reference)
        component = {
            "type": "application" if part.kind == "program" else "library", "bom-ref": reference, "name": part.name,
            "version": part.version, "purl": part.purl,
            "properties": [{"name": "swift-etcd:kind", "value": part.kind}],
        }
        if part.repository:
            # Trivy looks for "group/name".
            component["group"] = part.repository.rpartition("/")[0]
        if part.upstream:
            # Trivy reads the source package from properties of its own.
            source, version = part.upstream
            component["properties"] += [
                {"name": "aquasecurity:trivy:SrcName", "value": source},
                {"name": "aquasecurity:trivy:SrcVersion", "value": version}]
        if part.license.startswith("LicenseRef-"):
            component["licenses"] = [{"license": {"name": part.license.removeprefix("LicenseRef-")}}]
        elif part.license != "NOASSERTION":
            component["licenses"] = [{"expression": part.license}]
        if part.sha256:
            component["hashes"] = [{"alg": "SHA-256", "content": part.sha256}]
        if part.location:
            component["externalReferences"] = [{"type": "vcs", "url": part.location, "comment": f"revision {part.revision}"}]
        if part.files:
            component["components"] = [
                {
                    "type": "file", "bom-ref": f"file:{path}", "name": f"/{path}",
                    "hashes": [{"alg": "SHA-256", "content": hashes(data)[1]}],
                }
                for path, data in part.files]
        components.append(component)
    return as_json({
        "$schema": "http://cyclonedx.org/schema/bom-1.6.schema.json", "bomFormat": "CycloneDX", "specVersion": "1.6",
        "serialNumber": f"urn:uuid:{uuid.uuid5(uuid.NAMESPACE_URL, image_digest)}", "version": 1,
        "metadata": {
            "timestamp": timestamp(time),
            "component": {
                "type": "container", "bom-ref": purl, "name": recipe.IMAGE_NAME, "version": recipe.PROJECT_VERSION, "purl": purl,
                "hashes": [{"alg": "SHA-256", "content": image_digest.removeprefix("sha256:")}],
            },
        },
        "components": components,
        "dependencies": [
            {"ref": purl, "dependsOn": references}, {"ref": "debian", "dependsOn": []},
            *[{"ref": part.purl, "dependsOn": [other.purl for other in dependencies(part, found)]} for part in found]],
    })
