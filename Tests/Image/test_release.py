"""Tests a release with the tools that people use on it: scanners, a registry, dpkg, tar and the checker of workflows."""

import gzip
import json
import os
import re
import shutil
import subprocess
import sys
import time

import advisories
import pytest
import yaml
from test_run import ports
from test_signatures import ATTESTATIONS, COSIGN, OFFLINE

from conftest import ROOT
from imagetool import audit, index, packages, recipe, sbom
from imagetool.archive import Archive
from imagetool.layout import REFERENCE, Layout


def tool(name):
    path = shutil.which(name, path=f"{ROOT}/.build-image/conda/bin:{os.environ['PATH']}")
    return path or pytest.skip(f"{name} is not installed: run dev/install-conda-tools.sh")


def output(*command, **variables):
    run = subprocess.run(list(map(str, command)), capture_output=True, text=True, timeout=300, env={**os.environ, **variables})
    assert run.returncode == 0, run.stdout + run.stderr
    return run.stdout


@pytest.mark.parametrize("scanner", ["syft", "trivy"])
@pytest.mark.parametrize("file", [f"swift-etcd-{recipe.VERSION}.tar", "swift-etcd.cyclonedx.json"])
def test_scanners_find_the_system_and_all_packages(release, tmp_path, scanner, file):
    is_image = file.endswith(".tar")
    if scanner == "syft":
        words = ["-q", "-o", "cyclonedx-json", f"docker-archive:{release / file}" if is_image else release / file]
        words = ["scan" if is_image else "convert", *words]
    else:
        words = ["image", "--input", release / file] if is_image else ["sbom", release / file]
        words += ["--format", "cyclonedx", "--offline-scan", "--skip-version-check", "--disable-telemetry", "--cache-dir", tmp_path]
    found = json.loads(output(tool(scanner), *words, SYFT_CHECK_FOR_APP_UPDATE="false"))["components"]
    assert [part["name"] for part in found if part["type"] == "operating-system"] == ["debian"]
    debian = {part["name"]: part for part in found if part.get("purl", "").startswith("pkg:deb/debian/")}
    assert set(debian) == {*recipe.RUNTIME_FILES, *recipe.LINKED_ARCHIVES, recipe.DISTROLESS_PACKAGE}
    assert "glibc" in json.dumps(debian["libc6"])


def test_the_audit_names_only_the_fixes_after_a_version():
    log = "".join(f"zlib ({version}) bookworm; urgency=high\n\n  * CVE-2026-100{number}\n\n" for number, version in enumerate(
        ["1:1.2-1+deb12u10", "1:1.2-1+deb12u9", "1:1.2-1"]))
    assert audit.fixed_since("1:1.2-1", log) == ["CVE-2026-1000", "CVE-2026-1001"]
    assert audit.fixed_since("1:1.2-1+deb12u10", log) == []


def test_the_audit_finds_a_fix_in_the_security_archive(tmp_path):
    lines = ""
    for suite, version in [(recipe.DEBIAN_NAME, "1.0-1"), (f"{recipe.DEBIAN_NAME}-security", "1.0-1+deb12u1")]:
        tree, file, lists = tmp_path / suite, tmp_path / f"{suite}.deb", tmp_path / f"dists/{suite}/main/binary-arm64"
        for folder in [tree / "DEBIAN", tree / "usr/share/doc/sample", lists]:
            folder.mkdir(mode=0o755, parents=True)
        control = f"Package: sample\nVersion: {version}\nArchitecture: arm64\nMaintainer: nobody\nDescription: sample\n"
        (tree / "DEBIAN/control").write_text(control)
        log = f"sample ({version}) {suite}; urgency=high\n\n  * CVE-2026-1000\n"
        (tree / "usr/share/doc/sample/changelog.Debian.gz").write_bytes(gzip.compress(log.encode()))
        output("dpkg-deb", "--build", tree, file)
        (lists / "Packages").write_text(f"{control}Filename: {file.name}\nSize: {file.stat().st_size}\nSHA256: {packages.sha256(file)}\n")
        lines += f"deb [trusted=yes] copy:{tmp_path} {suite} main\n"
    debian = Archive("arm64", lines, tmp_path / "apt")
    assert audit.outdated(debian, [("sample", version, version) for version in ["1.0-1", "1.0-1+deb12u1"]]) == [
        "sample 1.0-1 is older than 1.0-1+deb12u1, which fixes CVE-2026-1000"]
    with pytest.raises(SystemExit, match="-security"):
        Archive("arm64", lines.splitlines()[0], tmp_path / "apt")


