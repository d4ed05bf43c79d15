// The command make-mirror: copies the keys with a prefix to another cluster, then follows their changes.

import EtcdBase
import EtcdClient
import EtcdCommandLineKit
import EtcdMessages
import FoundationEssentials
import SwiftProtobuf
import Synchronization

enum MirrorCommand {
    /// The interval at which the number of written keys is printed.
    private static let reportInterval = Duration.seconds(30)

    static let command = Command(
        "make-mirror",
        "[options] <destination>",
        "Copies keys to another cluster, and then their changes",
        long: """
            Copies the keys with a prefix to the cluster at <destination>, and then applies every change there, until the
            process gets a signal. Every thirty seconds it prints how many keys it has written. Leases and earlier versions of
            the keys are not copied. Keys that exist only at the destination stay there.
            """,
        example: """
              etcdctl make-mirror --prefix /config/ 10.0.0.20:2379
              etcdctl make-mirror --prefix /config/ --dest-prefix /copy/ 10.0.0.20:2379
            """,
        flags: [
            Flag("prefix", nil, .string, "", "copy only keys with this prefix"),
            Flag("rev", nil, .int, "0", "copy only the changes from this revision on (0: copy the existing keys first)"),
            Flag("max-txn-ops", nil, .uint, "128", "maximum number of changes in one transaction at the destination"),
            Flag("dest-prefix", nil, .string, "", "prefix at the destination (default: that of --prefix)"),
            Flag("no-dest-prefix", nil, .bool, "", "write the keys without the prefix"),
            Flag("dest-cert", nil, .string, "", "the client's TLS certificate file for the destination"),
            Flag("dest-key", nil, .string, "", "the client's TLS key file for the destination"),
            Flag("dest-cacert", nil, .string, "", "verify the destination's certificates with this CA bundle"),
            Flag(
                "dest-insecure-transport",
                nil,
                .bool,
                "true",
                "connect to the destination without TLS, unless a certificate or CA is given"
            ),
            Flag("dest-user", nil, .string, "", "name[:password] at the destination (asks for a missing password)"),
            Flag("dest-password", nil, .string, "", "password at the destination (--dest-user is then only the name)"),
        ],
        group: "utility"
    ) { call in
        guard call.arguments.count == 1 else { throw badArguments("make-mirror takes one destination argument") }
        if call.bool("no-dest-prefix"), !call.string("dest-prefix").isEmpty {
            throw badArguments("`--dest-prefix` and `--no-dest-prefix` cannot be set at the same time, choose one")
        }
        var settings = ClientConfiguration(endpoints: [call.arguments[0]])
        Settings.limits(&settings, call)
        settings.requestTimeout = nil
        settings.security = try Settings.security(
            certificate: call.string("dest-cert"),
            key: call.string("dest-key"),
            authority: call.string("dest-cacert"),
            isInsecure: call.bool("dest-insecure-transport"),
            skipsVerification: false
        )
        if !call.string("dest-user").isEmpty {
            settings.credentials = Settings.credentials(
                user: call.string("dest-user"),
                password: call.string("dest-password"),
                prompt: "Destination Password: "
            )
        }
        let destination: Client
        do throws(ClientError) {
            destination = try Client(settings)
            try await destination.authenticate()
        } catch {
            throw failed(error, ExitCode.badConnection)
        }
        let context = try await connect(call)
        let patience = Settings.duration("command-timeout", call)
        await Mirror.warnIfUnreachable(destination, within: patience)
        let prefix = Data(word: call.string("prefix")), other = Data(word: call.string("dest-prefix"))
        let revision = call.int("rev")
        // Go's etcdctl drops the prefix with --rev, so that a resumed mirror overwrites unrelated keys.
        let keepsPrefix = other.isEmpty && !call.bool("no-dest-prefix")
        let operationsMax = call.unsigned("max-txn-ops")
        let copied = Counter()
        let mirror = Mirror(
            source: context.client,
            destination: destination,
            patience: patience,
            prefix: prefix,
            replacement: keepsPrefix ? prefix : other,
            // 0 means no limit on the operations in a transaction.
            operationsMax: operationsMax == 0 ? .max : Int(clamping: operationsMax),
            count: { copied.add($0) }
        )
        do {
            try await Progress.showing({ "\(copied.value) keys written to \(call.arguments[0])" }) {
                try await withThrowingTaskGroup(of: Void.self) { group in
                    group.addTask {
                        while true {
                            try await Task.sleep(for: reportInterval)
                            Terminal.out("\(copied.value)\n")
                        }
                    }
                    group.addTask { try await mirror.run(from: revision) }
                    defer { group.cancelAll() }
                    try await group.next()
                }
            }
        } catch { throw failed(error) }
        throw CommandExit(ExitCode.error, "<nil>")
    }
}

