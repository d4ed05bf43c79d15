"""The statements about known vulnerabilities: their proofs hold and can fail, and trivy and the gate apply them to the right image."""

import json
import subprocess
from dataclasses import replace

import advisories
import pytest

from imagetool import index, programs, proofs, recipe, scan, vex
from imagetool.layout import Layout

CLAIMS = {statement.ids[0]: statement for statement in proofs.read() if statement.status == "not_affected"}
CRYPTO = "github.com/apple/swift-crypto"

# Code that has each vulnerability. C++ is optimised and linked as in our programs, so what it leaves behind is what a proof can see.
CPP_SAMPLES = {
    "CVE-2010-4756": ("glob.h", "glob_t found; return glob(words[0], 0, 0, &found);"),
    "CVE-2018-20796": ("regex.h", "regex_t pattern; return regcomp(&pattern, words[0], 0);"),
    "CVE-2026-102010": (
        "ext/pb_ds/priority_queue.hpp",
        "__gnu_pbds::priority_queue<int, std::less<int>, __gnu_pbds::binary_heap_tag> queue; while (count--) queue.push(count);"
        "return queue.erase_if([](int number) { return number > 1; });"),
    "CVE-2026-114690": ("parallel/algorithm", "return __gnu_parallel::search(words, words + count, words, words + 1) - words;"),
    "CVE-2026-115455": ("bitset sstream", 'std::bitset<8> bits; std::wistringstream text(L"1"); text >> bits; return bits.count();'),
    "CVE-2026-115456": ("charconv", "long double number; return int(std::from_chars(words[0], words[0] + count, number).ec);"),
    "CVE-2026-125709": ("fstream", "return std::ofstream(words[0]).put('a').good();"),
}
SWIFT_SAMPLES = {
    "CVE-2019-1010023": 'environment["LD_TRACE_LOADED_OBJECTS"] = "1"',
    "GHSA-rch3-xxjq-365j": "let key = Curve25519.KeyAgreement.PrivateKey()",
    "CVE-2026-86983": "let key = P384._VOPRF.PrivateKey()",
    "GHSA-c24m-vphm-p22w": "let key = try KDF.Scrypt.deriveKey(from: password)",
}


def statuses(layout):
    document = json.loads(layout.path.with_suffix(".openvex.json").read_text())
    return {entry["vulnerability"]["name"]: entry["status"] for entry in document["statements"]}


def test_all_proofs_have_held_in_the_build(distroless):
    assert statuses(distroless) == {name: statement.status for statement in proofs.read() for name in statement.ids}


@pytest.mark.parametrize("name", CLAIMS)
def test_a_proof_fails_for_code_that_has_the_vulnerability(tmp_path, name):
    evidence = proofs.Evidence([], {"ours": tmp_path}, [])
    assert proofs.tried([CLAIMS[name]], evidence) == [CLAIMS[name]]
    if name in SWIFT_SAMPLES:
        (tmp_path / "Sample.swift").write_text(SWIFT_SAMPLES[name])
    else:
        headers, body = CPP_SAMPLES[name]
        text = "".join(f"#include <{header}>\n" for header in headers.split()) + f"int main(int count, char **words) {{ {body} }}"
        flags = ["-xc++", "-std=c++17", "-O2", "-w", "-static-libstdc++", "-Wl,--gc-sections,--unresolved-symbols=ignore-all"]
        clang = programs.toolchain() / "bin/clang++"
        # Only GCC has omp.h.
        headers_of_gcc = subprocess.check_output([clang, "-print-libgcc-file-name"], text=True).rpartition("/")[0] + "/include"
        subprocess.run([clang, *flags, "-idirafter", headers_of_gcc, "-o", tmp_path / "sample", "-"], input=text, text=True, check=True)
        evidence = replace(evidence, symbols=proofs.symbols_of(tmp_path / "sample"))
    assert [statement.status for statement in proofs.tried([CLAIMS[name]], evidence)] == ["under_investigation"]