@pytest.mark.parametrize("architecture", recipe.ARCHITECTURES)
def test_all_packages_are_pinned(architecture):
    assert sorted(pin["name"] for pin in packages.locked(architecture)) == sorted(packages.names())


def other_machines_image(ours, folder, revision=None):
    """Writes a release with the same configuration as `ours`, but for the other architecture."""
    config = ours.load(ours.load(ours.image())["config"])
    config["architecture"] = next(name for name in recipe.ARCHITECTURES if name != recipe.ARCHITECTURE)
    if revision:
        config["config"]["Labels"]["org.opencontainers.image.revision"] = revision
    other = Layout(folder / "swift-etcd")
    other.create()
    image = other.add_image(bytes(1024), config, {}, recipe.VERSION)
    bill = ours.path.with_suffix(".cyclonedx.json")
    other.attach(image, sbom.CYCLONEDX_TYPE, bill.read_bytes(), {REFERENCE: bill.name})
    return other


def test_an_index_refuses_releases_that_do_not_belong_together(signed, tmp_path):
    release = signed[0]
    other_machines_image(Layout(release / "swift-etcd"), tmp_path / "older", revision="0" * 40)
    damaged = other_machines_image(Layout(release / "swift-etcd"), tmp_path / "damaged")
    damaged.blob_path(damaged.load(damaged.image())["layers"][0]["digest"]).write_bytes(b"other")
    for second, reason in [(release, "same architecture"), ("older", "different commits"), ("damaged", "altered"), ("none", "same images")]:
        with pytest.raises(SystemExit, match=reason):
            index.join([release, tmp_path / second], tmp_path / "index", None)
    with pytest.raises(SystemExit, match="folder of its own"):
        index.join([release, tmp_path / "older"], tmp_path / "older", None)


def test_a_pushed_image_keeps_signatures_and_attestations(signed, tmp_path):
    if not (COSIGN and shutil.which("skopeo") and shutil.which("docker-registry")):
        pytest.skip("needs cosign, skopeo and docker-registry")
    release, private, public = signed
    ours = Layout(release / "swift-etcd")
    other_machines_image(ours, tmp_path / "other")
    (tmp_path / "index/swift-etcd-dev").mkdir(parents=True)
    output("make", "-C", ROOT, "release-index", f"RELEASES={release} {tmp_path}/other", f"KEY={private}", f"INDEX={tmp_path}/index")
    assert os.listdir(tmp_path / "index") == ["swift-etcd"]
    address, log = f"127.0.0.1:{ports()[0]}", tmp_path / "log"
    (tmp_path / "config.yml").write_text(json.dumps(
        {"version": "0.1", "storage": {"filesystem": {"rootdirectory": str(tmp_path / "store")}}, "http": {"addr": address}}))
    settings = tmp_path / ".config/containers/registries.conf"
    settings.parent.mkdir(parents=True)
    settings.write_text(f'[[registry]]\nlocation = "{address}"\ninsecure = true\n')
    with log.open("w") as file:
        registry = subprocess.Popen(["docker-registry", "serve", tmp_path / "config.yml"], stdout=file, stderr=file)
    try:
        deadline = time.monotonic() + 60
        while "listening on" not in log.read_text():
            assert registry.poll() is None and time.monotonic() < deadline, log.read_text()
            time.sleep(0.05)
        for name, folder in [("etcd", release), ("both", tmp_path / "index")]:
            printed = output(
                sys.executable, "-B", "-m", "imagetool", "push", f"{address}/{name}",
                HOME=str(tmp_path), IMAGE_RELEASE=str(folder), PYTHONPATH=str(ROOT / "container"), **advisories.database(tmp_path))
            assert printed == f"{address}/{name}@{Layout(folder / 'swift-etcd').image()['digest']}\n"
        for name in [f"etcd:v{recipe.VERSION}", f"both:{recipe.VERSION}-0", f"both@{ours.image()['digest']}"]:
            output(COSIGN, "verify", "--key", public, *OFFLINE, f"{address}/{name}")
        for kind in ATTESTATIONS:
            output(COSIGN, "verify-attestation", "--type", kind, "--key", public, *OFFLINE, f"{address}/etcd:{recipe.VERSION}")
        joined = json.loads(output("skopeo", "inspect", "--raw", f"docker://{address}/both:{recipe.VERSION}", HOME=str(tmp_path)))
        assert [image["platform"]["architecture"] for image in joined["manifests"]] == ["amd64", "arm64"]
    finally:
        registry.kill()
        registry.wait()


