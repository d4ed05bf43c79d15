// Which other members one member reaches, as it tells tools and status pages.

package import EtcdBase

package struct MemberLinks: Sendable, Equatable, Codable {
    /// Those that have shown just now that they run.
    package var heard: Set<MemberID>
    /// The last error of each link that has been down for a while; empty if none is known.
    package var lost: [MemberID: String]

    package init(heard: Set<MemberID> = [], lost: [MemberID: String] = [:]) { (self.heard, self.lost) = (heard, lost) }
}
