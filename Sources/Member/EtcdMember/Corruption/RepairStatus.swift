// What a member says about its repairs, in its log, its metrics and its status.

package import EtcdBase

package enum RepairEvent: Sendable {
    /// The member has stopped applying entries, and fetches a copy.
    case began(source: MemberID, damage: String)
    case failed(String)
    /// No member can help now, or a limit is reached. The member asks again, and reports only another reason.
    case impossible(String)
    /// - Parameter oldFile: where the old database is kept; nil if it was removed.
    case finished(source: MemberID, index: LogIndex, took: Duration, oldFile: String?)
    /// This member checks its database, and then sends it to a damaged one.
    case copyRequested(by: MemberID)
}

package struct RepairStatus: Sendable, Equatable {
    package static let blockedText = "this member cannot repair itself"

    package enum State: Sendable, Equatable {
        case none
        case running(source: String)
        case blocked(String)
        case finished(source: String, damage: String)
    }

    package internal(set) var state = State.none
    /// The numbers of replaced databases and of failed transfers since the start.
    package internal(set) var repairs: UInt64 = 0
    package internal(set) var failures: UInt64 = 0

    package var isRunning: Bool { if case .running = state { true } else { false } }

    /// A sentence for the errors in the member's status; nil unless it is damaged.
    var problem: String? {
        switch state {
        case .running(let source): "this member is repairing its database with a copy from \(source)"
        case .blocked(let reason): "\(Self.blockedText): \(reason)"
        case .none, .finished: nil
        }
    }

    /// A sentence about the last repair; nil if there was none, or the member is damaged again.
    var outcome: String? {
        guard case .finished(let source, let damage) = state else { return nil }
        return "It has taken its database from \(source). The damage was: \(damage)"
    }
}