def test_an_image_with_ldd_refutes_its_statement():
    assert proofs.refutation(CLAIMS["CVE-2019-1010023"], proofs.Evidence([], {}, ["usr/bin/ldd"])) == "the image has the file usr/bin/ldd"


@pytest.mark.parametrize("change, reason", [
    (("no_symbol = 'a'", ""), "needs no_symbol or no_source"), (("no_symbol", "no_symbols"), "no_symbols"),
    (("not_affected", "fine"), "one of the statuses"), (("['a']", "'a'"), "a list of ids"), (("]]", "]"), "cannot be read")])
def test_a_wrong_statement_is_refused(tmp_path, change, reason):
    text = "[[statement]]\nids = ['a']\nsource = 'glibc'\nstatus = 'not_affected'\ntext = ''\nno_symbol = 'a'\n"
    (tmp_path / "file").write_text(text.replace(*change))
    with pytest.raises(SystemExit, match=reason):
        proofs.read(tmp_path / "file")


@pytest.fixture
def advise(tmp_path, monkeypatch):
    """Gives trivy a database in which a version that nobody has yet fixes the vulnerability."""
    def write(identifier, source):
        packages = {"swift": [(source, "99.0.0")]} if "/" in source else {"debian": [(source, "99")]}
        for name, value in advisories.database(tmp_path, identifier=identifier, **packages).items():
            monkeypatch.setenv(name, value)

    return write


def findings(layout, suffix, *flags):
    file = f"{layout.path}{suffix}"
    target = ["image", "--scanners=vuln", "--input", file] if suffix.endswith(".tar") else ["sbom", file]
    report = json.loads(scan.trivy(*target, "--offline-scan", "--skip-version-check", "--disable-telemetry", *flags))
    return {finding["PkgName"] for result in report["Results"] for finding in result.get("Vulnerabilities", [])}


@pytest.mark.parametrize("suffix", [f"-{recipe.VERSION}.tar", ".cyclonedx.json", ".spdx.json"])
def test_trivy_applies_statements_about_debian_only_to_the_distroless_image(release, layout, advise, suffix):
    advise("CVE-2026-102010", "gcc-14")
    found = findings(layout, suffix)
    assert "libgcc-s1" in found
    left = findings(layout, suffix, f"--vex={release}/swift-etcd.openvex.json")
    assert left == (found if layout.path.name.endswith("-dev") else set())


@pytest.mark.parametrize("suffix", [".cyclonedx.json", ".spdx.json"])
def test_trivy_applies_statements_about_swift_packages(layout, advise, suffix):
    advise("CVE-2026-86983", CRYPTO)
    assert findings(layout, suffix) == {CRYPTO}
    assert findings(layout, suffix, f"--vex={layout.path}.openvex.json") == set()


@pytest.mark.parametrize("identifier, source, passing", [
    ("CVE-2026-86983", CRYPTO, ["swift-etcd", "swift-etcd-dev"]),
    ("CVE-2026-102010", "gcc-14", ["swift-etcd"]),
    ("CVE-2026-102010", "glibc", []),
    ("CVE-2026-95619", "gcc-14", []),
    ("CVE-2019-1010022", "glibc", []),
], ids=["swift", "debian", "another package", "under investigation", "affected"])
def test_the_gate_accepts_a_fixable_finding_only_with_not_affected(layout, advise, identifier, source, passing):
    advise(identifier, source)
    problems = scan.problems([layout])
    assert all(identifier in problem for problem in problems)
    assert (problems == []) == (layout.path.name in passing)


def test_an_index_keeps_the_statements_for_the_gate(signed, advise, tmp_path):
    index.join([signed[0]], tmp_path / "index", None)
    advise("CVE-2026-86983", CRYPTO)
    assert scan.problems([Layout(tmp_path / "index/swift-etcd")]) == []


def test_statements_for_another_image_excuse_nothing(distroless):
    document = distroless.path.with_suffix(".openvex.json").read_bytes()
    assert ("CVE-2010-4756", "pkg:deb/debian/libc6") in vex.harmless(document, distroless.image()["digest"])
    assert vex.harmless(document, "sha256:" + "0" * 64) == set()
