// Decides what undo and import do with a key. Nothing here reads a cluster or a file.

import EtcdBase
import EtcdMessages
import FoundationEssentials
import SwiftProtobuf

/// A key that differs between two states of the store.
struct KeyDifference: Sendable, Equatable {
    var key: Bytes
    /// The revisions of the key's last change in both states; 0 if it does not exist, as in comparisons of transactions.
    var before: Int64
    var after: Int64
    /// The revision that has created the key, in the earlier state that has it.
    var creation: Int64
}

enum KeyAction: Sendable, Equatable {
    enum Reason: Sendable, Equatable {
        case changed(revision: Int64)
        /// The revision is nil if it was not looked up.
        case deleted(revision: Int64?)
        case changedMeanwhile
        case leaseEnded(Int64)
        case tooLarge
        case otherValue
        case otherLease
        case leaseMissing(Int64)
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

    /// - Parameters:
    ///   - lease: the lease that the key is to get.
    ///   - endedLeases: contains that lease if the cluster lacks it.
    init(importing pair: Mvccpb_KeyValue, lease: Int64, present: Mvccpb_KeyValue?, overwrites: Bool, endedLeases: Set<Int64>) {
        if let present, present.value == pair.value, present.lease == lease || present.lease == pair.lease {
            self = .keep
        } else if let present, !overwrites {
            self = .leave(present.value == pair.value ? .otherLease : .otherValue)
        } else if endedLeases.contains(lease) {
            self = .leave(.leaseMissing(lease))
        } else {
            self = .put(value: pair.value, lease: lease)
        }
    }
}

struct KeyStep: Sendable {
    var key: Bytes
    /// The key is written only if this is still the revision of its last change; 0 if it must not exist.
    var expected: Int64
    var action: KeyAction

    var isWrite: Bool {
        switch action {
        case .put, .delete: true
        case .keep, .leave: false
        }
    }

    func leaving(_ reason: KeyAction.Reason) -> KeyStep { KeyStep(key: key, expected: expected, action: .leave(reason)) }

    /// The transaction that makes all these writes, or none.
    static func transaction(_ writes: ArraySlice<KeyStep>) -> Etcdserverpb_TxnRequest {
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
