// The command du: what fills the store.

import EtcdBase
import EtcdClient
import EtcdCommandLineKit
import EtcdMVCC
import EtcdMessages
import EtcdRestore
import FoundationEssentials
import SwiftProtobuf

enum SizeCommand {
    static let command: Command = Command(
        "du",
        "[options] [prefix]",
        "Shows what fills the store",
        long: """
            Shows the bytes of keys and values by prefix, largest first, and the largest and the most rewritten keys. Old revisions,
            which a compaction removes, are counted separately. A member of Go etcd does not report the size of old revisions, so
            run du on its snapshot to see that size. du also shows how much of the database file is free.

            The numbers are exact, so all selected values are read. "etcdctl top prefixes" estimates them at little cost.
            """,
        example: """
              etcdctl du
              etcdctl du /registry/ --depth 2 --from /backup
            """,
        flags: DataOutput.sourceFlags + [
            Flag("depth", nil, .uint, "0", "the number of levels below the prefix (default: 1, and 2 without a prefix)"),
            Flag("limit", nil, .uint, "0", "the number of prefixes to show; 0 for all (default: 20, and all in JSON)"),
        ],
        group: "kv"
    ) { call in
        try await DataOutput.run(call) { output in
            let (state, selection) = try await output.open(call)
            let depth = call.changed.contains("depth") ? Int(clamping: call.unsigned("depth")) : selection.prefixes.isEmpty ? 2 : 1
            var report = SizeReport(selection, depth: depth, revision: state.revision)
            if let store = state.reader as? OfflineStore {
                try measure(store, &report, output.progress)
                if store.doubts != nil { report.obstacle = "Old revisions in a damaged file are not counted" }
                // The file of a backup or a rescue was made for this command, and says nothing about a member's.
                if try KeySource(call).kind != .backup, store.doubts == nil { report.file = try FileSpace.of(store) }
            } else if let cluster = state.reader as? ClusterHistory {
                try await measure(cluster, &report, output.progress)
            }
            let isJSON = output.printer.format == .json
            let limit = call.changed.contains("limit") || isJSON ? Int(clamping: call.unsigned("limit")) : 20
            try output.write(isJSON ? report.json(limit: limit) : report.text(limit: limit, output))
            output.noteIfEmpty()
        }
    }

    private static let keysBetweenDrops: UInt64 = 5000

    private static func measure(_ store: OfflineStore, _ report: inout SizeReport, _ progress: Progress) throws {
        for interval in report.selection.intervals {
            try store.view.forEachSize(in: interval.range, at: report.revision) { size in
                guard report.selection.contains(size.key) else { return }
                report.add(size)
                progress.advance(by: 1)
                if progress.amount % keysBetweenDrops == 0 { store.dropResidentPages() }
            }
        }
    }

    private typealias Puts = [Bytes: (count: Int, bytes: Int)]

    private static func measure(_ cluster: ClusterHistory, _ report: inout SizeReport, _ progress: Progress) async throws {
        async let file = FileSpace.of(cluster.client)
        report.obstacle = await obstacle(in: cluster)
        report.file = await file
        if report.knowsHistory, await !cluster.canWatch() {
            report.obstacle = "A learner, or a member without a quorum, cannot tell the size of old revisions"
        }
        var puts = report.knowsHistory ? try await puts(in: cluster, through: report.revision, progress) : [:]
        var cursor = StoreState.Cursor(cluster.state(at: report.revision), cluster.selection, needsValues: true)
        while let pair = try await cursor.next() {
            var size = KeySize(key: Bytes(pair.key))
            size.version = pair.version
            size.currentBytes = pair.key.count + pair.value.count
            if let all = puts.removeValue(forKey: size.key) {
                (size.oldRevisions, size.oldBytes) = (all.count - 1, all.bytes - size.currentBytes)
            }
            report.add(size)
            progress.advance(by: 1)
        }
        for (key, all) in puts {
            var size = KeySize(key: key)
            (size.oldRevisions, size.oldBytes) = all
            report.add(size)
        }
    }

    /// For a watch of the past, Go etcd loads all later revisions into its memory, again for every thousand. That can end a member
    /// whose store is full. So every endpoint has to prove that it is none.
    /// - Returns: why old revisions are not counted; nil if they are.
    private static func obstacle(in cluster: ClusterHistory) async -> String? {
        let client = cluster.client
        let obstacles = await inParallel(client.configuration.endpoints) { endpoint -> String? in
            do throws(ClientError) {
                _ = try await client.call(.queueUsage, .init(), at: endpoint)
                return nil
            } catch {
                if error.matches(.permissionDenied) { return nil }
                return error.code == .unimplemented
                    ? "A member of Go etcd, or a proxy, cannot tell the size of old revisions"
                    : "Old revisions are not counted, because \(endpoint) has not said that it can tell their size (\(error.message))"
            }
        }
        return obstacles.compactMap(\.self).first
    }

    /// All values that the cluster has of the keys that have changed since the last compaction.
    private static func puts(in cluster: ClusterHistory, through last: Int64, _ progress: Progress) async throws -> Puts {
        @Sendable func add(_ pair: Mvccpb_KeyValue, isPut: Bool, to puts: inout Puts) {
            let key = Bytes(pair.key)
            let known = puts[key] ?? (0, 0)
            puts[key] = isPut ? (known.count + 1, known.bytes + key.count + pair.value.count) : known
            progress.advance(by: 1)
        }
        let oldest = try await cluster.oldestRevision()
        var puts = try await cluster.reduce(from: oldest + 1, through: last, needsPuts: true, into: Puts()) {
            add($1.kv, isPut: $1.type == .put, to: &$0)
        }.value
        // This also fails if a compaction has taken some of the events.
        var cursor = StoreState.Cursor(cluster.state(at: oldest), cluster.selection, needsValues: true) { puts[$0] != nil }
        while let pair = try await cursor.next() { add(pair, isPut: true, to: &puts) }
        return puts
    }
}
