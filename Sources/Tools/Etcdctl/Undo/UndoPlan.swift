// Decides what undo does with a key. Nothing here reads a cluster or a file.

import EtcdBase
import EtcdMessages
import FoundationEssentials
import SwiftProtobuf

/// The keys from `start` up to, but without, `end`.
struct KeyInterval: Sendable, Equatable {
    var start: Bytes
    /// Nil if all later keys belong to the interval.
    var end: Bytes?

    static let all = KeyInterval(prefix: Data())

    init(prefix: Data) {
        var (key, end) = (prefix, Data())
        KeyRequests.setPrefix(&key, &end)
        (start, self.end) = (Bytes(key), end == Data([0]) ? nil : Bytes(end))
    }

    init(only key: Bytes) { (start, end) = (key, Self.successor(of: key)) }

    static func successor(of key: Bytes) -> Bytes { Bytes(key.array + [0]) }

    func contains(_ key: Bytes) -> Bool { key >= start && end.map { key < $0 } ?? true }

    /// The end as requests have it.
    var rangeEnd: Data { Data(end?.array ?? [0]) }
}

/// A key that differs between two states of the store.
struct KeyDifference: Sendable, Equatable {
    var key: Bytes
    /// The revisions of the key's last change in both states; 0 if it does not exist, as in comparisons of transactions.
    var before: Int64
    var after: Int64
}

enum UndoAction: Sendable, Equatable {
    enum Reason: Sendable, Equatable {
        case changed(revision: Int64)
        /// The revision is nil if it was not looked up.
        case deleted(revision: Int64?)
        case changedMeanwhile
        case leaseEnded(Int64)
        case tooLarge
    }

    case put(value: Data, lease: Int64)
    case delete
    /// The key is as it was before. This makes it safe to repeat a command.
    case keep
    case leave(Reason)

    /// - Parameters:
    ///   - old: the key before the undone revisions.
    ///   - undone: the key after them; needed only if it has changed since.
    ///   - present: the key now.
    ///   - deletion: a revision after the undone ones that has deleted the key.
    ///   - endedLeases: contains the lease of `old` if it has ended.
    init(
        _ difference: KeyDifference, old: Mvccpb_KeyValue?, undone: Mvccpb_KeyValue?, present: Mvccpb_KeyValue?, deletion: Int64?,
        endedLeases: Set<Int64>
    ) {
        // As after an undo of the later changes. Nothing of them is left that this one could destroy.
        let isAsUndone: Bool = undone?.value == present?.value && undone?.lease == present?.lease
        if old?.value == present?.value, old?.lease == present?.lease {
            self = .keep
        } else if let present, present.modRevision != difference.after, !isAsUndone {
            self = .leave(.changed(revision: present.modRevision))
        } else if present == nil, difference.after != 0 || deletion != nil {
            self = .leave(.deleted(revision: deletion))
        } else if let old {
            self = endedLeases.contains(old.lease) ? .leave(.leaseEnded(old.lease)) : .put(value: old.value, lease: old.lease)
        } else {
            self = .delete
        }
    }
}

struct UndoStep: Sendable {
    var key: Bytes
    /// The key is written only if this is still the revision of its last change; 0 if it must not exist.
    var expected: Int64
    var action: UndoAction

    var isWrite: Bool {
        switch action {
        case .put, .delete: true
        case .keep, .leave: false
        }
    }

    func leaving(_ reason: UndoAction.Reason) -> UndoStep { UndoStep(key: key, expected: expected, action: .leave(reason)) }

    /// The transaction that makes all these writes, or none.
    static func transaction(_ writes: ArraySlice<UndoStep>) -> Etcdserverpb_TxnRequest {
        var request = Etcdserverpb_TxnRequest()
        for step in writes {
            let key = Data(step.key.array)
            request.compare.append(.with { ($0.key, $0.target, $0.result, $0.modRevision) = (key, .mod, .equal, step.expected) })
            if case .put(let value, let lease) = step.action {
                request.success.append(.with { $0.requestPut = .with { ($0.key, $0.value, $0.lease) = (key, value, lease) } })
            } else {
                request.success.append(.with { $0.requestDeleteRange = .with { $0.key = key } })
            }
        }
        return request
    }
}

/// The keys of an interval that were deleted. If there are too many, the interval shrinks, and the rest must be read in another pass.
struct Deletions: Sendable {
    private(set) var interval: KeyInterval
    /// The last deletion of each key.
    private(set) var revisions: [Bytes: Int64] = [:]
    private var bytes = 0
    private let bytesMax: Int

    /// About what a dictionary needs for an entry, besides the bytes of the key.
    private static let entryBytes = 128

    /// - Parameter bytesMax: the default has room for 100,000 usual keys, so that a second pass is rare.
    init(in interval: KeyInterval, bytesMax: Int = 24 << 20) { (self.interval, self.bytesMax) = (interval, bytesMax) }

    mutating func add(_ key: Bytes, at revision: Int64) {
        guard interval.contains(key), revisions.updateValue(revision, forKey: key) == nil else { return }
        bytes += key.count + Self.entryBytes
        guard bytes > bytesMax, revisions.count > 1 else { return }
        let dropped = revisions.keys.sorted().dropFirst(revisions.count / 2)
        interval.end = dropped.first
        for key in dropped {
            revisions[key] = nil
            bytes -= key.count + Self.entryBytes
        }
    }
}
