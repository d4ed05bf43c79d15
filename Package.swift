// swift-tools-version: 6.2
import Foundation
import PackageDescription

// The name of every target begins with `Etcd` or `CEtcd`, because SwiftPM requires names that are unique among all packages of a
// program.

let strict: [SwiftSetting] = [
    .swiftLanguageMode(.v6),
    .enableUpcomingFeature("ExistentialAny"),
    .enableUpcomingFeature("InternalImportsByDefault"),
    .enableUpcomingFeature("MemberImportVisibility"),
    .enableUpcomingFeature("NonisolatedNonsendingByDefault"),
]

let protobuf: Target.Dependency = .product(name: "SwiftProtobuf", package: "swift-protobuf")
let deque: Target.Dependency = .product(name: "DequeModule", package: "swift-collections")
let heap: Target.Dependency = .product(name: "HeapModule", package: "swift-collections")
let nioCore: Target.Dependency = .product(name: "NIOCore", package: "swift-nio")
let nioPosix: Target.Dependency = .product(name: "NIOPosix", package: "swift-nio")
let nioHTTP1: Target.Dependency = .product(name: "NIOHTTP1", package: "swift-nio")
let nioWebSocket: Target.Dependency = .product(name: "NIOWebSocket", package: "swift-nio")
let nioSSL: Target.Dependency = .product(name: "NIOSSL", package: "swift-nio-ssl")
let nioTLS: Target.Dependency = .product(name: "NIOTLS", package: "swift-nio")
let x509: Target.Dependency = .product(name: "X509", package: "swift-certificates")
let swiftASN1: Target.Dependency = .product(name: "SwiftASN1", package: "swift-asn1")
let crypto: Target.Dependency = .product(name: "Crypto", package: "swift-crypto")
let cryptoExtras: Target.Dependency = .product(name: "CryptoExtras", package: "swift-crypto")
let logging: Target.Dependency = .product(name: "Logging", package: "swift-log")
let coreMetrics: Target.Dependency = .product(name: "CoreMetrics", package: "swift-metrics")
let instrumentation: Target.Dependency = .product(name: "Instrumentation", package: "swift-distributed-tracing")
let tracing: Target.Dependency = .product(name: "Tracing", package: "swift-distributed-tracing")
let serviceLifecycle: Target.Dependency = .product(name: "ServiceLifecycle", package: "swift-service-lifecycle")
let certificatesIfTLS: Target.Dependency = .target(name: "EtcdCertificates", condition: .when(traits: ["TLS"]))
let nioSSLIfTLS: Target.Dependency = .product(name: "NIOSSL", package: "swift-nio-ssl", condition: .when(traits: ["TLS"]))

// No request to a member passes through these modules, so `make programs` compiles them for size. That takes a variable, because other
// packages cannot depend on one with unsafe flags.
let compiledForSize: Set<String> =
    ProcessInfo.processInfo.environment["SWIFT_ETCD_PROGRAMS"] == nil
    ? []
    : [
        "EtcdBackup", "EtcdBackupWriter", "EtcdCertificates", "EtcdCommandLineKit", "EtcdCondition", "EtcdDataDirectory", "EtcdKubernetes",
        "EtcdMemberTasks", "EtcdProgram", "EtcdRestore", "EtcdS3", "EtcdServerConfiguration", "EtcdStatusPage", "Etcdctl", "Etcdutl",
        "EtcdBackupThread", "EtcdProfiling", "EtcdServiceLookup", "EtcdClient",
    ]

func module(_ name: String, in folder: String, _ dependencies: [Target.Dependency]) -> Target {
    let settings = strict + (compiledForSize.contains(name) ? [.unsafeFlags(["-Osize"])] : [])
    return .target(name: name, dependencies: dependencies, path: "Sources/\(folder)/\(name)", swiftSettings: settings)
}

func program(_ name: String, in folder: String, _ dependencies: [Target.Dependency]) -> Target {
    .executableTarget(name: name, dependencies: dependencies, path: "Sources/\(folder)/\(name)", swiftSettings: strict)
}

func tests(
    _ name: String, in folder: String? = nil, _ dependencies: [Target.Dependency], exclude: [String] = []
) -> Target {
    .testTarget(
        name: name, dependencies: dependencies, path: folder.map { "Tests/\($0)/\(name)" } ?? "Tests/\(name)",
        exclude: exclude, swiftSettings: strict)
}

func cModule(_ name: String) -> Target {
    .target(name: name, path: "Sources/CLibraries/\(name)")
}

func cLibrary(_ name: String, pkgConfig: String? = nil, providers: [SystemPackageProvider]? = nil) -> Target {
    .systemLibrary(name: name, path: "Sources/CLibraries/\(name)", pkgConfig: pkgConfig, providers: providers)
}

// All modules, from the lowest layer to the highest. A module may depend only on those above it in this list.
// `Tests/EtcdTidyTests` checks this, and that source files import only the dependencies that are listed here for their module.
// `Documentation/ARCHITECTURE.md` describes each module. Every program and every binding to a C library is a module of its own.
// Other small modules have a comment that gives the reason.

