"""Tests the libraries in programs that use other packages, too.

SwiftPM requires unique target names among all packages of a program, including targets that the program does not use. Only
loading the whole graph shows a conflict; `swift package resolve` does not."""

import shutil
import subprocess
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[2]
MANIFEST = f"""// swift-tools-version: 6.2
import PackageDescription

let package = Package(
    name: "App",
    dependencies: [
        .package(name: "swift-etcd", path: "{ROOT}"),
        .package(url: "https://github.com/apple/swift-metrics.git", from: "2.0.0"),
        .package(url: "https://github.com/apple/swift-distributed-tracing.git", from: "1.0.0"),
    ],
    targets: [
        .executableTarget(
            name: "App",
            dependencies: [
                .product(name: "EtcdClient", package: "swift-etcd"),
                .product(name: "EtcdClientServiceLifecycle", package: "swift-etcd"),
                .product(name: "EtcdServer", package: "swift-etcd"),
                .product(name: "EtcdRaft", package: "swift-etcd"),
                .product(name: "Metrics", package: "swift-metrics"),
                .product(name: "Tracing", package: "swift-distributed-tracing"),
            ])
    ])
"""


def dependencies(package, scratch):
    """Loads the graph of a package. `scratch` is its build folder."""
    if not scratch.exists():
        scratch.mkdir(parents=True)
        # Copies the packages that the project has already fetched, so that they are not fetched again.
        for name in ("checkouts", "repositories", "workspace-state.json"):
            if (ROOT / ".build" / name).exists():
                subprocess.run(["cp", "-a", ROOT / ".build" / name, scratch], check=True)
    if (ROOT / "Package.resolved").exists() and not (package / "Package.resolved").exists():
        shutil.copy(ROOT / "Package.resolved", package)
    done = subprocess.run(
        ["swift", "package", "--package-path", package, "--scratch-path", scratch, "show-dependencies"],
        capture_output=True, text=True, timeout=600)
    assert done.returncode == 0, done.stderr
    return done.stdout


@pytest.mark.skipif(not shutil.which("swift"), reason="no swift")
def test_a_program_can_use_metrics_and_tracing_beside_the_libraries():
    package = ROOT / ".build/package-graph"
    (package / "Sources/App").mkdir(parents=True, exist_ok=True)
    (package / "Sources/App/main.swift").touch()
    (package / "Package.swift").write_text(MANIFEST)
    found = dependencies(package, package / ".build")
    assert "swift-metrics" in found and "swift-distributed-tracing" in found


@pytest.mark.skipif(not shutil.which("swift"), reason="no swift")
@pytest.mark.parametrize("example", sorted(path.parent.name for path in ROOT.glob("Examples/*/Package.swift")))
def test_the_graphs_of_the_examples_load(example):
    assert "swift-protobuf" in dependencies(ROOT / "Examples" / example, ROOT / ".build/example-graphs")
