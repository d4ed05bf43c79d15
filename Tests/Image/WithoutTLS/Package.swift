// swift-tools-version: 6.2
import PackageDescription

let package = Package(
    name: "WithoutTLS",
    platforms: [.macOS(.v15)],
    // outside.sh fills in the address.
    dependencies: [.package(url: "ADDRESS", from: "1.0.0", traits: [])],
    targets: [.executableTarget(name: "without-tls", dependencies: [.product(name: "EtcdClient", package: "swift-etcd")], path: "Sources")]
)
