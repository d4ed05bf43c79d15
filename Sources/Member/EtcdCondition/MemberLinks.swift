// Which other members one member reaches, as it tells tools and status pages.

package import EtcdBase

package struct MemberLinks: Sendable, Equatable {
    /// The field of a `Status` response with findings. Go etcd lacks it.
    package static let statusField: Int = 1009

    /// Those that have shown just now that they run.
    package var heard: Set<MemberID>
    /// The last error of each link that has been down for a while; empty if none is known.
    package var lost: [MemberID: String]

    package init(heard: Set<MemberID> = [], lost: [MemberID: String] = [:]) { (self.heard, self.lost) = (heard, lost) }

    package var encoded: Bytes {
        let errors: [JSONValue.Member] = lost.keys.sorted().map { JSONValue.Member(key: "\($0)", value: .string(lost[$0] ?? "")) }
        return Bytes(JSONValue.object(["heard": .array(heard.sorted().map(JSONValue.unsigned)), "lost": .object(errors)]).encoded)
    }

    package init?(decoding bytes: Bytes) {
        guard let json = try? JSONValue(parsing: bytes) else { return nil }
        self.init(heard: Set(json["heard"]?.array?.compactMap(\.unsigned) ?? []))
        for field in json["lost"]?.members ?? [] { if let id = MemberID(field.key) { lost[id] = field.value.string } }
    }
}
