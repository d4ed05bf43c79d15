// What the state was after each of the recent entries. Members never apply in step, so they compare their data at an index in the past.

import EtcdAuth
package import EtcdBBolt
package import EtcdBase
import EtcdLease
import EtcdMVCC
import EtcdMembership

/// The state after one entry, apart from its rows. It is equal on all sound members.
package struct StateMark: Sendable, Equatable {
    package var index: LogIndex
    package var revision: Int64
    /// -1 if the store was never compacted.
    package var compactRevision: Int64
    /// Whether authentication is on, its revision, the users and the roles.
    package var users: UInt64
    package var passwords: UInt64
    /// The IDs and the granted times.
    package var leases: UInt64
    /// The IDs of the voters and of the learners.
    package var members: UInt64
    package var peerURLs: UInt64

    package init(
        index: LogIndex, revision: Int64, compactRevision: Int64, users: UInt64, passwords: UInt64, leases: UInt64, members: UInt64,
        peerURLs: UInt64
    ) {
        self.peerURLs = peerURLs
        (self.index, self.revision, self.compactRevision) = (index, revision, compactRevision)
        (self.users, self.passwords, self.leases, self.members) = (users, passwords, leases, members)
    }

    /// The mark after further entries that have each written keys, and changed nothing else.
    fileprivate func advanced(to later: LogIndex) -> StateMark {
        var mark: StateMark = self
        (mark.index, mark.revision) = (later, revision &+ Int64(truncatingIfNeeded: later &- index))
        return mark
    }
}

struct StateMarks: Sendable {
    /// At least half as many are kept. They take 600 KB, and even at full speed last longer than a question travels.
    static let countMax: Int = 8192

    /// An entry that only writes keys needs no mark of its own.
    private var marks: [StateMark] = []
    private(set) var newest: StateMark?

    mutating func append(_ mark: StateMark) {
        defer { newest = mark }
        if newest?.advanced(to: mark.index) == mark { return }
        if marks.count == Self.countMax { marks.removeFirst(Self.countMax / 2) }
        marks.append(mark)
    }

    func mark(at index: LogIndex) -> StateMark? {
        guard index <= newest?.index ?? 0 else { return nil }
        return marks.last { $0.index <= index }?.advanced(to: index)
    }
}

extension StateMachine {
    /// Nil if the entry is not applied yet, or too long ago, or before the state was loaded.
    package func mark(at index: LogIndex) -> StateMark? {
        marks.mark(at: index) ?? (index == appliedIndex && !isUnfinished ? currentMark(members: memberSum, peerURLs: peerURLSum) : nil)
    }

    /// Like `mark(at:)`, but also for the state as it was loaded.
    package func revision(at index: LogIndex) -> Int64? { index == loaded.index ? loaded.revision : marks.mark(at: index)?.revision }

    /// To be called after each entry.
    mutating func recordMark(hasChangedMembers: Bool) {
        let known: StateMark? = hasChangedMembers ? nil : marks.newest
        marks.append(currentMark(members: known?.members ?? memberSum, peerURLs: known?.peerURLs ?? peerURLSum))
    }

    fileprivate func currentMark(members: UInt64, peerURLs: UInt64) -> StateMark {
        StateMark(
            index: appliedIndex, revision: store.currentRevision, compactRevision: store.compactRevision, users: auth.sum,
            passwords: auth.passwordSum, leases: lessor.sum.value, members: members, peerURLs: peerURLs)
    }

    private var memberSum: UInt64 {
        var sum: SetSum = SetSum()
        for member in membership.members { sum.insert(member.id, member.isLearner ? 1 : 0) }
        return sum.value
    }

    private var peerURLSum: UInt64 {
        var sum: SetSum = SetSum()
        for member in membership.members {
            for url in member.peerURLs { sum.insert(member.id, Bytes(url).withUnsafeBytes { fnv1a64($0) }) }
        }
        return sum.value
    }
}

extension ClusterOrigin {
    /// The digest of what members compare, so it depends neither on the file's layout nor on how far a compaction has come. It reads all
    /// rows.
    package init(restored reader: ReadTransaction) throws(StateLoadError) {
        let state: StateMachine = try StateMachine.load(
            reader, clusterID: 0, localID: 0, minimumTTL: 0, limits: StateMachineLimits(quotaBytes: 0, learnersMax: .max))
        let mark: StateMark = state.currentMark(members: 0, peerURLs: 0)
        let parts: [UInt64] = [
            UInt64(bitPattern: mark.revision), UInt64(max(mark.compactRevision, 0)), state.view.rowChecksums.sum(through: mark.revision),
            mark.users, mark.leases,
        ]
        var sum: SetSum = SetSum()
        for (position, part) in parts.enumerated() { sum.insert(UInt64(position), part) }
        self.init(sum.value)
    }
}
