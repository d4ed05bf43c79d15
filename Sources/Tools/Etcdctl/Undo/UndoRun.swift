// Writes the old state of keys back.
//
// One later change escapes the comparison of a write: a missing key that was created and deleted again. Only events show that. They are
// read before the writes, and once more for the time of the writes.

import EtcdBase
import EtcdClient
import EtcdCommandLineKit
import EtcdMessages
import FoundationEssentials
import SwiftProtobuf

struct UndoRun {
    private let states: UndoStates
    private let differences: [KeyDifference]
    private let compacted: CompactedDeletions
    /// The last deletion of each key after the undone revisions; nil until one is asked for.
    private var laterDeletions: [Bytes: Int64]?

    init(_ states: UndoStates, _ differences: [KeyDifference], _ compacted: CompactedDeletions) {
        self.states = states
        self.differences = differences
        self.compacted = compacted
    }

    mutating func run(_ writer: inout KeyWriter) async throws {
        var rest = differences[...]
        while case let batch = Array(rest.prefix(writer.batchKeys)), !batch.isEmpty {
            rest.removeFirst(batch.count)
            try await undo(batch, &writer)
        }
        try await retractOverDeletions(&writer)
    }

    private mutating func undo(_ batch: [KeyDifference], _ writer: inout KeyWriter) async throws {
        let keys = batch.map(\.key)
        async let reading = { [before = states.before] in try await before.pairs(keys) }()
        let present = try await writer.cluster.state(at: 0).pairs(keys)
        let old = try await reading
        let changed: [Int] = batch.indices.filter { index in
            batch[index].after != 0 && present[index].map { $0.modRevision != batch[index].after } == true
        }
        var undone: [Int: Mvccpb_KeyValue] = [:]
        for (index, pair) in zip(changed, try await states.after.pairs(changed.map { keys[$0] }))
        where pair?.modRevision == batch[index].after {
            undone[index] = pair
        }
        let ended = try await writer.endedLeases(among: Set(old.compactMap { $0?.lease }))
        var (steps, bytes): ([KeyStep], Int) = ([], 0)
        for (index, difference) in batch.enumerated() {
            if difference.after == 0, present[index] == nil, laterDeletions == nil {
                let (found, isComplete) = try await deletions(from: compacted.end, through: writer.cluster.latest, writer.cluster)
                guard isComplete else { throw CommandExit(ExitCode.error, "a new compaction hides which keys were deleted later") }
                laterDeletions = compacted.revisions.merging(found) { $1 }
            }
            let action = KeyAction(
                difference, old: old[index], undone: undone[index], present: present[index], deletion: laterDeletions?[difference.key],
                endedLeases: ended)
            steps.append(KeyStep(key: difference.key, expected: present[index]?.modRevision ?? 0, action: action))
            bytes += 2 * difference.key.count + ([old[index], undone[index], present[index]].map { $0?.value.count ?? 0 }.max() ?? 0)
        }
        try await writer.take(steps, bytes: bytes)
    }

    /// The last further deletion of each key that the undone revisions have deleted.
    private func deletions(from first: Int64, through last: Int64, _ cluster: ClusterHistory) async throws
        -> (found: [Bytes: Int64], isComplete: Bool)
    {
        guard first <= last else { return ([:], true) }
        let keys = Set(differences.lazy.filter { $0.after == 0 }.map(\.key))
        let (found, _) = try await cluster.reduce(from: first, through: last, needsPuts: false, into: [Bytes: Int64]()) {
            if $1.type == .delete, case let key = Bytes($1.kv.key), keys.contains(key) { $0[key] = $1.kv.modRevision }
        }
        // Old releases of Go etcd also drop the deletions of a compaction's own revision.
        let isCompacted: Bool = try await cluster.isCompacted(first - 1)
        return (found, !isCompacted)
    }

    /// Deletes the keys again that another client has created and deleted between the start of the command and their write.
    private func retractOverDeletions(_ writer: inout KeyWriter) async throws {
        let (cluster, written) = (writer.cluster, writer.report.written)
        // If all revisions since the start are of this run, nobody else has written.
        guard let last = written.max(), last - cluster.latest > written.count, laterDeletions != nil else { return }
        let (found, isComplete) = try await deletions(from: cluster.latest + 1, through: last, cluster)
        if !isComplete { writer.report.warn("a compaction hides which keys were created and deleted again while this command ran") }
        var keys = found.keys.sorted()[...]
        while case let batch = Array(keys.prefix(KeyWriter.batchKeysMax)), !batch.isEmpty {
            keys = keys.dropFirst(batch.count)
            for case let (key, pair?) in zip(batch, try await cluster.state(at: 0).pairs(batch))
            where pair.version == 1 && written.contains(pair.modRevision) {
                let step = KeyStep(key: key, expected: pair.modRevision, action: .delete)
                try await writer.write([step]) { report, done in
                    report.retract(done.first { !$0.isWrite } ?? step.leaving(.deleted(revision: found[key])))
                }
            }
        }
    }
}
