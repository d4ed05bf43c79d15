// What a member's backup would bring back if all machines were lost now.

package import EtcdBase

package struct RestoreOutlook: Sendable, Equatable, Codable {
    /// The raw values are on the wire, and in the output of `check cluster`.
    package enum Outcome: String, Sendable, Codable {
        case thisCluster = "this-cluster"
        case anotherCluster = "another-cluster"
        /// A person has to choose.
        case question
        case unknown
    }

    package let outcome: Outcome
    package let history: String?
    /// The age of the newest state that the backup can restore; nil if there is none.
    package let newestSeconds: UInt64?
    package let isAutomatic: Bool
    /// Whether `--backup-command` makes copies, which the member cannot read.
    package let hasCopies: Bool

    /// - Parameter own: the member's history; nil if it has not judged its backup yet.
    package init(own: String?, chosen: String?, ageSeconds: Double, isAutomatic: Bool, hasCopies: Bool) {
        self.hasCopies = hasCopies
        let age = UInt64(exactly: ageSeconds.rounded(.up))
        outcome = own == nil ? .unknown : chosen == nil ? .question : chosen != own ? .anotherCluster : age == nil ? .unknown : .thisCluster
        history = chosen
        newestSeconds = age
        self.isAutomatic = isAutomatic
    }

    /// The age of this cluster's state in the backup.
    package var ageSeconds: UInt64? { outcome == .thisCluster ? newestSeconds : nil }

    package var text: String { result + (hasCopies ? "; check the copies of --backup-command with etcdutl backup verify" : "") }

    private var result: String {
        let actor = isAutomatic ? "--auto-restore" : "a restore"
        let name = "history \(history ?? "")"
        return switch outcome {
        case .thisCluster: "\(actor) brings this cluster back as it was \(ageSeconds ?? 0) s ago (\(name))"
        case .anotherCluster: "\(actor) brings ANOTHER cluster back (\(name))"
        case .question: "\(actor) needs a person to choose"
        case .unknown: "not known yet"
        }
    }

    /// The form that `check cluster` prints.
    package var json: JSONValue {
        .object([
            "outcome": .string(outcome.rawValue), "history": history.map(JSONValue.string) ?? .null,
            "ageSeconds": ageSeconds.map { .unsigned($0) } ?? .null, "automatic": .bool(isAutomatic), "uncheckedCopies": .bool(hasCopies),
        ])
    }
}
