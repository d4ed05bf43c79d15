// The contents of `member/standing`.

package import EtcdBase

/// What a member must remember over a restart, beside its log. Most of the time there is nothing, and no file.
package enum StandingNote: Sendable, Equatable {
    /// The `Gate` of an earlier release.
    case founder(votersAwaited: Int)
    /// The member has joined as a learner, and never asked for its promotion.
    case learner
    /// The files are to be deleted: such a learner has heard another cluster, or `--auto-restore` has not finished them.
    case superseded
    case damaged(reason: String)
    /// The member was removed before it had become a voter, as happens to one that is silent for too long. Or a start without its data
    /// has replaced it. It joins again.
    case evicted
    /// The member has applied its removal.
    case removed
    /// Nil for the note of an earlier release, which has taken any 403 for a removal.
    case saidToBeRemoved(RemovalClaim?)

    package static let version: UInt64 = 1

    package var encoded: Bytes {
        let version = JSONValue.unsigned(Self.version)
        let json: JSONValue =
            switch self {
            case .founder(let voters): .object(["version": version, "state": .string("founder"), "voters": .unsigned(UInt64(voters))])
            case .learner: .object(["version": version, "state": .string("learner")])
            case .superseded: .object(["version": version, "state": .string("superseded")])
            case .damaged(let reason): .object(["version": version, "state": .string("damaged"), "reason": .string(reason)])
            case .evicted: .object(["version": version, "state": .string("evicted")])
            case .removed: .object(["version": version, "state": .string("removed"), "applied": .bool(true)])
            case .saidToBeRemoved(let claim): .object(["version": version, "state": .string("removed"), "claim": claim?.json ?? .null])
            }
        return Bytes(json.encoded)
    }

    package init?(decoding bytes: Bytes) {
        guard let json = try? JSONValue(parsing: bytes), json["version"]?.unsigned == Self.version else { return nil }
        switch json["state"]?.string {
        case "founder":
            guard let voters = json["voters"]?.unsigned else { return nil }
            self = .founder(votersAwaited: Int(clamping: voters))
        case "learner": self = .learner
        case "superseded": self = .superseded
        case "damaged": self = .damaged(reason: json["reason"]?.string ?? "")
        case "evicted": self = .evicted
        case "removed": self = json["applied"]?.bool == true ? .removed : .saidToBeRemoved(RemovalClaim(json: json["claim"]))
        default: return nil
        }
    }
}
