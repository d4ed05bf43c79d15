// etcd's simple tokens: random letters without a signature. A log entry makes a new token known to every member. A token expires
// when it has not been used for its lifetime. Tokens are only in memory: a restarted member has lost them, and its clients must
// authenticate again.

package import EtcdBase

package struct SimpleTokens: Sendable {
    /// The number of random letters in a token, as in etcd.
    package static let prefixLength = 16
    /// The lifetime of tokens if `--auth-token-ttl` is 0.
    package static let defaultLifetime = Duration.seconds(300)

    /// How long a token is valid after its last use.
    package var lifetime: Duration
    private var tokens: [String: (user: Bytes, expiry: Instant)] = [:]

    package init(lifetime: Duration = Self.defaultLifetime) {
        self.lifetime = lifetime > .zero ? lifetime : Self.defaultLifetime
    }

    package var count: Int { tokens.count }

    /// The token as clients send it: random letters, a dot, and the index of the entry before the one that assigned the token. A
    /// member that does not know the token compares this index with its applied index, to see whether it still has to apply the
    /// entry that assigns the token.
    package static func token(prefix: String, index: UInt64) -> String { "\(prefix).\(index)" }

    /// The log index in the token; nil if the text is not a simple token.
    package static func index(of token: String) -> UInt64? {
        let parts = token.split(separator: ".", omittingEmptySubsequences: false)
        guard parts.count == 2, parts[1].utf8.allSatisfy({ (UInt8(ascii: "0")...UInt8(ascii: "9")).contains($0) }) else { return nil }
        return UInt64(parts[1])
    }

    package mutating func assign(_ token: String, to user: Bytes, now: Instant) {
        tokens[token] = (user, now + lifetime)
    }

    /// The user of the token, or nil if it is unknown or has expired. Each use extends its lifetime.
    package mutating func user(of token: String, now: Instant) -> Bytes? {
        guard let name = name(of: token), let known = tokens[name], known.expiry >= now else { return nil }
        tokens[name] = (known.user, now + lifetime)
        return known.user
    }

    /// The user of a token that is in memory, as text for reports, without extending its lifetime.
    package func owner(of token: String) -> String? { name(of: token).flatMap { tokens[$0]?.user.description } }

    /// Whether the token is in memory. Expired tokens stay in memory until the next call of `expire`.
    package func isKnown(_ token: String) -> Bool { name(of: token) != nil }

    /// The key of the token in `tokens`; nil if the token is unknown. Members of etcd 3.5.0 to 3.5.2 create tokens with the index
    /// of the assigning entry itself, which is one higher than the index in `tokens`.
    private func name(of token: String) -> String? {
        if tokens[token] != nil { return token }
        guard let index = Self.index(of: token), index > 0, let dot = token.lastIndex(of: ".") else { return nil }
        let before = Self.token(prefix: String(token[..<dot]), index: index - 1)
        return tokens[before] == nil ? nil : before
    }

    package mutating func invalidate(user: Bytes) {
        tokens = tokens.filter { $0.value.user != user }
    }

    package mutating func removeAll() {
        tokens = [:]
    }

    /// Removes expired tokens; called about once a second.
    package mutating func expire(now: Instant) {
        guard tokens.contains(where: { $0.value.expiry < now }) else { return }
        tokens = tokens.filter { $0.value.expiry >= now }
    }
}
