"""Builds the programs reproducibly: the directory of the build makes no difference."""

import json
import os
import re
import shutil
import subprocess
import sys
import tempfile

from . import packages, recipe, swift_pins
from .recipe import BUILD, ROOT, WORK

SOURCES = BUILD / "source"
SCRATCH = BUILD / "swift"
PROGRAMS = WORK / "programs"
# The names of the functions, for reading the stack of a crash.
SYMBOLS = PROGRAMS / "etcd.symbols"
ARCHIVES = BUILD / "archives"

LOCK = recipe.CONTAINER / "swift-packages.lock.json"
RESOLVED = SOURCES / "Package.resolved"
FUNCTION_ORDER = SOURCES / "container/function-order.txt"

# This section differs between builds of the same code, and is therefore removed.
UNSTABLE_SECTION = ".swift_modhash"


def git(*arguments):
    return subprocess.run(["git", "-C", str(ROOT), *arguments], check=True, capture_output=True, text=True).stdout.strip()


def revision():
    """The commit, with "-dirty" if there are changed or untracked files."""
    return git("rev-parse", "HEAD") + ("-dirty" if git("status", "--porcelain") else "")


def source_date():
    """The time of the commit in seconds since 1970. The build uses no other time."""
    return int(os.environ.get("SOURCE_DATE_EPOCH") or git("log", "-1", "--format=%ct"))


def build(debian):
    """Builds and strips the programs into PROGRAMS, linked with archives of the fetched `debian` packages. The programs
    are one file with three names."""
    copy_sources()
    relink = take_archives(debian)
    product = SCRATCH / "release" / recipe.PRODUCT
    # SwiftPM does not know that the linker reads this list.
    if relink or (product.exists() and product.stat().st_mtime < FUNCTION_ORDER.stat().st_ctime):
        product.unlink(missing_ok=True)
    compile_product(recipe.PRODUCT)
    check_pins()
    PROGRAMS.mkdir(parents=True, exist_ok=True)
    # The simulator in this folder may be in use.
    for name in recipe.PROGRAMS:
        (PROGRAMS / name).unlink(missing_ok=True)
    first, *others = recipe.PROGRAMS
    strip(product, PROGRAMS / first)
    for name in others:
        (PROGRAMS / name).hardlink_to(PROGRAMS / first)


def compile_product(name: str) -> None:
    subprocess.run([*swift(), "build", *flags(), "--product", name], check=True, cwd=SOURCES, env=environment())


def add(name: str) -> None:
    """Adds another product of Package.swift to the built PROGRAMS. It shares their compiled modules."""
    compile_product(name)
    shutil.copy(SCRATCH / "release" / name, PROGRAMS / name)


def swift():
    return os.environ.get("SWIFT", "swift").split()


def flags():
    mapping = f"{BUILD}=/src"
    return [
        "-c", "release", "--static-swift-stdlib", "--disable-local-rpath", "--scratch-path", str(SCRATCH),
        # No paths of the build directory and no debugging information.
        *swiftc("-gnone", "-file-prefix-map", mapping), *clang("-g0", f"-ffile-prefix-map={mapping}"),
        # Only the tests, which are built without this flag, check for overlapping access to memory.
        *swiftc("-enforce-exclusivity=unchecked"),
        # Removes unused functions, merges identical ones, and exports no symbols.
        *swiftc("-Xfrontend", "-function-sections"), *clang("-ffunction-sections", "-fdata-sections"),
        *swiftc("-use-ld=lld"),
        *each("-Xlinker", "--gc-sections", "--icf=all", "--no-export-dynamic", "-z", "pack-relative-relocs"),
        *each("-Xlinker", "--build-id=none", "-z", "relro", "-z", "now"),
        *each("-Xlinker", f"--symbol-ordering-file={FUNCTION_ORDER}", "--no-warn-symbol-ordering"),
        # The linker finds the archives here before the shared libraries of the same names.
        *swiftc(f"-L{ARCHIVES}"),
    ]


def each(flag, *words):
    return [part for word in words for part in (flag, word)]


def swiftc(*words):
    return each("-Xswiftc", *words)


def clang(*words):
    """For C and C++."""
    return [*each("-Xcc", *words), *each("-Xcxx", *words)]


def environment():
    """The variables of the build: pkg-config finds the archives instead of the system's libraries."""
    # SwiftPM plans the whole build again if any variable has changed, and those of make differ from target to target.
    kept = {name: value for name, value in os.environ.items() if not name.startswith(("MAKE", "MFLAGS"))}
    return {**kept, "PKG_CONFIG_PATH": str(ARCHIVES), "SWIFT_ETCD_PROGRAMS": "1"}


def copy_sources():
    """Copies the files that git does not ignore, and adds the locked versions of the Swift packages. Unchanged files keep
    their times, so that they are not compiled again."""
    tracked = subprocess.run(
        ["git", "-C", str(ROOT), "ls-files", "-z", "--cached", "--others", "--exclude-standard"],
        check=True, capture_output=True).stdout.decode().split("\0")
    wanted = {RESOLVED}
    for name in filter(None, tracked):
        source, target = ROOT / name, SOURCES / name
        if not source.is_file():
            continue
        wanted.add(target)
        if not target.exists() or target.read_bytes() != source.read_bytes():
            target.parent.mkdir(parents=True, exist_ok=True)
            shutil.copy2(source, target)
    for old in [path for path in SOURCES.rglob("*") if path.is_file() and path not in wanted]:
        old.unlink()
    swift_pins.write_resolved(RESOLVED, locked())


