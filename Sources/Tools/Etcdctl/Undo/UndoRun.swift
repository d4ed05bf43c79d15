// Writes the old state of keys back, a batch at a time.
//
// Each write compares the revision of its key, so it never replaces a later change. One change escapes a comparison: a missing key that
// was created and deleted again. Only events show that. They are read before the writes, and once more for the time of the writes.

import EtcdBase
import EtcdClient
import EtcdMessages
import SwiftProtobuf

struct UndoRun {
    private let cluster: ClusterHistory
    private let before: StoreState
    private let after: StoreState
    private(set) var report: UndoReport
    /// The revisions of this run's transactions.
    private(set) var written: Set<Int64> = []
    private var laterDeletions: Deletions?

    /// The default of a member's `--max-txn-ops`. A batch is split if a member takes less.
    private static let batchKeysMax = 128
    /// The sizes of values are unknown until they are read. So batches begin small, and grow while they have fewer than `batchBytes`.
    private static let batchKeysFirst = 8
    /// Twice as much fits into the default of a member's `--max-request-bytes`.
    private static let batchBytes = 512 << 10

    init(_ cluster: ClusterHistory, before: StoreState, after: StoreState, report: UndoReport) {
        (self.cluster, self.before, self.after, self.report) = (cluster, before, after, report)
    }

    mutating func run(in interval: KeyInterval) async throws {
        var comparison = StateComparison(before, after, in: interval)
        var count = Self.batchKeysFirst
        while case let batch = try await comparison.next(count), !batch.isEmpty {
            let (steps, bytes) = try await plan(batch, in: interval)
            if report.isDryRun {
                report.add(steps)
            } else {
                report.add(steps.filter { !$0.isWrite })
                try await write(steps.filter(\.isWrite)[...]) { $0.add($1) }
            }
            count = max(1, min(Self.batchKeysMax, 2 * count, batch.count * Self.batchBytes / bytes))
        }
        try await retractOverDeletions(in: interval)
    }

    // MARK: Reading

    /// - Returns: the steps, and the size of what was read for them, which is at least 1.
    private mutating func plan(_ batch: [KeyDifference], in interval: KeyInterval) async throws -> (steps: [UndoStep], bytes: Int) {
        let keys = batch.map(\.key)
        async let reading = { [before] in try await before.pairs(keys) }()
        let present = try await cluster.state(at: 0).pairs(keys)
        let old = try await reading
        let changed: [Int] = batch.indices.filter { index in
            batch[index].after != 0 && present[index].map { $0.modRevision != batch[index].after } == true
        }
        let undone: [Int: Mvccpb_KeyValue?] = Dictionary(
            uniqueKeysWithValues: zip(changed, try await after.pairs(changed.map { keys[$0] })))
        let ended = try await endedLeases(among: Set(old.compactMap { $0?.lease }))
        var (steps, bytes): ([UndoStep], Int) = ([], 1)
        for (index, difference) in batch.enumerated() {
            let isMissing = difference.after == 0 && present[index] == nil
            let deletion = isMissing ? try await laterDeletion(of: difference.key, in: interval) : nil
            let action = UndoAction(
                difference, old: old[index], undone: undone[index] ?? nil, present: present[index], deletion: deletion, endedLeases: ended)
            steps.append(UndoStep(key: difference.key, expected: present[index]?.modRevision ?? 0, action: action))
            bytes +=
                2 * difference.key.count + ([old[index], undone[index] ?? nil, present[index]].map { $0?.value.count ?? 0 }.max() ?? 0)
        }
        return (steps, bytes)
    }

    private func endedLeases(among leases: Set<Int64>) async throws -> Set<Int64> {
        try await withThrowingTaskGroup(of: Int64?.self) { [cluster] group in
            for lease in leases where lease != 0 {
                group.addTask {
                    let status = try await cluster.client.call(.leaseTimeToLive, .with { $0.id = lease }, timeout: cluster.timeout)
                    return status.ttl < 0 ? lease : nil
                }
            }
            var ended: Set<Int64> = []
            for try await case let lease? in group { ended.insert(lease) }
            return ended
        }
    }

    /// Keys must be asked for in their order.
    private mutating func laterDeletion(of key: Bytes, in interval: KeyInterval) async throws -> Int64? {
        if laterDeletions?.interval.contains(key) != true {
            var rest = interval
            rest.start = key
            laterDeletions = nil
            // Creating the key again takes a revision, so the deletion is at least the second one after the undone ones.
            laterDeletions = try await deletions(in: rest, from: after.revision + 2, through: cluster.latest)
        }
        return laterDeletions?.revisions[key]
    }

    private mutating func deletions(in interval: KeyInterval, from first: Int64, through last: Int64) async throws -> Deletions {
        let (found, start) = try await cluster.reduce(from: first, through: last, needsPuts: false, into: Deletions(in: interval)) {
            if $1.type == .delete { $0.add(Bytes($1.kv.key), at: $1.kv.modRevision) }
        }
        // Old releases of Go etcd also drop the deletions of a compaction's own revision.
        let isHidden = first <= last ? try await cluster.isCompacted(first - 1) : false
        if isHidden {
            report.warn(
                "a compaction hides the changes up to revision \(start). "
                    + "A key that was created and deleted again until then is put back all the same")
        }
        return found
    }

    // MARK: Writing

    /// Tries one transaction. If it is refused, its halves are tried, until the key that is the cause stands alone.
    /// - Parameter record: gets the steps as they have turned out.
    private mutating func write(_ steps: ArraySlice<UndoStep>, record: (inout UndoReport, ArraySlice<UndoStep>) -> Void) async throws {
        guard let first = steps.first else { return }
        var reason = UndoAction.Reason.changedMeanwhile
        do throws(ClientError) {
            let response = try await cluster.client.call(.txn, UndoStep.transaction(steps), timeout: cluster.timeout)
            if response.succeeded {
                written.insert(response.header.revision)
                return record(&report, steps)
            }
        } catch {
            if error.needsSmallerRequest {
                reason = .tooLarge
            } else if !error.matches(.leaseNotFound) {
                throw error
            } else if case .put(_, let lease) = first.action {
                reason = .leaseEnded(lease)
            }
        }
        if steps.count == 1 { return record(&report, [first.leaving(reason)]) }
        try await write(steps.prefix(steps.count / 2), record: record)
        try await write(steps.dropFirst(steps.count / 2), record: record)
    }

    /// Deletes the keys again that another client has created and deleted between the start of the command and their write.
    private mutating func retractOverDeletions(in interval: KeyInterval) async throws {
        // If all revisions since the start are of this run, nobody else has written.
        guard let last = written.max(), last - cluster.latest > written.count, laterDeletions != nil else { return }
        laterDeletions = nil
        var rest = interval
        while true {
            let found = try await deletions(in: rest, from: cluster.latest + 1, through: last)
            var keys = found.revisions.keys.sorted()[...]
            while case let batch = Array(keys.prefix(Self.batchKeysMax)), !batch.isEmpty {
                keys = keys.dropFirst(batch.count)
                for case let (key, pair?) in zip(batch, try await cluster.state(at: 0).pairs(batch))
                where pair.version == 1 && written.contains(pair.modRevision) {
                    let step = UndoStep(key: key, expected: pair.modRevision, action: .delete)
                    try await write([step]) { report, done in
                        report.retract(done.first { !$0.isWrite } ?? step.leaving(.deleted(revision: found.revisions[key])))
                    }
                }
            }
            guard let end = found.interval.end, end != rest.end else { return }
            rest.start = end
        }
    }
}
