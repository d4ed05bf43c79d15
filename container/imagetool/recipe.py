"""The contents of the image. All programs, users, directories and settings are defined only here."""

import os
import platform
import re
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
CONTAINER = ROOT / "container"
WORK = ROOT / ".build-image"  # everything that is built; git ignores it
# Where the programs are compiled. Clones that name the same folder, one after the other, compile only what differs between them.
BUILD = Path(os.environ.get("IMAGE_BUILD") or WORK).absolute()
# The published files: layouts, docker archives, SBOMs, the Debian package.
RELEASE = Path(os.environ.get("IMAGE_RELEASE", WORK / "release"))

# The programs of the image and the Debian package: three names for one file, which is this product of Package.swift.
PRODUCT = "etcd-programs"
PROGRAMS = ["etcd", "etcdctl", "etcdutl"]

IMAGE_NAME = "swift-etcd"
TITLE = "swift-etcd"
DESCRIPTION = "etcd 3.7 in Swift: a distributed, reliable key-value store"
VERSION = "3.7.1"  # etcd's, for tags and file names
VERSION_FILE = ROOT / "Sources/Server/EtcdServerConfiguration/ProjectVersion.swift"
PROJECT_VERSION = re.search(r'projectVersion = "(.+)"', VERSION_FILE.read_text())[1]


def usual_tags(etcd_version: str, project_version: str) -> list[str]:
    """etcd-operator asks for the second form, and kubeadm for the third."""
    return [etcd_version, f"v{etcd_version}", f"{etcd_version}-0", project_version]


TAGS = usual_tags(VERSION, PROJECT_VERSION)
LICENSES = "Apache-2.0"
SOURCE = os.environ.get("IMAGE_SOURCE", "")  # address of the repository, for the label; set by the publisher
DEBIAN_NAME, DEBIAN_NUMBER = "trixie", "13"

# Debian's and OCI's name of each architecture -> the kernel's name, and the path at which programs expect their loader.
ARCHITECTURES = {"amd64": ("x86_64", "lib64/ld-linux-x86-64.so.2"), "arm64": ("aarch64", "lib/ld-linux-aarch64.so.1")}
# Everything is built for the machine that builds it.
ARCHITECTURE = next((name for name, (machine, _) in ARCHITECTURES.items() if machine == platform.machine()), None)
if ARCHITECTURE is None:
    raise SystemExit(f"images and packages are built on {' or '.join(ARCHITECTURES)}, and this machine is {platform.machine()}")
LIBRARIES = f"lib/{platform.machine()}-linux-gnu"
LOADER = ARCHITECTURES[ARCHITECTURE][1]

USER, USER_ID = "etcd", 65532
DATA_DIRECTORY = "/var/lib/etcd"
PORTS = ["2379/tcp", "2380/tcp"]

# The largest size of the distroless image's compressed layer, in bytes. It is meant to catch mistakes, such as programs with symbols.
SIZE_BUDGET = 20 * 1024 * 1024

# Debian packages, and the files that the distroless image takes from them, as prefixes of paths. The lock file pins version and
# sha256 of each.
RUNTIME_FILES = {
    # Scanners learn from these files whose advisories apply. Without them they report nothing, whatever the image contains.
    "base-files": ["etc/debian_version", "etc/os-release", "usr/lib/os-release"],
    "libc6": [
        f"usr/{LIBRARIES}/{os.path.basename(LOADER)}",
        f"usr/{LIBRARIES}/libc.so.6",
        f"usr/{LIBRARIES}/libm.so.6",
        f"usr/{LIBRARIES}/libresolv.so.2",
        f"usr/{LOADER}",
    ],
    # The C library itself loads it when a thread ends.
    "libgcc-s1": [f"usr/{LIBRARIES}/libgcc_s.so.1"],
    "ca-certificates": ["usr/share/ca-certificates/mozilla/"],
    "tzdata": ["usr/share/zoneinfo/"],
    # Older names, such as US/Pacific.
    "tzdata-legacy": ["usr/share/zoneinfo/"],
}

# An entry in the distroless image's list of packages, which depends on all others. Our statements about Debian's packages are made for
# it, so that scanners apply them to no other image. Trivy knows the image's own digest only when it reads from a registry.
DISTROLESS_PACKAGE: str = "swift-etcd-distroless"
# With a tilde, dpkg sorts a candidate before its release.
DPKG_VERSION: str = PROJECT_VERSION.replace("-", "~")

# It has the licence of GCC's libraries, and no code. So it is pinned, but it is no component.
GCC_LICENSE_PACKAGE: str = "gcc-14-base"

# Libraries that are linked into the programs from Debian's static archives: package -> archive.
LINKED_ARCHIVES = {
    "libnghttp2-dev": "libnghttp2.a",
    "zlib1g-dev": "libz.a",
    "libcrypt-dev": "libcrypt.a",
    "libyaml-dev": "libyaml.a",
    "libstdc++-14-dev": "libstdc++.a",
}

# The package and the tar archive also run on Debian 12, whose glibc 2.36 lacks the first of these functions. It differs from the second
# only in that it takes the prefix 0b for binary numbers.
RENAMED_IMPORTS: dict[str, str] = {"__isoc23_strtoul": "strtoul"}

# Swift packages that are not part of the programs. Only `EtcdClientServiceLifecycle` uses them.
UNLINKED = {"swift-async-algorithms", "swift-service-lifecycle"}

# Third-party code in Swift packages, for the SBOMs: name, Swift package, its file with the version, pattern that finds the
# version, licence, package URL.
BUNDLED = [
    ("boringssl-of-swift-nio-ssl", "swift-nio-ssl", "Sources/CNIOBoringSSL/hash.txt", r"revision ([0-9a-f]{40})",
     "Apache-2.0", "pkg:github/google/boringssl@"),
    ("boringssl-of-swift-crypto", "swift-crypto", "Sources/CCryptoBoringSSL/hash.txt", r"revision ([0-9a-f]{40})",
     "Apache-2.0", "pkg:github/google/boringssl@"),
    ("llhttp-of-swift-nio", "swift-nio", "Sources/CNIOLLHTTP/include/c_nio_llhttp.h",
     r"VERSION_MAJOR (\d+)\s.*VERSION_MINOR (\d+)\s.*VERSION_PATCH (\d+)\s", "MIT", "pkg:github/nodejs/llhttp@"),
]

# The names that Package.swift passes to pkg-config, by archive.
PKG_CONFIG_NAMES = {"libnghttp2.a": ["libnghttp2"], "libz.a": ["zlib"], "libyaml.a": ["yaml-0.1"]}

# The defaults of etcd in the image. ImageDefaults.swift explains their format, and why they are not flags.
DEFAULTS = "; ".join([
    f"data-dir={DATA_DIRECTORY}",
    "listen-client-urls=http://0.0.0.0:2379 advertise-client-urls=http://localhost:2379",
    "listen-peer-urls=http://0.0.0.0:2380",
])
ENVIRONMENT = [
    "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin",
    "SSL_CERT_FILE=/etc/ssl/certs/ca-certificates.crt",
    f"SWIFT_ETCD_DEFAULTS={DEFAULTS}",
]
