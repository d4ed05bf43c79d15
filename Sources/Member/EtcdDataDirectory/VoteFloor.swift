// The contents of `member/vote-floor`.

package import EtcdBase
package import EtcdRaft

/// Stands for the votes and acknowledgements that a member may have lost with the end of its log.
package struct VoteFloor: Sendable, Equatable {
    private static let version: UInt64 = 1

    /// The member casts no vote up to this term.
    package var term: Term
    /// It neither campaigns with nor votes for an older log.
    package var logEnd: EntryPosition

    package init(term: Term, logEnd: EntryPosition) {
        self.term = term
        self.logEnd = logEnd
    }

    package var json: JSONValue {
        .object([
            "version": .unsigned(Self.version), "term": .unsigned(term), "logTerm": .unsigned(logEnd.term),
            "logIndex": .unsigned(logEnd.index),
        ])
    }

    package init?(json: JSONValue?) {
        // Raft refuses higher terms.
        guard json?["version"]?.unsigned == Self.version, let term = json?["term"]?.unsigned, term < 1 << 62,
            let logTerm = json?["logTerm"]?.unsigned, let logIndex = json?["logIndex"]?.unsigned
        else { return nil }
        self.init(term: term, logEnd: EntryPosition(term: logTerm, index: logIndex))
    }
}