/// A counter that several tasks increase.
private final class Counter: Sendable {
    private let sum = Mutex(0)
    var value: Int { sum.withLock { $0 } }
    func add(_ count: Int) { sum.withLock { $0 += count } }
}

/// One run of make-mirror.
private struct Mirror: Sendable {
    let source: Client
    let destination: Client
    /// How long a write waits before the user is told why.
    let patience: Duration
    let prefix: Data
    /// The prefix of the keys at the destination.
    let replacement: Data
    /// The maximal number of changes in one transaction. Members refuse transactions with more operations than their
    /// `--max-txn-ops`.
    let operationsMax: Int
    let count: @Sendable (Int) -> Void

    /// The number of keys per request while the existing keys are copied.
    private static let pageSize: Int64 = 1000
    /// The time limit for such a request. Large values and slow connections need more than the usual limit of a command.
    private static let pageTimeout = Duration.seconds(3600)

    /// Writes wait for the destination without a limit, so a wrong address or an expired certificate would look like an idle mirror.
    static func warnIfUnreachable(_ destination: Client, within timeout: Duration) async {
        do throws(ClientError) {
            _ = try await destination.call(.status, .init(), timeout: timeout)
        } catch {
            if error.stage == .responded || Task.isCancelled { return }
            Terminal.error("Warning: waiting for the destination \(failed(error).parenthesized)\n")
        }
    }

    /// To be cancelled when the write has ended.
    private func watchWrite() -> Task<Void, any Error> {
        Task {
            try await Task.sleep(for: patience)
            await Self.warnIfUnreachable(destination, within: patience)
        }
    }

    private func target(_ key: Data) -> Data { replacement + key.dropFirst(prefix.count) }

    /// Copies the existing keys and follows their changes, or only follows the changes from revision `start` on. Ends only with
    /// an error.
    func run(from start: Int64) async throws {
        var first = prefix, last = Data()
        KeyRequests.setPrefix(&first, &last)
        let begin = start > 1 ? start : try await copy(first, last) + 1
        try await source.watch(
            .with { [first, last] in
                $0.key = first
                $0.rangeEnd = last
                $0.startRevision = begin
            }
        ) { response in
            var batch: [Etcdserverpb_RequestOp] = []
            var revision: Int64 = 0
            for event in response.events {
                // Each revision becomes one transaction, so that no transaction contains a key twice. A revision with too many
                // changes is split.
                if revision != event.kv.modRevision || batch.count >= operationsMax {
                    try await apply(batch)
                    batch = []
                    revision = event.kv.modRevision
                }
                batch.append(
                    .with { operation in
                        if event.type == .delete {
                            operation.requestDeleteRange = .with { $0.key = target(event.kv.key) }
                        } else {
                            operation.requestPut = .with {
                                $0.key = target(event.kv.key)
                                $0.value = event.kv.value
                            }
                        }
                    }
                )
            }
            try await apply(batch)
        }
    }

    private func apply(_ operations: [Etcdserverpb_RequestOp]) async throws {
        guard !operations.isEmpty else { return }
        let watch = watchWrite()
        defer { watch.cancel() }
        _ = try await destination.call(.txn, .with { $0.success = operations })
        count(operations.count)
    }

    /// Copies the existing keys.
    /// - Returns: the revision at which they were read.
    private func copy(_ first: Data, _ last: Data) async throws -> Int64 {
        // This request has the usual time limit, so that the command fails soon if no member can be reached.
        let revision = try await source.call(
            .range,
            .with {
                $0.key = first
                $0.countOnly = true
            }
        ).header.revision
        var next = first
        while true {
            let page = try await source.call(
                .range,
                .with { [next] in
                    $0.key = next
                    $0.rangeEnd = last
                    $0.limit = Self.pageSize
                    $0.revision = revision
                },
                timeout: Self.pageTimeout
            )
            for pair in page.kvs {
                let watch = watchWrite()
                defer { watch.cancel() }
                _ = try await destination.call(
                    .put,
                    .with {
                        $0.key = target(pair.key)
                        $0.value = pair.value
                    }
                )
                count(1)
            }
            guard page.more, let final = page.kvs.last else { return revision }
            next = final.key + [0]
        }
    }
}
