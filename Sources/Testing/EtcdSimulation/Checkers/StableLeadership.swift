// A leader that exchanges messages with a majority is not deposed, whatever the other members suspect (Ongaro's dissertation, section
// 9.6). A later term would depose it, so none may begin.

import EtcdBase

struct StableLeadership {
    /// The term of a leader that a majority hears; nil while the faults promise no such thing.
    var term: Term?

    func check(_ id: MemberID, term current: Term) throws(Violation) {
        guard let term, current > term else { return }
        throw Violation(
            checker: "stable leadership", text: "\(hexadecimal(id)) is in term \(current), but a majority hears the leader of term \(term)")
    }
}
