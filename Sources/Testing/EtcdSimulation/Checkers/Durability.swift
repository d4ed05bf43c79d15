// A crash loses nothing that a member has promised to others: its term, its vote and the entries that it acknowledged. The
// database stays undamaged.

import EtcdBase
import EtcdRaftMessages

struct Durability {
    private struct Promise {
        var term: Term = 0
        var vote: MemberID = 0
        var index: LogIndex = 0
        var indexTerm: Term = 0
    }

    private var promises: [MemberID: Promise] = [:]

    /// Records the promises in a message that the member sends.
    mutating func sent(_ message: Message) {
        guard !message.reject, [.vote, .voteResponse, .appendResponse].contains(message.type) else { return }
        var promise = promises[message.from] ?? Promise()
        if message.term > promise.term {
            promise.term = message.term
            promise.vote = 0
        }
        if message.type == .voteResponse, message.term == promise.term { promise.vote = message.to }
        // A candidate votes for itself.
        if message.type == .vote, message.term == promise.term { promise.vote = message.from }
        if message.type == .appendResponse {
            if message.term > promise.indexTerm {
                promise.indexTerm = message.term
                promise.index = 0
            }
            promise.index = max(promise.index, message.index)
        }
        promises[message.from] = promise
    }

    /// To be called when the simulator itself destroys the records of these promises. The checkers of elections and of committed entries
    /// then judge whether the member makes up for that.
    mutating func recordsDestroyed(of id: MemberID) { promises[id] = nil }

    /// Checks a restarted member, before it receives any message.
    func restarted(_ id: MemberID, term: Term, vote: MemberID, lastIndex: LogIndex, problems: [String]) throws(Violation) {
        func broken(_ text: String) -> Violation { Violation(checker: "durability", text: "\(hexadecimal(id)) \(text)") }
        if let problem = problems.first { throw broken("has a damaged file: \(problem)") }
        guard let promise = promises[id] else { return }
        if term < promise.term { throw broken("is back in term \(term) and had spoken in \(promise.term)") }
        if term == promise.term, promise.vote != 0, vote != promise.vote {
            throw broken("voted for \(hexadecimal(promise.vote)) in term \(term) and knows of \(hexadecimal(vote))")
        }
        // A later leader may have truncated the log, but then the member is in that leader's term.
        if term == promise.indexTerm, lastIndex < promise.index {
            throw broken("acknowledged index \(promise.index) and its log ends at \(lastIndex)")
        }
    }
}
