// A cache of signed tokens that a job has verified. Verifying a signature costs much more than a look-up, so the member's thread never
// does it. A token that is not in the cache counts as invalid, and its client logs in again.

import EtcdAuth

struct VerifiedTokens {
    private typealias Claims = (subject: AuthSubject, expiry: Double?)

    /// The most tokens in each of the two tables of valid ones. A call needs its token for as long as it waits, so a valid token stays
    /// until this many others were used after it.
    static let countMax = 16_384
    /// The most memory for invalid tokens, in bytes. Anybody can send them, and each may be as long as the head of a request.
    private static let rejectedBytesMax = 4 << 20

    /// The valid tokens that were used recently, and those that were used before.
    private var (recent, older): ([String: Claims], [String: Claims]) = ([:], [:])
    /// Invalid tokens. They are stored only for a short time, because a token may become valid later.
    private var rejected: Set<String> = []
    private var rejectedBytes = 0

    /// Whether the token needs no verification. This counts as a use.
    mutating func knows(_ token: String) -> Bool { claims(of: token) != nil || rejected.contains(token) }

    mutating func remember(_ token: String, _ subject: AuthSubject?, expiry: Double?) {
        if let subject { return add(token, (subject, expiry)) }
        if rejectedBytes >= Self.rejectedBytesMax { forgetRejected() }
        // A token needs about this many bytes besides its text.
        if rejected.insert(token).inserted { rejectedBytes += token.utf8.count + 128 }
    }

    /// Removes the invalid tokens from the cache, so that they are verified again. Called every half second while authentication is on.
    mutating func forgetRejected() {
        if !rejected.isEmpty { (rejected, rejectedBytes) = ([], 0) }
    }

    /// The user of the token; nil if the token is invalid, has expired or was not verified.
    /// - Parameter now: in seconds since 1970.
    mutating func subject(of token: String, now: Double) -> AuthSubject? {
        guard let known = claims(of: token), known.expiry.map({ now < $0 }) ?? true else { return nil }
        return known.subject
    }

    private mutating func claims(of token: String) -> Claims? {
        if let known = recent[token] { return known }
        guard let known = older.removeValue(forKey: token) else { return nil }
        add(token, known)
        return known
    }

    private mutating func add(_ token: String, _ claims: Claims) {
        if recent.count >= Self.countMax { (recent, older) = ([:], recent) }
        recent[token] = claims
    }
}