def locked():
    return json.loads(LOCK.read_text())["pins"]


def linked():
    """The locked packages that are part of the programs."""
    return [pin for pin in locked() if pin["identity"] not in recipe.UNLINKED]


def repository(pin: dict[str, str]) -> str:
    """The location of a Swift package, without scheme and suffix."""
    return pin["location"].removeprefix("https://").removesuffix(".git")


def commit(identity: str) -> str:
    """The commit of a Swift package that the programs were built from."""
    return swift_pins.read_resolved(RESOLVED)[identity]["revision"]


def check_pins() -> None:
    """Warns of Swift packages that differ from the lock file. With IMAGE_EXACT=1, as for a release, it fails instead."""
    if found := swift_pins.differences(locked(), swift_pins.read_resolved(RESOLVED), checkout):
        message = f"{'; '.join(found)}. `make image-update-lock` rewrites {LOCK.name}"
        if os.environ.get("IMAGE_EXACT") == "1":
            raise SystemExit(message)
        print(f"warning: {message}", file=sys.stderr)


def take_archives(debian):
    """Copies the static archives into a directory that the linker searches first. Returns whether one has changed."""
    ARCHIVES.mkdir(parents=True, exist_ok=True)
    changed = False
    for package in debian:
        if archive := recipe.LINKED_ARCHIVES.get(package["name"]):
            data = next(data for path, (_, data) in packages.content(package).items() if path.endswith(f"/{archive}"))
            data = with_renamed_imports(data)
            if not (ARCHIVES / archive).is_file() or (ARCHIVES / archive).read_bytes() != data:
                (ARCHIVES / archive).unlink(missing_ok=True)
                (ARCHIVES / archive).write_bytes(data)
                changed = True
            for name in recipe.PKG_CONFIG_NAMES.get(archive, []):
                (ARCHIVES / f"{name}.pc").write_text(
                    f"Name: {name}\nDescription: {archive}\nVersion: {package['version'].split(':')[-1]}\n"
                    f"Libs: -L{ARCHIVES} -l{archive.removeprefix('lib').removesuffix('.a')}\n")
    return changed


def with_renamed_imports(archive: bytes) -> bytes:
    renamings = [f"--redefine-sym={old}={new}" for old, new in recipe.RENAMED_IMPORTS.items()]
    with tempfile.TemporaryDirectory() as folder:
        path = recipe.Path(folder, "archive.a")
        path.write_bytes(archive)
        subprocess.run([toolchain() / "bin/llvm-objcopy", *renamings, path], check=True)
        return path.read_bytes()


def strip(source, target):
    # The toolchain's own objcopy: GNU's loses the linker's data for read-only relocations.
    tool = toolchain() / "bin/llvm-objcopy"
    for flag, output in [("--strip-all", target), ("--only-keep-debug", SYMBOLS)]:
        subprocess.run([str(tool), flag, f"--remove-section={UNSTABLE_SECTION}", str(source), str(output)], check=True)
    target.chmod(0o755)
    SYMBOLS.chmod(0o644)


def checkout(identity):
    """The directory of a Swift package's sources."""
    return next(path for path in (SCRATCH / "checkouts").iterdir() if path.name.lower() == identity)


def bundled():
    """(name, version, licence, package URL) of the third-party code in Swift packages."""
    for name, identity, file, pattern, license, location in recipe.BUNDLED:
        found = re.search(pattern, (checkout(identity) / file).read_text(), re.DOTALL)
        if not found:
            raise SystemExit(f"{identity}: {file} does not tell the version of {name} any more")
        version = ".".join(found.groups())
        yield name, version, license, location + version


def license_files():
    """(package, file) of the licences and notices that go with the linked Swift packages and Swift itself."""
    for pin in linked():
        for path in sorted(checkout(pin["identity"]).iterdir()):
            if path.is_file() and path.name.upper().startswith(("LICENSE", "NOTICE")):
                yield pin["identity"], path
    license = toolchain() / "share/swift/LICENSE.txt"
    if license.exists():
        yield "swift", license


def toolchain():
    """The directory that Swift is installed in."""
    return recipe.Path(os.path.realpath(shutil.which("swift") or "")).parents[1]


def swift_version():
    text = subprocess.run([*swift(), "--version"], check=True, capture_output=True, text=True).stdout
    return re.search(r"Swift version (\S+)", text).group(1)


def update_lock():
    """Rewrites the lock file of the Swift packages with the newest versions that Package.swift allows."""
    copy_sources()
    RESOLVED.unlink()
    subprocess.run([*swift(), "package", "--scratch-path", str(SCRATCH), "update"], check=True, cwd=SOURCES)
    known = {pin["identity"]: pin["license"] for pin in locked()}
    pins = [
        {
            "identity": identity, "location": pin["location"], "version": pin["version"],
            "sha256": swift_pins.files_hash(checkout(identity)), "license": known.get(identity, "NOASSERTION"),
        }
        for identity, pin in swift_pins.read_resolved(RESOLVED).items()
    ]
    LOCK.write_text(json.dumps({"pins": pins}, indent=2) + "\n")
