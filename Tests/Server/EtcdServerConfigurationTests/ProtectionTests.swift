// A member that is asked for protection gives it, or does not start.

import Testing

@testable import EtcdServerConfiguration

@Suite struct ProtectionTests {
    private let image = ImageDefaultsTests().image

    @Test(arguments: 1...400 as ClosedRange<UInt64>)
    func drawnSettingsOpenNoPortUnasked(seed: UInt64) throws {
        var generator = SeededGenerator(seed: seed)
        func draw(_ choices: [[String]]) -> [String] { choices.randomElement(using: &generator) ?? [] }
        func urls(_ flag: String, _ address: String) -> [String] {
            draw([[], [], [], ["--\(flag)http://\(address)"], ["--\(flag)https://\(address)"]])
        }
        func tls(_ prefix: String) -> [String] {
            let pair = ["--\(prefix)cert-file=c", "--\(prefix)key-file=k"]
            let checks = ["--\(prefix)client-cert-auth", "--\(prefix)trusted-ca-file=a"]
            return draw([[], pair, pair + checks, checks, ["--\(prefix)auto-tls"]])
        }
        let (clientTLS, peerTLS) = (tls(""), tls("peer-"))
        let clients = urls("listen-client-urls=", "0.0.0.0:2379") + urls("advertise-client-urls=", "m:2379")
        let peers =
            urls("listen-peer-urls=", "0.0.0.0:2380") + urls("initial-advertise-peer-urls=", "m:2380")
            + urls("initial-cluster=m=", "m:2380")
        let others = draw([[], [], [], ["--initial-cluster-state=existing"], ["--discovery-srv=example.test"]])
        let flags = ["--name=m"] + clientTLS + peerTLS + clients + peers + others
        let outcome = read(flags, environment: seed % 4 == 0 ? [:] : image, defaultHost: .address("172.17.0.2"))
        guard case .run(let configuration, _) = outcome else {
            guard case .failure(let failure) = outcome else { throw FileMissing(description: "\(outcome)") }
            let isGos = [.unsetAdvertiseClientURLs, .conflictingBootstrapFlags].contains(ConfigurationError(failure.message))
            let lacksCertificate = [clientTLS, peerTLS].contains { $0.first?.hasSuffix("client-cert-auth") == true }
            #expect(isGos || lacksCertificate && failure.message.contains("need a certificate"), "\(flags)")
            return
        }
        let listen = configuration.listen
        if !clientTLS.isEmpty, !clients.contains(where: { $0.contains("http://") }) {
            #expect((listen.clientURLs + listen.advertiseClientURLs).allSatisfy { $0.isTLS }, "\(flags)")
        }
        if !peerTLS.isEmpty, !peers.contains(where: { $0.contains("http://") }) {
            #expect((listen.peerURLs + listen.withheldPeerURLs).allSatisfy { $0.isTLS }, "\(flags)")
        }
        if clientTLS.isEmpty, clients.isEmpty { #expect(!listen.clientURLs.contains { $0.isTLS }, "\(flags)") }
        if (peers + others).isEmpty {
            #expect(listen.peerURLs.map(\.hostname) == ["localhost"], "\(flags)")
            #expect(try configuration.checkedBootstrapMembers().count == 1, "\(flags)")
        } else if seed % 4 != 0 {
            #expect(listen.peerURLs.map(\.hostname) == ["0.0.0.0"] && listen.withheldPeerURLs.isEmpty, "\(flags)")
        }
    }

    @Test(arguments: [
        ["--auto-tls", "--client-cert-auth"], ["--auto-tls", "--client-crl-file=r"], ["--peer-auto-tls", "--peer-client-cert-auth"],
        ["--peer-auto-tls", "--peer-trusted-ca-file=a"], ["--peer-auto-tls", "--peer-cert-allowed-cn=m"],
    ])
    func checksThatSelfSignedCertificatesCannotPassAreRefused(flags: [String]) throws {
        #expect(try fail(flags).message.contains(flags[0]))
    }

    @Test(arguments: [
        ["--auto-tls", "--client-cert-auth", "--trusted-ca-file=a"],
        ["--peer-auto-tls", "--peer-client-cert-auth", "--peer-trusted-ca-file=a", "--peer-client-cert-file=c"],
        ["--peer-auto-tls", "--peer-client-cert-auth", "--peer-cert-file=c", "--peer-key-file=k"],
        ["--peer-auto-tls", "--peer-client-cert-auth", "--listen-peer-urls=http://localhost:2380"],
    ])
    func otherChecksBesideSelfSignedCertificatesStart(flags: [String]) throws { _ = try run(flags) }

    private func security(_ file: String) throws -> SecurityConfiguration {
        try run(["--config-file=f"], file: file).configuration.security
    }

    @Test func misplacedKeysTakeEffect() throws {
        let top = try security(
            "client-cert-auth: true\ntrusted-ca-file: a\nclient-transport-security: {client-cert-auth: false, cert-file: c}\n")
        #expect(top.client.clientCertAuth && top.client.trustedCAFile == "a" && !top.peer.clientCertAuth)
        let peer = try security(
            "peer-transport-security: {cert-file: c, peer-client-cert-auth: 'true', crl-file: r, peer-cert-allowed-cn: [m]}\n")
        #expect(peer.peer.clientCertAuth && peer.peer.crlFile == "r" && peer.peer.allowedCommonNames == ["m"])
        #expect(peer.client == TLSConfiguration())
        #expect(try security("client-transport-security: {allowed-cn: [app]}\n").client.allowedCommonNames == ["app"])
    }

    @Test func aKeyThatCouldBeForEitherPortIsRefused() throws {
        let peers = "peer-transport-security:\n  cert-file: c\n"
        #expect(try fail(["--config-file=f"], file: peers + "client-cert-auth: true\n").message.contains("either port"))
        #expect(try security(peers + "client-cert-auth: false\npeer-client-cert-auth: true\n").peer.clientCertAuth)
    }

    @Test func plainTextOnLocalhostDoesNotOpenAPeerPortThatHasCertificates() throws {
        let flags = ["--peer-cert-file=c", "--peer-key-file=k", "--initial-cluster=default=http://localhost:2380"]
        #expect(try run(flags, environment: image).configuration.listen.peerURLs == [.localPeer])
    }

    @Test func misplacedKeysReplaceNothing() throws {
        let file = "client-cert-auth: false\ncert-file: b\nclient-transport-security: {client-cert-auth: true, cert-file: a}\n"
        #expect(try security(file).client.clientCertAuth && security(file).client.certFile == "a")
        #expect(try security("discovery-config: {cert-file: c}\n") == SecurityConfiguration())
    }

    @Test(arguments: [
        "client-transport-security: {client-cert-auth: true}\nclient-transport-security: {cert-file: c}\n",
        "peer-transport-security:\n  client-cert-auth: true\n  client-cert-auth: false\n",
        "peer-transport-security:\n  allowed-cn: [m]\n  allowed-cn: []\n",
        "client-cert-auth: true\nclient-cert-auth: false\n", "client-cert-auth: true\nclient-cert-auth: 'false'\n",
        "peer-transport-security:\n  peer-trusted-ca-file: a\n  peer-trusted-ca-file:\n",
    ])
    func aProtectionIsNotReplacedInSilence(file: String) throws {
        #expect(try fail(["--config-file=f"], file: file).message.contains("stands twice"))
    }

    @Test(arguments: ["", " ''"])
    func anEmptyURLAsksForNoPlainText(empty: String) throws {
        let keys = ["listen-client-urls", "advertise-client-urls", "listen-peer-urls", "initial-advertise-peer-urls"]
        let file =
            keys.map { "\($0):\(empty)\n" }.joined() + "initial-cluster:\n"
            + "client-transport-security: {cert-file: c, key-file: k}\npeer-transport-security: {cert-file: c, key-file: k}\n"
        let configuration = try run(["--config-file=f"], file: file).configuration
        let listen = configuration.listen
        #expect((listen.clientURLs + listen.advertiseClientURLs + listen.peerURLs + listen.advertisePeerURLs).allSatisfy { $0.isTLS })
        #expect(try configuration.checkedBootstrapMembers().count == 1)
    }

    @Test func onlyTheImageHeedsBitnamisPassword() throws {
        func heeds(_ environment: [String: String]) throws -> Bool {
            try run([], environment: environment).configuration.refusalOfDataWithoutPassword != nil
        }
        for name in ["ETCD_ROOT_PASSWORD", "ETCD_ROOT_PASSWORD_FILE"] {
            #expect(try heeds(image.merging([name: "p"]) { $1 }))
            #expect(try !heeds(image.merging([name: ""]) { $1 }))
            #expect(try !heeds([name: "p", ImageDefaults.variable: "data-dir=/var/lib/etcd"]))
        }
    }
}
