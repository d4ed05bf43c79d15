// Calls succeed only with the permission that they need, and clients that have the permission are not refused for long.
//
// A write is checked against the users and roles at its index in the log. Any other call is checked against all users and roles
// that the member can have seen, because the member may have checked the permission at any time between the request and the
// response. Responses can arrive before the checkers have seen the entries that they depend on. Their checks wait until the
// reference store has caught up.

import EtcdAuth
import EtcdBase
import EtcdMessages

struct AccessControl {
    struct Call {
        var client: Int
        var caller: Caller?
        var rights: [AccessRight]
        /// The member checked the permission in its state at an index from `first` to `last`.
        var first: LogIndex
        var last: LogIndex
        /// The error with which the member refused the call; nil if the call succeeded.
        var refusal: EtcdError?
        /// For watch events, the newest revision among them. The member checks the permission after it has applied this revision.
        var revision: Int64?
        /// Whether the call is one of a flood, which are all sent at once.
        var isFlood = false
    }

    /// The maximal number of consecutive refusals for a client that has the permission. Some refusals are correct: a restarted
    /// member has lost its tokens.
    static let refusalsMax = 12

    /// Whether clients use authentication in this run.
    var isSimulated = false
    private(set) var appliedIndex: LogIndex = 0
    /// The users and roles after each entry that changed them.
    private var states: [(index: LogIndex, access: ReferenceAccess)] = [(0, ReferenceAccess())]
    /// The entry that created each revision.
    private var revisionIndexes: [Int64: LogIndex] = [:]
    /// The callers of the writes that are not in the log yet, by the numbers of the requests.
    private var writers: [UInt64: Caller?] = [:]
    private var unjudged: [Call] = []
    private var refusals: [Int: Int] = [:]

    private func broken(_ text: String) -> Violation { Violation(checker: "access control", text: text) }

    // MARK: Writes

    mutating func sent(_ number: UInt64, by caller: Caller?) { writers[number] = .some(caller) }

    /// - Parameters:
    ///   - number: identifies the client's request in the entry; nil if there is none.
    ///   - reference: the store after the entry.
    mutating func applied(_ index: LogIndex, _ number: UInt64?, _ reference: ReferenceStore) throws(Violation) {
        guard isSimulated else { return }
        appliedIndex = index
        if revisionIndexes[reference.revision] == nil { revisionIndexes[reference.revision] = index }
        let before = states[states.count - 1].access
        if let number, let caller = writers.removeValue(forKey: number), let outcome = reference.outcomes[number], outcome.isSuccess,
            let right = outcome.rights.first(where: { !before.allows(caller, $0) })
        {
            throw broken("request \(number) of \(describe(caller)) took effect at index \(index) without the right to \(right)")
        }
        let access = reference.access
        if access.revision != before.revision || access.isEnabled != before.isEnabled { states.append((index, access)) }
        try judgeAll()
    }

    /// Compares the users and roles of a member at the end of a run.
    func compare(_ auth: AuthStore, of name: String) throws(Violation) {
        guard isSimulated, let last = states.last?.access, auth.isEnabled != last.isEnabled || auth.revision != last.revision else {
            return
        }
        throw broken(
            "\(name) is at auth revision \(auth.revision), enabled: \(auth.isEnabled), and not \(last.revision), \(last.isEnabled)")
    }

    // MARK: Other calls

    mutating func ended(_ call: Call) throws(Violation) {
        unjudged.append(call)
        try judgeAll()
    }

    private mutating func judgeAll() throws(Violation) {
        guard unjudged.contains(where: { $0.last <= appliedIndex }) else { return }
        let calls = unjudged
        unjudged = calls.filter { $0.last > appliedIndex }
        for call in calls where call.last <= appliedIndex { try judge(call) }
    }

    private mutating func judge(_ call: Call) throws(Violation) {
        let first = max(call.first, call.revision.flatMap { revisionIndexes[$0] } ?? 0)
        let seen = states.indices.filter { index in
            (index == states.count - 1 || states[index + 1].index > first) && states[index].index <= max(call.last, first)
        }
        guard let refusal = call.refusal else {
            // A successful login does not reset the count of refusals, because the new token may be refused again.
            if call.caller?.loginIndex != .max { refusals[call.client] = 0 }
            for right in call.rights where !seen.contains(where: { states[$0].access.allows(call.caller, right) }) {
                throw broken("a call of \(describe(call.caller)) succeeded between \(first) and \(call.last) without the right to \(right)")
            }
            return
        }
        // A refusal is correct if the call had no token, or if the member can have seen a state that does not allow the call. A
        // change of users or roles also makes earlier checks invalid, which members report as `authOldRevision`.
        guard call.caller != nil, seen.allSatisfy({ isAllowed(call, in: $0) }) else { return }
        if refusal == .permissionDenied {
            throw broken(
                "\(describe(call.caller)) was denied \(call.rights) between \(first) and \(call.last) and had the right all the time")
        }
        if refusal == .authOldRevision, seen.count > 1 || states[seen[0]].index > call.caller?.loginIndex ?? 0 { return }
        // A flood has one token for all of its calls, with no login between them.
        if call.isFlood { return }
        refusals[call.client, default: 0] += 1
        if refusals[call.client, default: 0] > Self.refusalsMax {
            throw broken("\(describe(call.caller)) has the right to \(call.rights) and is refused again and again: \(refusal.message)")
        }
    }

    private func isAllowed(_ call: Call, in state: Int) -> Bool {
        call.rights.allSatisfy { states[state].access.allows(call.caller, $0) }
    }

    private func describe(_ caller: Caller?) -> String {
        guard let caller else { return "nobody" }
        return caller.loginIndex == .max ? caller.user : "\(caller.user), logged in at \(caller.loginIndex),"
    }
}