let modules: [Target] = [
    cModule("CEtcdChecksum"),
    cModule("CEtcdProfiler"),
    cModule("CEtcdArguments"),
    cLibrary("CEtcdNGHTTP2", pkgConfig: "libnghttp2", providers: [.apt(["libnghttp2-dev"]), .yum(["libnghttp2-devel"])]),
    cLibrary("CEtcdZlib", pkgConfig: "zlib", providers: [.apt(["zlib1g-dev"]), .yum(["zlib-devel"])]),
    cLibrary("CEtcdSystem"),
    cLibrary("CEtcdCrypt", providers: [.apt(["libcrypt-dev"]), .yum(["libxcrypt-devel"])]),
    cLibrary("CEtcdYAML", pkgConfig: "yaml-0.1", providers: [.apt(["libyaml-dev"]), .yum(["libyaml-devel"])]),
    module("EtcdBase", in: "Core", ["CEtcdChecksum"]),
    module("EtcdWireFormat", in: "Core", ["EtcdBase"]),
    module("EtcdTracing", in: "Core", ["EtcdBase", "EtcdWireFormat"]),
    module("EtcdMetrics", in: "Core", []),
    module("EtcdAdmission", in: "Core", ["EtcdBase", deque, heap]),
    module("EtcdGoCompatibility", in: "Core", ["EtcdBase"]),
    // A separate module, so that the member's own modules cannot start threads.
    module("EtcdThreads", in: "Core", ["CEtcdSystem", "EtcdGoCompatibility", "EtcdBase"]),
    module("EtcdRaftMessages", in: "Messages", ["EtcdBase", "EtcdWireFormat"]),
    module("EtcdMessages", in: "Messages", ["EtcdBase", "EtcdWireFormat", protobuf]),
    module("EtcdFileIO", in: "Storage", ["EtcdBase", "CEtcdSystem"]),
    module("EtcdBackup", in: "Storage", ["EtcdBase", "EtcdWireFormat", "EtcdRaftMessages", "EtcdFileIO", crypto]),
    module("EtcdBBolt", in: "Storage", ["EtcdBase", "EtcdFileIO"]),
    module("EtcdBackend", in: "Storage", ["EtcdBase", "EtcdFileIO", "EtcdBBolt"]),
    module("EtcdMVCC", in: "Storage", ["EtcdBase", "EtcdWireFormat", "EtcdMessages", "EtcdBBolt", "EtcdBackend", heap]),
    module("EtcdRaft", in: "Consensus", ["EtcdBase", "EtcdGoCompatibility", "EtcdRaftMessages"]),
    module("EtcdWAL", in: "Consensus", ["EtcdBase", "EtcdWireFormat", "EtcdRaftMessages", "EtcdFileIO"]),
    module(
        "EtcdBackupWriter", in: "Member",
        ["EtcdBase", "EtcdRaftMessages", "EtcdFileIO", "EtcdBackup", "EtcdBBolt", "EtcdBackend", "EtcdMVCC", "EtcdWAL"]),
    module("EtcdLease", in: "Member", ["EtcdBase", "EtcdWireFormat"]),
    module("EtcdAuth", in: "Member", ["EtcdBase", "EtcdWireFormat"]),
    module("EtcdCondition", in: "Member", ["EtcdBase"]),
    module("EtcdMembership", in: "Member", ["EtcdBase", crypto]),
    module(
        "EtcdStateMachine", in: "Member",
        [
            "EtcdBase", "EtcdWireFormat", "EtcdRaftMessages", "EtcdMessages", "EtcdBBolt", "EtcdBackend", "EtcdMVCC", "EtcdLease",
            "EtcdAuth", "EtcdMembership", crypto,
        ]),
    module(
        "EtcdDataDirectory", in: "Member",
        [
            "EtcdBase", "EtcdWireFormat", "EtcdRaftMessages", "EtcdMessages", "EtcdFileIO", "EtcdBackup", "EtcdBBolt", "EtcdBackend",
            "EtcdRaft", "EtcdWAL", "EtcdMembership", "EtcdStateMachine", "EtcdCondition",
        ]),
    module(
        "EtcdReplica", in: "Member",
        [
            "EtcdBase", "EtcdWireFormat", "EtcdRaftMessages", "EtcdMessages", "EtcdFileIO", "EtcdBBolt", "EtcdBackend",
            "EtcdMVCC", "EtcdRaft", "EtcdWAL", "EtcdLease", "EtcdAuth", "EtcdMembership", "EtcdStateMachine", "EtcdAdmission",
            "EtcdCondition", "EtcdDataDirectory",
        ]),
    module(
        "EtcdRestore", in: "Member",
        [
            "CEtcdZlib", "EtcdBase", "EtcdWireFormat", "EtcdGoCompatibility", "EtcdRaftMessages", "EtcdMessages", "EtcdFileIO",
            "EtcdBackup", "EtcdBBolt", "EtcdBackend", "EtcdMVCC", "EtcdWAL", "EtcdMembership", "EtcdStateMachine", "EtcdCondition",
            "EtcdRaft", "EtcdDataDirectory", "EtcdReplica", crypto, "EtcdAdmission",
        ]),
    module(
        "EtcdMember", in: "Member",
        [
            "EtcdBase", "EtcdWireFormat", "EtcdTracing", "EtcdMetrics", "EtcdRaftMessages", "EtcdMessages", "EtcdBBolt", "EtcdBackend",
            "EtcdMVCC", "EtcdRaft", "EtcdLease", "EtcdAuth", "EtcdMembership", "EtcdStateMachine", "EtcdReplica", "EtcdAdmission", deque,
            "EtcdCondition", "EtcdBackup", "EtcdDataDirectory",
        ]),
    // A separate module, because these tasks wait in closures, and the member keeps its waiting requests as values.
    module(
        "EtcdMemberTasks", in: "Member",
        [
            "EtcdBase", "EtcdMessages", "EtcdFileIO", "EtcdBBolt", "EtcdMVCC", "EtcdRaft", "EtcdMembership", "EtcdReplica", "EtcdMember",
            "EtcdCondition", "EtcdBackup", "EtcdDataDirectory", "EtcdRestore",
        ]),
    // A separate module, because the client library and the member share it.
    module("EtcdHostLookup", in: "Network", [nioCore, nioPosix]),
    // A separate module, because etcdctl and the member share it. The client library must not need its C library.
    module("EtcdServiceLookup", in: "Network", ["CEtcdSystem"]),
    // A separate module, because the member and both proxies share it.
    module("EtcdListener", in: "Network", ["CEtcdSystem", "EtcdThreads", nioCore, nioPosix, "EtcdBase"]),
    module("EtcdHTTP2", in: "Network", ["CEtcdNGHTTP2", "CEtcdZlib", "EtcdBase", nioCore, "EtcdAdmission", deque]),
    module("EtcdHTTPClient", in: "Network", ["EtcdBase", "EtcdGoCompatibility", "EtcdHostLookup", nioCore, nioPosix, nioHTTP1, nioTLS]),
    module(
        "EtcdPeerTransport", in: "Network",
        [
            "EtcdBase", "EtcdWireFormat", "EtcdGoCompatibility", "EtcdRaftMessages", "EtcdRaft", "EtcdHTTPClient", nioCore, nioPosix,
            nioHTTP1, nioTLS, "EtcdAdmission",
        ]),
    module("EtcdCertificates", in: "Network", ["EtcdBase", "EtcdGoCompatibility", nioCore, nioSSL, swiftASN1, crypto, cryptoExtras]),
    module(
        "EtcdTransportSecurity", in: "Network",
        [
            "EtcdBase", "EtcdGoCompatibility", "EtcdHostLookup", "EtcdServiceLookup", "EtcdCertificates", nioCore, nioPosix, nioSSL, nioTLS,
            x509, swiftASN1, crypto, cryptoExtras, "EtcdFileIO",
        ]),
    module("EtcdGRPCClient", in: "Network", ["EtcdBase", "EtcdGoCompatibility", "EtcdHostLookup", nioCore, nioPosix]),
    module(
        "EtcdClient", in: "Client",
        [
            "EtcdBase", "EtcdMessages", "EtcdGRPCClient", protobuf, nioCore, nioPosix, logging, coreMetrics, instrumentation, tracing,
            certificatesIfTLS, nioSSLIfTLS,
        ]),
    // A separate module, so that only programs with a service group build swift-service-lifecycle.
    module("EtcdClientServiceLifecycle", in: "Client", ["EtcdClient", serviceLifecycle]),
    module("EtcdProfiling", in: "Server", ["CEtcdProfiler", "CEtcdZlib", "EtcdBase", "EtcdWireFormat", "EtcdGoCompatibility"]),
    module(
        "EtcdClientListener", in: "Network",
        [
            "EtcdBase", "EtcdWireFormat", "EtcdTracing", "EtcdMetrics", "EtcdGoCompatibility", "EtcdMessages", "EtcdMVCC", "EtcdRaft",
            "EtcdMembership", "EtcdStateMachine", "EtcdMember", "EtcdHTTP2", "EtcdProfiling", nioCore, nioHTTP1, nioWebSocket,
            "EtcdAdmission",
        ]),
    module("EtcdCredentials", in: "Server", ["CEtcdCrypt", "EtcdBase", "EtcdAuth", "EtcdCertificates", crypto, cryptoExtras]),
    module("EtcdTraceExport", in: "Server", ["EtcdBase", "EtcdTracing", "EtcdGRPCClient", nioCore, nioPosix]),
    module("EtcdServerLog", in: "Server", ["CEtcdArguments", "CEtcdZlib", "EtcdBase", "EtcdGoCompatibility", "EtcdThreads"]),
    module(
        "EtcdServerConfiguration", in: "Server",
        ["CEtcdYAML", "EtcdBase", "EtcdGoCompatibility", "EtcdServerLog", "EtcdAdmission", "EtcdFileIO", "EtcdBackup"]),
    module(
        "EtcdS3", in: "Network",
        [
            "EtcdBase", "EtcdGoCompatibility", "EtcdThreads", "EtcdFileIO", "EtcdBackup", "EtcdHTTPClient", "EtcdCertificates",
            "EtcdServerConfiguration", nioCore, nioPosix, nioHTTP1, nioSSL, crypto, "EtcdAdmission",
        ]),
    module(
        "EtcdBackupThread", in: "Server",
        [
            "EtcdBackup", "EtcdBackupWriter", "EtcdBase", "EtcdFileIO", "EtcdGoCompatibility", "EtcdMetrics", "EtcdServerConfiguration",
            "EtcdServerLog", "EtcdThreads", nioCore, crypto, "EtcdS3", "EtcdCondition", "CEtcdSystem",
        ]),
    module(
        "EtcdStatusPage", in: "Server",
        [
            "EtcdBase", "EtcdClientListener", "EtcdCredentials", "EtcdGoCompatibility", "EtcdMember", "EtcdMembership", "EtcdMessages",
            "EtcdMetrics", "EtcdServerLog", "EtcdWireFormat", "EtcdAdmission", "EtcdCondition",
        ]),
    module(
        "EtcdAccessLog", in: "Server",
        [
            "EtcdBase", "EtcdClientListener", "EtcdHTTP2", "EtcdMessages", "EtcdMetrics", "EtcdServerConfiguration", "EtcdServerLog",
            "EtcdThreads", "EtcdWireFormat", nioCore,
        ]),
    module(
        "EtcdServer", in: "Server",
        [
            "CEtcdSystem", "EtcdBase", "EtcdWireFormat", "EtcdTracing", "EtcdMetrics", "EtcdThreads", "EtcdGoCompatibility",
            "EtcdRaftMessages", "EtcdMessages", "EtcdFileIO", "EtcdBBolt", "EtcdBackend", "EtcdMVCC", "EtcdRaft", "EtcdWAL", "EtcdLease",
            "EtcdAuth", "EtcdMembership", "EtcdStateMachine", "EtcdReplica", "EtcdMember", "EtcdHostLookup", "EtcdServiceLookup",
            "EtcdHTTP2", "EtcdPeerTransport", "EtcdTransportSecurity", "EtcdProfiling", "EtcdClientListener", "EtcdCredentials",
            "EtcdTraceExport", "EtcdServerLog", "EtcdServerConfiguration", "EtcdBackup", "EtcdListener", nioCore, nioPosix, nioHTTP1,
            "EtcdAdmission", "EtcdBackupThread", "EtcdStatusPage", "EtcdAccessLog", "EtcdCondition", "EtcdMemberTasks", "EtcdS3",
            "EtcdBackupWriter", "EtcdHTTPClient", "EtcdDataDirectory",
        ]),
    module("EtcdTCPGateway", in: "Server", ["EtcdBase", "EtcdHostLookup", "EtcdListener", nioCore, nioPosix]),
    module(
        "EtcdCommandLineKit", in: "Tools",
        ["CEtcdArguments", "CEtcdSystem", "EtcdBase", "EtcdGoCompatibility", "EtcdServerLog", "EtcdFileIO"]),
    module(
        "EtcdGRPCProxy", in: "Server",
        [
            "EtcdBase", "EtcdMetrics", "EtcdGoCompatibility", "EtcdMessages", "EtcdHostLookup", "EtcdServiceLookup", "EtcdHTTP2",
            "EtcdTransportSecurity", "EtcdClient", "EtcdProfiling", "EtcdServerLog", "EtcdServerConfiguration",
            "EtcdListener", "EtcdTCPGateway", "EtcdCommandLineKit", protobuf, nioCore, nioPosix, nioHTTP1, nioTLS, "EtcdAdmission",
            "EtcdHTTPClient",
        ]),
    module(
        "EtcdKubernetes", in: "Tools",
        [
            "EtcdBase", "EtcdThreads", "EtcdMessages", "EtcdFileIO", "EtcdCondition", "EtcdHTTPClient", "EtcdCertificates",
            "EtcdClient", "EtcdServerConfiguration", "EtcdCommandLineKit", protobuf, nioCore, nioPosix, nioHTTP1, nioSSL,
            "EtcdDataDirectory", "EtcdRestore",
        ]),
    module(
        "Etcdctl", in: "Tools",
        [
            "EtcdBase", "EtcdThreads", "EtcdGoCompatibility", "EtcdMessages", "EtcdServiceLookup", "EtcdClient",
            "EtcdCertificates", "EtcdServerLog", "EtcdServerConfiguration", "EtcdCommandLineKit", protobuf, nioCore, nioPosix, nioSSL,
            "EtcdHTTPClient", nioHTTP1, "EtcdFileIO", "EtcdBackup", "EtcdBBolt", "EtcdMVCC", "EtcdMembership",
            "EtcdCondition", "EtcdWireFormat", "EtcdS3", "EtcdKubernetes", "EtcdRestore", "EtcdAdmission", "EtcdStateMachine",
            "EtcdWAL", "EtcdAuth",
        ]),
    module(
        "Etcdutl", in: "Tools",
        [
            "EtcdBase", "EtcdWireFormat", "EtcdGoCompatibility", "EtcdRaftMessages", "EtcdMessages", "EtcdFileIO", "EtcdBackup",
            "EtcdBBolt", "EtcdBackend", "EtcdMVCC", "EtcdWAL", "EtcdMembership", "EtcdStateMachine", "EtcdReplica", "EtcdServerLog",
            "EtcdServerConfiguration", "EtcdCommandLineKit", "EtcdCertificates", "EtcdTransportSecurity", protobuf, crypto, "EtcdCondition",
            "EtcdS3", "EtcdDataDirectory", "EtcdRestore", "EtcdThreads", "EtcdAdmission",
        ]),
    module(
        "EtcdProgram", in: "Tools",
        [
            "CEtcdSystem", "EtcdBase", "EtcdGoCompatibility", "EtcdThreads", "EtcdFileIO", "EtcdListener", "EtcdTransportSecurity",
            "EtcdServerLog", "EtcdServerConfiguration", "EtcdServer", "EtcdCommandLineKit", "EtcdGRPCProxy", nioCore, "EtcdDataDirectory",
        ]),
    program("EtcdctlMain", in: "Tools", ["EtcdCommandLineKit", "Etcdctl"]),
    program("EtcdutlMain", in: "Tools", ["EtcdCommandLineKit", "Etcdutl"]),
    program("EtcdMain", in: "Tools", ["EtcdCommandLineKit", "EtcdProgram"]),
    program("EtcdProgramsMain", in: "Tools", ["EtcdCommandLineKit", "Etcdctl", "Etcdutl", "EtcdProgram"]),
    module("EtcdSimulatedDisk", in: "Testing", ["EtcdBase", "EtcdFileIO"]),
    module(
        "EtcdSimulation", in: "Testing",
        [
            "EtcdBase", "EtcdWireFormat", "EtcdRaftMessages", "EtcdMessages", "EtcdFileIO", "EtcdBBolt", "EtcdBackend", "EtcdMVCC",
            "EtcdRaft", "EtcdWAL", "EtcdLease", "EtcdAuth", "EtcdMembership", "EtcdStateMachine", "EtcdReplica", "EtcdMember",
            "EtcdSimulatedDisk", "EtcdAdmission", heap, "EtcdCondition", "EtcdMemberTasks", "EtcdBackup", "EtcdBackupWriter",
            "EtcdDataDirectory", "EtcdRestore",
        ]),
    program("EtcdSimulateMain", in: "Testing", ["EtcdMember", "EtcdSimulation"]),
    module("EtcdDataDriven", in: "Testing", []),
    module("EtcdRaftScenarios", in: "Testing", ["EtcdBase", "EtcdGoCompatibility", "EtcdRaftMessages", "EtcdRaft", "EtcdDataDriven"]),
    program("EtcdRaftScenariosMain", in: "Testing", ["EtcdRaftScenarios"]),

    tests("EtcdBaseTests", in: "Core", ["CEtcdChecksum", "EtcdBase", "EtcdGoCompatibility"]),
    tests("EtcdWireFormatTests", in: "Core", ["EtcdBase", "EtcdWireFormat"]),
    tests("EtcdTracingTests", in: "Core", ["EtcdBase", "EtcdWireFormat", "EtcdTracing"]),
    tests("EtcdMetricsTests", in: "Core", ["EtcdMetrics"]),
    tests("EtcdAdmissionTests", in: "Core", ["EtcdBase", "EtcdAdmission"]),
    tests("EtcdThreadsTests", in: "Core", ["EtcdThreads"]),
    tests("EtcdRaftMessagesTests", in: "Messages", ["EtcdBase", "EtcdWireFormat", "EtcdRaftMessages"]),
    tests("EtcdMessagesTests", in: "Messages", ["EtcdBase", "EtcdWireFormat", "EtcdMessages", protobuf]),
    tests("EtcdFileIOTests", in: "Storage", ["EtcdBase", "EtcdFileIO", "EtcdSimulatedDisk"]),
    tests(
        "EtcdBackupTests", in: "Storage",
        [
            "EtcdBase", "EtcdRaftMessages", "EtcdMessages", "EtcdFileIO", "EtcdBackup", "EtcdBBolt", "EtcdBackend", "EtcdMVCC",
            "EtcdLease", "EtcdStateMachine", "EtcdReplica", "EtcdSimulatedDisk", "EtcdRestore",
        ]),
    tests("EtcdBBoltTests", in: "Storage", ["EtcdBase", "EtcdFileIO", "EtcdBBolt", "EtcdSimulatedDisk"]),
    tests("EtcdBackendTests", in: "Storage", ["EtcdBase", "EtcdFileIO", "EtcdBBolt", "EtcdBackend", "EtcdSimulatedDisk"]),
    tests(
        "EtcdMVCCTests", in: "Storage",
        ["EtcdBase", "EtcdMessages", "EtcdFileIO", "EtcdBBolt", "EtcdBackend", "EtcdMVCC", "EtcdSimulatedDisk"]),
    tests(
        "EtcdRaftTests", in: "Consensus",
        ["EtcdBase", "EtcdGoCompatibility", "EtcdRaftMessages", "EtcdRaft", "EtcdDataDriven", "EtcdRaftScenarios"], exclude: ["Scenarios"]),
    tests(
        "EtcdWALTests", in: "Consensus", ["EtcdBase", "EtcdWireFormat", "EtcdRaftMessages", "EtcdFileIO", "EtcdWAL", "EtcdSimulatedDisk"]),
    tests("EtcdLeaseTests", in: "Member", ["EtcdBase", "EtcdLease"]),
    tests("EtcdAuthTests", in: "Member", ["EtcdBase", "EtcdAuth"]),
    tests("EtcdConditionTests", in: "Member", ["EtcdBase", "EtcdCondition"]),
    tests("EtcdMembershipTests", in: "Member", ["EtcdBase", "EtcdMembership"]),
    tests(
        "EtcdDataDirectoryTests", in: "Member",
        ["EtcdBase", "EtcdFileIO", "EtcdRaft", "EtcdCondition", "EtcdDataDirectory", "EtcdSimulatedDisk"]),
    tests(
        "EtcdRestoreTests", in: "Member",
        [
            "EtcdBase", "EtcdWireFormat", "EtcdRaftMessages", "EtcdMessages", "EtcdFileIO", "EtcdBackup", "EtcdBBolt", "EtcdBackend",
            "EtcdMVCC", "EtcdRaft", "EtcdWAL",
            "EtcdMembership", "EtcdStateMachine", "EtcdCondition", "EtcdDataDirectory", "EtcdReplica", "EtcdRestore", "EtcdSimulatedDisk",
        ]),
    tests(
        "EtcdReplicaTests", in: "Member",
        [
            "EtcdBase", "EtcdRaftMessages", "EtcdMessages", "EtcdFileIO", "EtcdBBolt", "EtcdBackend", "EtcdMVCC", "EtcdRaft", "EtcdWAL",
            "EtcdLease", "EtcdAuth", "EtcdMembership", "EtcdStateMachine", "EtcdReplica", "EtcdSimulatedDisk", "EtcdCondition",
            "EtcdDataDirectory", "EtcdAdmission",
        ]),
    tests(
        "EtcdMemberTests", in: "Member",
        [
            "EtcdBase", "EtcdRaftMessages", "EtcdMessages", "EtcdFileIO", "EtcdRaft", "EtcdBBolt", "EtcdBackend", "EtcdMVCC", "EtcdLease",
            "EtcdAuth", "EtcdMembership", "EtcdStateMachine", "EtcdReplica", "EtcdMember", "EtcdSimulatedDisk", protobuf, "EtcdAdmission",
            "EtcdCondition", "EtcdBackup", "EtcdDataDirectory",
        ]),
    tests("EtcdMemberTasksTests", in: "Member", ["EtcdBase", "EtcdMemberTasks"]),
    tests(
        "EtcdHostLookupTests", in: "Network", ["EtcdHostLookup", nioCore, nioPosix, .product(name: "NIOEmbedded", package: "swift-nio")]),
    tests("EtcdListenerTests", in: "Network", ["EtcdListener", nioCore, nioPosix]),
    tests("EtcdServiceLookupTests", in: "Network", ["EtcdServiceLookup"]),
    tests(
        "EtcdHTTP2Tests", in: "Network",
        [
            "CEtcdNGHTTP2", "CEtcdZlib", "EtcdBase", "EtcdHTTP2", nioCore, .product(name: "NIOEmbedded", package: "swift-nio"),
            "EtcdAdmission",
        ]),
    tests(
        "EtcdPeerTransportTests", in: "Network",
        [
            "EtcdBase", "EtcdGoCompatibility", "EtcdRaftMessages", "EtcdMembership", "EtcdPeerTransport", nioCore, nioPosix, nioHTTP1,
            .product(name: "NIOEmbedded", package: "swift-nio"), "EtcdHTTPClient",
        ]),
    tests(
        "EtcdTransportSecurityTests", in: "Network",
        [
            "EtcdBase", "EtcdCertificates", "EtcdTransportSecurity", "EtcdClient", nioCore, nioPosix, nioSSL, x509,
            swiftASN1, crypto, .product(name: "NIOEmbedded", package: "swift-nio"),
        ]),
    tests("EtcdGRPCClientTests", in: "Network", ["CEtcdNGHTTP2", "EtcdHostLookup", "EtcdGRPCClient", nioCore, nioPosix]),
    tests(
        "EtcdClientTests", in: "Client",
        [
            "EtcdBase", "EtcdMessages", "EtcdHTTP2", "EtcdClient", "EtcdClientServiceLifecycle", protobuf, nioCore,
            nioPosix, logging, coreMetrics, tracing, serviceLifecycle, .product(name: "UnixSignals", package: "swift-service-lifecycle"),
            .product(name: "InMemoryLogging", package: "swift-log"),
            .product(name: "InMemoryTracing", package: "swift-distributed-tracing"),
            .product(name: "MetricsTestKit", package: "swift-metrics"),
            .product(name: "ServiceLifecycleTestKit", package: "swift-service-lifecycle"),
        ]),
    tests("EtcdProfilingTests", in: "Server", ["CEtcdZlib", "EtcdBase", "EtcdWireFormat", "EtcdThreads", "EtcdProfiling"]),
    tests(
        "EtcdClientListenerTests", in: "Network",
        [
            "EtcdBase", "EtcdMessages", "EtcdMember", "EtcdHTTP2", "EtcdTransportSecurity", "EtcdClientListener", nioCore, nioPosix,
            nioHTTP1, nioWebSocket, .product(name: "NIOEmbedded", package: "swift-nio"), "EtcdAdmission",
        ]),
    tests("EtcdCredentialsTests", in: "Server", ["EtcdBase", "EtcdAuth", "EtcdCredentials", crypto, cryptoExtras, x509, swiftASN1]),
    tests("EtcdTraceExportTests", in: "Server", ["EtcdTracing", "EtcdTraceExport"]),
    tests("EtcdServerLogTests", in: "Server", ["CEtcdZlib", "EtcdBase", "EtcdGoCompatibility", "EtcdServerLog"]),
    tests(
        "EtcdServerConfigurationTests", in: "Server",
        ["EtcdBase", "EtcdGoCompatibility", "EtcdServerLog", "EtcdServerConfiguration", "EtcdAdmission"]),
    tests(
        "EtcdS3Tests", in: "Network",
        ["EtcdBase", "EtcdGoCompatibility", "EtcdBackup", "EtcdHTTPClient", "EtcdS3", nioHTTP1, "EtcdAdmission"]),
    tests(
        "EtcdServerTests", in: "Server",
        [
            "EtcdBase", "EtcdMetrics", "EtcdGoCompatibility", "EtcdRaftMessages", "EtcdMessages", "EtcdFileIO", "EtcdBackup",
            "EtcdBBolt", "EtcdBackend", "EtcdWAL", "EtcdRaft", "EtcdAuth", "EtcdReplica", "EtcdMember", "EtcdClient",
            "EtcdClientListener", "EtcdPeerTransport", "EtcdTransportSecurity", "EtcdServerLog", "EtcdServerConfiguration",
            "EtcdServer", "EtcdSimulatedDisk", "EtcdMembership", "EtcdWireFormat", nioCore, nioPosix,
            .product(name: "NIOEmbedded", package: "swift-nio"), serviceLifecycle, "EtcdAdmission", "EtcdBackupThread", "EtcdStatusPage",
            "EtcdAccessLog", "EtcdCondition", "EtcdBackupWriter", "EtcdHTTPClient", "EtcdDataDirectory", "EtcdStateMachine",
        ]),
    tests(
        "EtcdTCPGatewayTests", in: "Server",
        ["EtcdListener", "EtcdTCPGateway", nioCore, nioPosix, .product(name: "NIOEmbedded", package: "swift-nio")]),
    tests("EtcdCommandLineKitTests", in: "Tools", ["EtcdGoCompatibility", "EtcdCommandLineKit"]),
    tests(
        "EtcdGRPCProxyTests", in: "Server",
        [
            "EtcdBase", "EtcdMessages", "EtcdHTTP2", "EtcdClient", "EtcdServerLog", "EtcdCommandLineKit", "EtcdGRPCProxy", protobuf,
            "EtcdListener", nioCore, nioPosix,
        ]),
    tests(
        "EtcdKubernetesTests", in: "Tools",
        [
            "EtcdBase", "EtcdMessages", "EtcdFileIO", "EtcdCondition", "EtcdSimulatedDisk", "EtcdKubernetes", protobuf, "EtcdDataDirectory",
            "EtcdRestore",
        ]),
    tests(
        "EtcdctlTests", in: "Tools",
        [
            "EtcdBase", "EtcdGoCompatibility", "EtcdMessages", "EtcdClient", "EtcdServerLog", "EtcdCommandLineKit", "Etcdctl", protobuf,
            "EtcdFileIO", "EtcdSimulatedDisk", "EtcdCondition", "EtcdWireFormat",
        ]),
    tests(
        "EtcdutlTests", in: "Tools",
        [
            "EtcdBase", "EtcdRaftMessages", "EtcdMessages", "EtcdFileIO", "EtcdBackup", "EtcdBBolt", "EtcdBackend", "EtcdWAL",
            "EtcdMembership", "EtcdStateMachine", "EtcdReplica", "EtcdCommandLineKit", "Etcdutl", protobuf, "EtcdCondition", "EtcdRestore",
        ]),
    tests("EtcdSimulatedDiskTests", in: "Testing", ["EtcdBase", "EtcdFileIO", "EtcdSimulatedDisk"]),
    tests(
        "EtcdSimulationTests", in: "Testing", ["EtcdBase", "EtcdRaftMessages", "EtcdMessages", "EtcdAuth", "EtcdMember", "EtcdSimulation"]),
    tests("EtcdDataDrivenTests", in: "Testing", ["EtcdDataDriven"]),
    tests("EtcdTidyTests", []),
]

