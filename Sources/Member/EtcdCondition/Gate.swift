// Keeps clients from a member until it has its place, and from a new cluster until that is safe.
//
// A founder that lost its disk while it was alone would found again, and the writes that it had acknowledged would be gone without a
// trace. And a restore on each machine makes several clusters of one, of which at most one can get a majority of the listed voters.
// A cluster that has restored itself also waits for its first backup, or the next restore would bring the old state back again.

package import EtcdBase

/// A member stores it before its first log, and forgets it for good when it opens.
package struct Gate: Sendable, Equatable {
    /// The raw values are in files and on the wire.
    package enum Cause: String, Sendable, Codable {
        case founded, restored, joined
    }

    /// With fewer voters, the loss of one leaves no quorum that could replace it.
    package static let healingVoters: Int = 3
    /// The gate of a member that joins a cluster which has opened.
    package static let ofOpenCluster: Gate = Gate(.joined, voters: 0)

    package let cause: Cause
    /// The voters that the cluster needs, by the list at the time of the note.
    package let voters: Int
    /// Whether the cluster also needs root and authentication.
    package let needsRoot: Bool
    /// Whether it also needs a backup from which its own history can be restored.
    package let needsBackup: Bool
    /// Whether the member that was restored enables authentication although its data were served without, and all wait for that.
    package let needsAuthentication: Bool

    package init(_ cause: Cause, voters: Int, needsRoot: Bool = false, needsBackup: Bool = false, needsAuthentication: Bool = false) {
        (self.cause, self.voters, self.needsRoot, self.needsBackup) = (cause, voters, needsRoot, needsBackup)
        self.needsAuthentication = needsAuthentication
    }

    package init(foundingWith listedVoters: Int, needsRoot: Bool) {
        self.init(.founded, voters: min(Self.healingVoters, listedVoters), needsRoot: needsRoot)
    }

    package init(restoredWith listedVoters: Int, needsBackup: Bool = false, needsAuthentication: Bool = false) {
        self.init(.restored, voters: listedVoters / 2 + 1, needsBackup: needsBackup, needsAuthentication: needsAuthentication)
    }

    /// The gate of a member that joins the cluster which has this one.
    package var ofJoiningMember: Gate { with(.joined, voters: voters) }

    private func with(_ cause: Cause, voters: Int) -> Gate {
        Gate(cause, voters: voters, needsRoot: needsRoot, needsBackup: needsBackup, needsAuthentication: needsAuthentication)
    }

    /// False if the cluster has opened, and only this member is not ready.
    package var holdsCluster: Bool { voters > 0 }

    /// An operator who has shortened the list would wait for ever otherwise. But the list of a member that joins may name only the founder.
    /// - Parameter listedVoters: nil without a list.
    package func following(listedVoters: Int?, isOnlyVoter: Bool) -> Gate {
        guard let listedVoters, cause != .joined || isOnlyVoter else { return self }
        return with(cause, voters: cause == .restored ? Gate(restoredWith: listedVoters).voters : min(voters, listedVoters))
    }

    package var json: JSONValue {
        let json: JSONValue = .object([
            "cause": .string(cause.rawValue), "voters": .unsigned(UInt64(voters)), "root": .bool(needsRoot), "backup": .bool(needsBackup),
        ])
        return needsAuthentication ? .object((json.members ?? []) + [.init(key: "authentication", value: .bool(true))]) : json
    }

    package init?(json: JSONValue?) {
        guard let cause = json?["cause"]?.string.flatMap(Cause.init), let voters = json?["voters"]?.unsigned,
            let needsRoot = json?["root"]?.bool
        else { return nil }
        self.init(
            cause, voters: Int(clamping: voters), needsRoot: needsRoot, needsBackup: json?["backup"]?.bool == true,
            needsAuthentication: json?["authentication"]?.bool == true)
    }
}
