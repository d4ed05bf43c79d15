// Splits an address into its host and its port. Which of the two may be missing, and what a host may be, is up to each user.

package struct HostPort: Sendable, Hashable, CustomStringConvertible {
    /// Without brackets. It may be empty.
    package let host: String
    /// What follows the colon; nil without one.
    package let portText: String?
    /// Whether the host was written in brackets.
    package let isBracketed: Bool

    package init(host: String, port: some CustomStringConvertible) {
        self.host = host
        portText = port.description
        isBracketed = host.utf8.contains(UInt8(ascii: ":"))
    }

    /// Reads `host`, `host:port`, `[host]` and `[host]:port`. Without brackets, several colons are an IPv6 address without a port.
    /// Returns nil if a bracket is out of place, or the port has a colon.
    package init?(_ text: some StringProtocol) {
        let (colon, open, close): (UInt8, UInt8, UInt8) = (UInt8(ascii: ":"), UInt8(ascii: "["), UInt8(ascii: "]"))
        var name: ArraySlice<UInt8> = ArraySlice(text.utf8)
        var rest: ArraySlice<UInt8> = []
        isBracketed = name.first == open
        if isBracketed {
            guard let end = name.firstIndex(of: close) else { return nil }
            rest = name[(end + 1)...]
            name = name[1..<end]
        } else if let end = name.firstIndex(of: colon), end == name.lastIndex(of: colon) {
            rest = name[end...]
            name = name[..<end]
        }
        guard rest.isEmpty || rest.lastIndex(of: colon) == rest.startIndex, !(name + rest).contains(where: { $0 == open || $0 == close })
        else { return nil }
        host = String(decoding: name, as: UTF8.self)
        portText = rest.isEmpty ? nil : String(decoding: rest.dropFirst(), as: UTF8.self)
    }

    /// Nil unless the port is a decimal number without a sign that fits.
    package var port: UInt16? { portText.flatMap { $0.first?.isNumber == true ? UInt16($0) : nil } }

    /// The port, or this one if none is written. Nil if something else is written.
    package func port(or fallback: UInt16) -> UInt16? { portText == nil ? fallback : port }

    /// For a text that has no port.
    package static func withoutBrackets(_ host: String) -> String { HostPort(host).flatMap { $0.portText == nil ? $0.host : nil } ?? host }

    /// With brackets around an IPv6 address.
    package var description: String { (isBracketed ? "[\(host)]" : host) + (portText.map { ":\($0)" } ?? "") }
}
