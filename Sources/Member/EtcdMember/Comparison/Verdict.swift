// What the voters' answers say about one part of this member's data. Only a majority of all voters decides.

import EtcdBase

enum Verdict: Sendable, Equatable {
    case agreed
    /// These voters are a majority, and have the same data. This member has others.
    case outvoted(by: [MemberID])
    /// These voters have other data than this member. It is empty if too few have answered.
    case undecided(differing: [MemberID])

    /// - Parameters:
    ///   - others: the values of the other voters, as far as they can be compared with `own`.
    ///   - voters: all of them. A learner is compared, too, but does not count.
    init<Value: Equatable>(own: Value, of localID: MemberID, others: [MemberID: Value], voters: [MemberID]) {
        func holders(of value: Value) -> [MemberID] { voters.filter { ($0 == localID ? own : others[$0]) == value } }
        if let majority = voters.compactMap({ $0 == localID ? own : others[$0] }).first(where: { holders(of: $0).count > voters.count / 2 })
        {
            self = majority == own ? .agreed : .outvoted(by: holders(of: majority))
        } else {
            self = .undecided(differing: voters.filter { others[$0].map { $0 != own } ?? false })
        }
    }

    /// The voters with other data, unless a majority has this member's.
    var opponents: [MemberID] {
        switch self {
        case .agreed: []
        case .outvoted(let ids), .undecided(let ids): ids
        }
    }

    var isOutvoted: Bool { if case .outvoted = self { true } else { false } }
    var isUndecided: Bool { self != .agreed && !isOutvoted }
}