def test_the_package_is_newer_than_one_with_etcds_number(release):
    version = output("dpkg-deb", "-f", release / f"swift-etcd_{recipe.VERSION}-1_{recipe.ARCHITECTURE}.deb", "Version").strip()
    assert version == f"1:{recipe.PROJECT_VERSION.replace('-', '~')}-1"
    output("dpkg", "--compare-versions", version, "gt", "3.7.1-1")


def test_the_programs_of_the_tar_archive_run(release, tmp_path):
    (archive,) = release.glob("*.tar.gz")
    assert archive.name in (release / "SHA256SUMS").read_text()
    output("tar", "-xf", archive, "--strip-components=1", "-C", tmp_path)
    assert output(tmp_path / "etcd", "--version").endswith(f"swift-etcd Version: {recipe.PROJECT_VERSION}\n")
    assert output(tmp_path / "etcdutl", "version").startswith("etcdutl version: ")


def test_the_release_has_the_symbols_that_its_programs_lack(release):
    (symbols,) = release.glob("*.symbols.gz")
    assert symbols.name in (release / "SHA256SUMS").read_text()
    assert b"crash_handler" in gzip.decompress(symbols.read_bytes())
    assert b"crash_handler" not in gzip.decompress(next(release.glob("*.tar.gz")).read_bytes())


def inside(root, script):
    """Runs a script in `root`, with a network of its own. All its processes end with it."""
    return output(
        "unshare", "--net", "sh", "-c", 'ip link set lo up && exec "$@"', "sh",
        "unshare", "--pid", "--kill-child", f"--root={root}", "--mount-proc",
        "env", "-i", "PATH=/usr/sbin:/usr/bin:/sbin:/bin", "/bin/sh", "-ec", script)


def serves(root, folder):
    """Whether the programs in `folder` start a member with etcd's defaults, and store a key."""
    return inside(root, f"""
        cd "$(mktemp -d)"
        {folder}/etcd 2>log &
        until {folder}/etcdctl endpoint health; do kill -0 $! || {{ cat log; exit 1; }}; sleep 0.1; done
        {folder}/etcdctl put key value
        {folder}/etcdctl get key""").endswith("OK\nkey\nvalue\n")


