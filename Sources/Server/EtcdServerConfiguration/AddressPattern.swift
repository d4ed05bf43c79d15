// The addresses in the file of `--client-limits`. A client is known by its IP address in the shortest form (RFC 5952), or by the path of
// its Unix socket, so that any other text would match nobody.

import EtcdBase

enum AddressPattern {
    /// The pattern in the form that `ClientLimits` compares; nil if it can match no client.
    static func normalized(_ word: String) -> String? {
        if word.hasPrefix("/") || word.hasPrefix("@") { return word }
        let text = HostPort.withoutBrackets(word)
        if text.contains("*") { return isIPv4Pattern(text) || isIPv6Pattern(text.lowercased()) ? text.lowercased() : nil }
        if let address = IPAddress(text) { return address.isUnspecified ? nil : address.description }
        return network(text).map { "\($0.first)/\($0.bits)" }
    }

    /// The addresses of a network in CIDR notation, or of a pattern such as `10.0.*`; nil for any other text.
    static func network(_ text: String) -> (first: IPAddress, bits: Int)? {
        let parts = text.split(separator: "/", omittingEmptySubsequences: false)
        if parts.count == 2, let address = IPAddress(String(parts[0])), let bits = UInt8(parts[1]), Int(bits) <= 8 * address.bytes.count {
            return (address, Int(bits))
        }
        let groups = text.split(separator: ".")
        let fixed = groups.prefix { $0 != "*" }.map { UInt8($0) }
        guard (1...3).contains(fixed.count), groups.count > fixed.count, groups.dropFirst(fixed.count).allSatisfy({ $0 == "*" }),
            let first = IPAddress(bytes: fixed.compactMap { $0 } + [UInt8](repeating: 0, count: 4 - fixed.count))
        else { return nil }
        return (first, 8 * fixed.count)
    }

    private static func isIPv4Pattern(_ text: String) -> Bool {
        let groups = text.split(separator: ".", omittingEmptySubsequences: false)
        return groups.count <= 4
            && groups.allSatisfy { group in
                guard group.contains("*") else { return UInt8(group).map { String($0) } == String(group) }
                return group.allSatisfy { "0123456789*".contains($0) } && group.count(where: { $0 != "*" }) <= 3
            }
    }

    private static func isIPv6Pattern(_ text: String) -> Bool {
        let groups = text.split(separator: ":")
        return groups.count <= 8
            && groups.allSatisfy { group in
                guard group.contains("*") else { return UInt16(group, radix: 16).map { String($0, radix: 16) } == String(group) }
                return group.allSatisfy { "0123456789abcdef*".contains($0) } && group.split(separator: "*").allSatisfy { $0.count <= 4 }
            }
    }
}
