// The names, ports and flags of the members of `etcd dev`.

import EtcdBase
import EtcdTransportSecurity

/// The settings that a cluster keeps for its lifetime, because its members store each other's URLs.
struct DevLayout: Equatable {
    /// Nine members fit into a hundred ports.
    static let memberCounts = 1...9
    /// The ports of neighbouring members differ by this much, and those of neighbouring clusters by ten times as much.
    static let portStep = 10
    private static let version: UInt64 = 1

    var memberCount: Int
    /// The client port of the first member.
    var port: Int
    var usesTLS: Bool

    struct Member {
        let name: String
        let clientPort: Int
        let usesTLS: Bool

        var ports: ClosedRange<Int> { clientPort...clientPort + (usesTLS ? 2 : 1) }
        var clientURL: String { url(clientPort, isSecure: usesTLS) }
        var peerURL: String { url(clientPort + 1, isSecure: usesTLS) }
        /// With TLS, the status page has a port without it, because browsers have no client certificate.
        var pageURL: String { url(clientPort + (usesTLS ? 2 : 0), isSecure: false) }

        private func url(_ port: Int, isSecure: Bool) -> String { "\(isSecure ? "https" : "http")://127.0.0.1:\(port)" }
    }

    var members: [Member] {
        (0..<memberCount).map { Member(name: "m\($0 + 1)", clientPort: port + $0 * Self.portStep, usesTLS: usesTLS) }
    }

    /// The values of `port` with which all ports exist.
    var possiblePorts: ClosedRange<Int> { 1...Int(UInt16.max) - (memberCount - 1) * Self.portStep - 2 }

    static func certificates(in directory: String) -> String { directory + "/certificates" }

    func flags(of member: Member, in directory: String) -> [String] {
        var flags = [
            "--name=\(member.name)", "--data-dir=\(directory)/\(member.name)", "--listen-client-urls=\(member.clientURL)",
            "--advertise-client-urls=\(member.clientURL)", "--listen-peer-urls=\(member.peerURL)",
            "--initial-advertise-peer-urls=\(member.peerURL)",
            "--initial-cluster=" + members.map { "\($0.name)=\($0.peerURL)" }.joined(separator: ","), "--enable-status-page",
        ]
        // If all members campaigned early, they would often split the votes, and the second election would take another second.
        if member.clientPort != port { flags.append("--initial-election-tick-advance=false") }
        guard usesTLS else { return flags }
        let files = CertificateFolder.memberFlags(folder: "\(Self.certificates(in: directory))/\(member.name)")
        return flags + ["--listen-metrics-urls=\(member.pageURL)"] + files.map { flag in flag.name + (flag.path.map { "=" + $0 } ?? "") }
    }
}

extension DevLayout {
    var encoded: [UInt8] {
        JSONValue.object([
            "version": .unsigned(Self.version), "members": .unsigned(UInt64(memberCount)), "port": .unsigned(UInt64(port)),
            "tls": .bool(usesTLS),
        ]).encoded + [UInt8(ascii: "\n")]
    }

    /// Nil if the bytes are damaged, or have another version.
    init?(decoding bytes: Bytes) {
        guard let json = try? JSONValue(parsing: bytes), json["version"]?.unsigned == Self.version, let count = json["members"]?.unsigned,
            let port = json["port"]?.unsigned, let usesTLS = json["tls"]?.bool
        else { return nil }
        self.init(memberCount: Int(clamping: count), port: Int(clamping: port), usesTLS: usesTLS)
        guard Self.memberCounts.contains(memberCount), possiblePorts.contains(self.port) else { return nil }
    }
}
