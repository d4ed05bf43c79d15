"""Writes a database of invented advisories, so that the real trivy runs without a network. It says nothing about real vulnerabilities."""

import json
import struct
from datetime import UTC, datetime, timedelta

from imagetool import recipe

PAGE = 4096
LEAF, META, FREELIST = 2, 4, 16
IDENTIFIER = "CVE-0000-0001"


def bolt(buckets):
    """A file of bbolt with nested dictionaries as buckets. Each must fit into a page."""
    pages = [None, None, (FREELIST, 0, b"")]

    def add(bucket):
        heads = data = b""
        for key, value in sorted(bucket.items()):
            nested = isinstance(value, dict)
            stored = struct.pack("<QQ", add(value), 0) if nested else value.encode()
            heads += struct.pack("<IIII", nested, 16 * len(bucket) - len(heads) + len(data), len(key), len(stored))
            data += key.encode() + stored
        pages.append((LEAF, len(bucket), heads + data))
        return len(pages) - 1

    meta = struct.pack("<IIIIQQQQQ", 0xED0CDAED, 2, PAGE, 0, add(buckets), 0, 2, len(pages), 1)
    fnv = 0xCBF29CE484222325
    for byte in meta:
        fnv = (fnv ^ byte) * 0x100000001B3 % 2**64
    pages[:2] = [(META, 0, meta + struct.pack("<Q", fnv))] * 2
    return b"".join(struct.pack(f"<QHHI{PAGE - 16}s", number, kind, count, 0, body) for number, (kind, count, body) in enumerate(pages))


def database(folder, debian=(), swift=(), hours_old=0, identifier=IDENTIFIER):
    """Takes pairs of a source package and the version with its fix. Returns the variables that make trivy use this database alone."""
    (folder / "db").mkdir(exist_ok=True)
    (folder / "db/trivy.db").write_bytes(bolt({
        f"debian {recipe.DEBIAN_NUMBER}": {name: {identifier: json.dumps({"FixedVersion": fixed})} for name, fixed in debian},
        "swift::invented": {
            name: {identifier: json.dumps({"PatchedVersions": [fixed], "VulnerableVersions": [f"< {fixed}"]})} for name, fixed in swift},
        "vulnerability": {identifier: json.dumps({"Severity": "LOW"})},
    }))
    now = datetime.now(UTC)
    (folder / "db/metadata.json").write_text(json.dumps({
        "Version": 2, "UpdatedAt": (now - timedelta(hours=hours_old)).isoformat(), "DownloadedAt": now.isoformat(),
        "NextUpdate": (now + timedelta(days=1)).isoformat()}))
    return {"TRIVY_CACHE_DIR": str(folder), "TRIVY_SKIP_DB_UPDATE": "true"}