// `make fuzz` sets the variable for the fuzz targets. They need libFuzzer and are useless without it.
let fuzzing: [Target] =
    ProcessInfo.processInfo.environment["SWIFT_ETCD_FUZZ"] == nil
    ? []
    : [
        .executableTarget(
            name: "EtcdFuzz",
            dependencies: [
                "EtcdGoCompatibility",
                "EtcdBase", "EtcdWireFormat", "EtcdTracing", "EtcdRaftMessages", "EtcdMessages", "EtcdFileIO", "EtcdWAL", "EtcdBBolt",
                "EtcdBackend", "EtcdHTTP2", "EtcdServerConfiguration",
                "EtcdServiceLookup", "EtcdCommandLineKit", "EtcdSimulatedDisk", "EtcdAuth", "EtcdCredentials", "EtcdTransportSecurity",
                "EtcdGRPCClient", "EtcdBackup", "EtcdPeerTransport", "Etcdctl", "EtcdMVCC", "EtcdServerLog", "EtcdHTTPClient",
                "EtcdS3", "EtcdRestore", nioCore, .product(name: "NIOEmbedded", package: "swift-nio"),
            ],
            path: "Fuzz", swiftSettings: strict)
    ]

// `make microbench` sets the variable for the microbenchmarks.
let measuring: [Target] =
    ProcessInfo.processInfo.environment["SWIFT_ETCD_MICROBENCH"] == nil
    ? []
    : [
        .target(name: "CEtcdAllocations", path: "Benchmarks/CEtcdAllocations"),
        .executableTarget(
            name: "EtcdMicrobenchmarks",
            dependencies: [
                "CEtcdAllocations", "EtcdBase", "EtcdWireFormat", "EtcdRaftMessages", "EtcdMessages", "EtcdFileIO", "EtcdBBolt",
                "EtcdBackend",
                "EtcdMVCC", "EtcdSimulatedDisk",
            ],
            path: "Benchmarks/Micro", swiftSettings: strict),
    ]

