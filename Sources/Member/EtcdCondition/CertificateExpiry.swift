// The finding about a certificate that ends soon.

package struct CertificateExpiry: Sendable, Equatable {
    private static let day: Int64 = 86_400

    /// The name of the flag that gives the file.
    package let flag: String
    package let isAuthority: Bool
    /// The last second in which the file is valid, since 1970.
    package let end: Int64

    package init(flag: String, isAuthority: Bool, end: Int64) { (self.flag, self.isAuthority, self.end) = (flag, isAuthority, end) }

    /// Tools that renew certificates do so earlier than a week before their end. A new authority must reach every client first.
    /// - Parameter date: `end` as a text. The time that is left would make the finding a new one every day.
    package func finding(now: Int64, date: String) -> Finding? {
        guard end - now <= (isAuthority ? 30 : 7) * Self.day else { return nil }
        let subject: String = isAuthority ? "an authority in --\(flag)" : "the certificate in --\(flag)"
        return end < now
            ? Finding(.certificateExpired, cause: "\(subject) has expired at \(date)")
            : Finding(.certificateExpires, cause: "\(subject) expires at \(date)")
    }
}
