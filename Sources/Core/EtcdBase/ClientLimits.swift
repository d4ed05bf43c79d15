// Limits with numbers for the callers (`--client-limits`).

/// The limits of all callers.
package struct ClientLimits: Sendable, Equatable {
    /// The limits of each caller whose name matches both patterns. Nil means no limit.
    package struct Rule: Sendable, Equatable {
        /// `*` stands for any text, also for none. A caller without a user has the empty name.
        package var user = "*"
        /// A pattern like `user`, or a network in CIDR notation.
        package var address = "*"
        /// How much more than others the caller gets when callers take turns.
        package var weight = 1
        package var requestsPerSecond: Int?
        /// Limits requests and responses together.
        package var bytesPerSecond: Int?
        package var watches: Int?
        package var leases: Int?
        package var connections: Int?

        package init() {}
    }

    /// The first rule that matches a caller holds.
    package var rules: [Rule]

    package init(_ rules: [Rule] = []) { self.rules = rules }

    package func rule(for caller: CallerName) -> Rule? {
        func isInNetwork(_ pattern: String) -> Bool {
            guard let slash = pattern.firstIndex(of: "/"), let bits = Int(pattern[slash...].dropFirst()),
                let network = IPAddress(String(pattern[..<slash]))?.bytes, let address = IPAddress(caller.address)?.bytes
            else { return false }
            // The bits of a byte that lie beyond the prefix are shifted out.
            return address.count == network.count
                && address.indices.allSatisfy { (address[$0] ^ network[$0]) >> max(0, 8 * ($0 + 1) - bits) == 0 }
        }
        return rules.first {
            Self.matches(caller.user ?? "", $0.user) && (Self.matches(caller.address, $0.address) || isInNetwork($0.address))
        }
    }

    /// Whether the text matches a pattern with `*`. Takes time in proportion to the product of both lengths at most.
    static func matches(_ text: String, _ pattern: String) -> Bool {
        let (text, pattern) = (Array(text.utf8), Array(pattern.utf8))
        var (position, next) = (0, 0)
        // The last `*`, and the position up to which it stands for the text.
        var star: (pattern: Int, text: Int)?
        while position < text.count {
            if next < pattern.count, pattern[next] == UInt8(ascii: "*") {
                star = (next, position)
                next += 1
            } else if next < pattern.count, pattern[next] == text[position] {
                position += 1
                next += 1
            } else if let last = star {
                star = (last.pattern, last.text + 1)
                (position, next) = (last.text + 1, last.pattern + 1)
            } else {
                return false
            }
        }
        return pattern[next...].allSatisfy { $0 == UInt8(ascii: "*") }
    }
}