// `make load` sets the variable for the load generator, and `make unit` for its tests.
let load: [Target] =
    ProcessInfo.processInfo.environment["SWIFT_ETCD_LOAD"] == nil
    ? []
    : [
        .systemLibrary(name: "CEtcdEPoll", path: "Benchmarks/CEtcdEPoll"),
        .executableTarget(
            name: "EtcdLoad",
            dependencies: [
                "CEtcdEPoll", "EtcdBase", "EtcdWireFormat", "EtcdGoCompatibility", "EtcdMessages", "EtcdGRPCClient", "EtcdCommandLineKit",
                nioCore,
            ],
            path: "Benchmarks/Load", swiftSettings: strict),
        .testTarget(
            name: "EtcdLoadTests", dependencies: ["EtcdLoad", "EtcdBase", "EtcdMessages"], path: "Benchmarks/LoadTests",
            swiftSettings: strict),
    ]

let package = Package(
    name: "swift-etcd",
    // The first versions with `Synchronization`. The client library is meant for Apple's platforms too, the programs are for Linux.
    platforms: [.macOS(.v15), .iOS(.v18), .tvOS(.v18), .watchOS(.v11), .visionOS(.v2)],
    products: [
        .library(name: "EtcdClient", targets: ["EtcdClient"]),
        .library(name: "EtcdClientServiceLifecycle", targets: ["EtcdClientServiceLifecycle"]),
        .library(name: "EtcdServer", targets: ["EtcdServer"]),
        .library(name: "EtcdRaft", targets: ["EtcdRaft"]),
        .executable(name: "etcd", targets: ["EtcdMain"]),
        .executable(name: "etcdctl", targets: ["EtcdctlMain"]),
        .executable(name: "etcdutl", targets: ["EtcdutlMain"]),
        // All three programs in one executable, for images and packages.
        .executable(name: "etcd-programs", targets: ["EtcdProgramsMain"]),
        .executable(name: "raft-scenarios", targets: ["EtcdRaftScenariosMain"]),
        .executable(name: "simulate", targets: ["EtcdSimulateMain"]),
    ] + (load.isEmpty ? [] : [.executable(name: "load", targets: ["EtcdLoad"])]),
    traits: [
        .trait(name: "TLS", description: "Connections of EtcdClient with TLS. Without it, a client builds no BoringSSL."),
        .default(enabledTraits: ["TLS"]),
    ],
    dependencies: [
        .package(url: "https://github.com/apple/swift-log.git", from: "1.16.0"),
        .package(url: "https://github.com/apple/swift-metrics.git", from: "2.13.0"),
        .package(url: "https://github.com/apple/swift-distributed-tracing.git", from: "1.7.2"),
        .package(url: "https://github.com/swift-server/swift-service-lifecycle.git", from: "2.13.0"),
        .package(url: "https://github.com/apple/swift-collections.git", from: "1.6.0"),
        .package(url: "https://github.com/apple/swift-nio.git", from: "2.101.0"),
        .package(url: "https://github.com/apple/swift-nio-ssl.git", from: "2.37.0"),
        .package(url: "https://github.com/apple/swift-certificates.git", from: "1.10.0"),
        .package(url: "https://github.com/apple/swift-asn1.git", from: "1.3.0"),
        .package(url: "https://github.com/apple/swift-crypto.git", from: "4.0.0"),
        // Without the trait for streams of messages, the only part of the package that would need all of Foundation.
        .package(url: "https://github.com/apple/swift-protobuf.git", from: "1.39.0", traits: []),
    ],
    targets: modules + fuzzing + measuring + load
)