def test_archive_and_upgraded_package_work_on_a_clean_debian(release, tmp_path):
    base = recipe.WORK / "debian-base.tar"
    if os.geteuid() != 0 or not base.exists():
        pytest.skip("needs root, and the Debian that `make image` installs for the -dev image")
    output("tar", "-xf", base, "-C", tmp_path)
    # An installer or a container runtime would write this file.
    (tmp_path / "etc/hosts").write_text("127.0.0.1 localhost\n")
    output("tar", "-xf", next(release.glob("*.tar.gz")), "--strip-components=1", "-C", tmp_path / "opt")
    assert serves(tmp_path, "/opt")
    shutil.copy(next(release.glob("*.deb")), tmp_path / "new.deb")
    shutil.copy(packages.download("systemd-standalone-sysusers"), tmp_path / "sysusers.deb")
    # The same package under etcd's number stands for the one to be upgraded.
    script = """
        dpkg-deb -R new.deb old && sed -i 's/^Version: .*/Version: 3.7.1-1/' old/DEBIAN/control && dpkg-deb -Znone -b old old.deb &&
        apt-get install -y ./old.deb ./sysusers.deb && echo ETCD_NAME=kept >>/etc/default/etcd &&
        stat -c 'installed %a %U:%G' /etc/default/etcd && chown root:root /etc/default/etcd && chmod 644 /etc/default/etcd &&
        apt-get install -y ./new.deb && stat -c 'upgraded %a %U:%G' /etc/default/etcd &&
        chroot --userspec=etcd / tail -1 /etc/default/etcd && dpkg-query -W swift-etcd && etcdctl version"""
    text = inside(tmp_path, script)
    assert "installed 640 root:etcd\n" in text and "upgraded 640 root:etcd\n" in text
    assert f"ETCD_NAME=kept\nswift-etcd\t1:{recipe.PROJECT_VERSION.replace('-', '~')}-1\netcdctl version: " in text
    assert serves(tmp_path, "/usr/bin")
    # What the operator has chosen stays.
    for choice, left in [("chmod 600", "600"), ("dpkg-statoverride --update --add root root 644", "644"), ("rm", "")]:
        script = f"{choice} /etc/default/etcd; /var/lib/dpkg/info/swift-etcd.postinst configure; find /etc/default -name etcd -printf %m"
        assert inside(tmp_path, script) == left


def test_the_nightly_pins_leave_the_checkout_alone(tmp_path):
    steps = yaml.safe_load((ROOT / ".github/workflows/release.yml").read_text())["jobs"]["build"]["steps"]
    (nightly,) = [step["run"] for step in steps if "schedule" in step.get("if", "")]
    locks = sorted(recipe.CONTAINER.glob("*.lock.json"))
    before = [path.stat().st_mtime_ns for path in locks]
    output("env", "-C", ROOT, "bash", "-ec", nightly, RUNNER_TEMP=str(tmp_path), GITHUB_ENV=str(tmp_path / "variables"))
    assert [path.stat().st_mtime_ns for path in locks] == before
    lock = re.fullmatch(r"IMAGE_DEBIAN_LOCK=(.+)\n", (tmp_path / "variables").read_text())[1]
    with open(lock) as file:
        assert {pin["name"] for pin in json.load(file)["packages"]} == set(packages.names())


def test_the_published_lock_gives_the_same_layer(release, distroless):
    script = "from imagetool import layout, packages, programs, rootfs\n"
    script += "print(layout.digest(rootfs.distroless(packages.fetch()).tar(programs.source_date())))"
    digest = output(
        sys.executable, "-B", "-c", script, PYTHONPATH=str(recipe.CONTAINER), IMAGE_ALLOW_NEWER="",
        IMAGE_DEBIAN_LOCK=str(release / "swift-etcd.debian-lock.json"))
    assert distroless.load(distroless.load(distroless.image())["config"])["rootfs"]["diff_ids"] == [digest.strip()]


@pytest.mark.parametrize("text, reason", [("", "cannot be read"), ("{}", "cannot be read"), ('{"packages": []}', "does not pin")])
def test_a_wrong_lock_is_named(tmp_path, monkeypatch, text, reason):
    (tmp_path / "lock").write_text(text)
    monkeypatch.setattr(packages, "LOCK", tmp_path / "lock")
    with pytest.raises(SystemExit, match=f"lock {reason}"):
        packages.fetch()


def test_an_archive_that_does_not_answer_is_asked_once(tmp_path, monkeypatch, request):
    tries = []

    def fail():
        tries.append(True)
        raise SystemExit("apt-get update has failed")

    monkeypatch.setattr(packages, "CACHE", tmp_path)
    monkeypatch.setattr(packages.archive, "sources", fail)
    monkeypatch.setenv("IMAGE_ALLOW_NEWER", "1")
    packages.current_archive.cache_clear()
    request.addfinalizer(packages.current_archive.cache_clear)
    assert packages.fetch(must=False) == []
    with pytest.raises(SystemExit, match="apt does not reach Debian's archive"):
        packages.fetch()
    assert len(tries) == 1


def test_the_workflows_are_valid():
    output(tool("actionlint"), "-shellcheck=", "-pyflakes=", *(ROOT / ".github/workflows").glob("*.yml"))
