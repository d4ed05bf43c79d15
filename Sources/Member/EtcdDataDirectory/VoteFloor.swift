// The contents of `member/vote-floor`.

package import EtcdBase
package import EtcdRaft
package import EtcdRaftMessages

/// Stands for the votes and acknowledgements that a member may have lost with the end of its log.
package struct VoteFloor: Sendable, Equatable {
    package static let version: UInt64 = 1

    /// The member casts no vote up to this term.
    package var term: Term
    /// It neither campaigns with nor votes for an older log.
    package var logEnd: EntryPosition

    package init(term: Term, logEnd: EntryPosition) {
        self.term = term
        self.logEnd = logEnd
    }

    /// Stands for a floor that is not known yet. No log reaches it, so each start asks the voters again.
    package var unreachable: VoteFloor { VoteFloor(term: term, logEnd: EntryPosition(term: .max, index: .max)) }

    package func isReached(by state: HardState, _ end: EntryPosition) -> Bool {
        end >= logEnd && (state.term > term || state.term == term && state.vote != 0)
    }

    package var json: JSONValue {
        .object([
            "version": .unsigned(Self.version), "term": .unsigned(term), "logTerm": .unsigned(logEnd.term),
            "logIndex": .unsigned(logEnd.index),
        ])
    }

    package init?(version: UInt64, term: Term, logEnd: EntryPosition) {
        // Raft refuses higher terms.
        guard version == Self.version, term < 1 << 62 else { return nil }
        self.init(term: term, logEnd: logEnd)
    }

    package init?(json: JSONValue?) {
        guard let version = json?["version"]?.unsigned, let term = json?["term"]?.unsigned, let logTerm = json?["logTerm"]?.unsigned,
            let logIndex = json?["logIndex"]?.unsigned
        else { return nil }
        self.init(version: version, term: term, logEnd: EntryPosition(term: logTerm, index: logIndex))
    }
}
