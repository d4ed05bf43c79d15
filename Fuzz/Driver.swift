// The entry point for libFuzzer. There are fuzz targets for everything that parses bytes from the network, the disk or a user.
//
// The environment variable FUZZ_TARGET selects one; `make fuzz` runs all. A target must return for every input: a trap, a hang
// or a failed precondition is a bug.

import Foundation

typealias Target = @Sendable (UnsafeRawBufferPointer) -> Void

private let targets: [String: Target] = [
    "protobuf": fuzzProtobuf, "peer-streams": fuzzPeerStreams, "wal": fuzzWAL, "snap": fuzzSnapshotFile, "bbolt": fuzzBBolt,
    "http2": fuzzHTTP2, "configuration": fuzzConfiguration, "gateway-json": fuzzGatewayJSON,
    "service-records": fuzzServiceRecords, "command-line": fuzzCommandLine, "tokens": fuzzTokens,
    "revocation-lists": fuzzRevocationLists, "client-frames": fuzzClientFrames, "trace-context": fuzzTraceContext,
    "backup-logs": fuzzBackupLogs, "sealed-backups": fuzzSealedBackups, "posted-snapshots": fuzzPostedSnapshots, "times": fuzzTimes,
    "metrics-pages": fuzzMetricsPages, "key-index": fuzzKeyIndex, "access-logs": fuzzAccessLogs, "client-limits": fuzzClientLimits,
    "xml": fuzzXML, "aws-files": fuzzAWSFiles, "environment-files": fuzzEnvironmentFiles, "archives": fuzzArchives,
    "decoded-values": fuzzDecodedValues, "exports": fuzzExports, "rescue": fuzzRescue,
]

private let chosen: Target = {
    let name = ProcessInfo.processInfo.environment["FUZZ_TARGET"] ?? ""
    guard let target = targets[name] else {
        FileHandle.standardError.write(Data("FUZZ_TARGET must be one of: \(targets.keys.sorted().joined(separator: " "))\n".utf8))
        exit(2)
    }
    return target
}()

@_cdecl("LLVMFuzzerTestOneInput")
public func testOneInput(_ bytes: UnsafePointer<UInt8>?, _ size: Int) -> CInt {
    chosen(UnsafeRawBufferPointer(start: bytes, count: size))
    return 0
}
