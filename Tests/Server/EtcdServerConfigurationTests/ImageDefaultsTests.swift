// Defaults from an image: flags and variables replace them and never conflict with them.

import Testing

@testable import EtcdServerConfiguration

@Suite struct ImageDefaultsTests {
    let image = [
        ImageDefaults.variable:
            "data-dir=/var/lib/etcd; listen-client-urls=http://0.0.0.0:2379 advertise-client-urls=http://localhost:2379; "
            + "listen-peer-urls=http://0.0.0.0:2380"
    ]

    @Test func imageDefaultsApplyWithoutFlags() throws {
        let (configuration, lines) = try run([], environment: image)
        #expect(configuration.dataDirectory == "/var/lib/etcd")
        #expect(configuration.listen.clientURLs.map(\.description) == ["http://0.0.0.0:2379"])
        #expect(configuration.listen.advertiseClientURLs.map(\.description) == ["http://localhost:2379"])
        #expect(configuration.listen.peerURLs.map(\.description) == ["http://localhost:2380"])
        #expect(!lines.contains { $0.message == "unrecognized environment variable" })
    }

    @Test func flagsAndVariablesTakePrecedence() throws {
        let (byFlag, _) = try run(
            ["--data-dir=/x", "--listen-client-urls=http://127.0.0.1:1", "--advertise-client-urls=http://a:1"],
            environment: image
        )
        #expect(byFlag.dataDirectory == "/x")
        #expect(byFlag.listen.clientURLs.map(\.description) == ["http://127.0.0.1:1"])
        #expect(byFlag.listen.advertiseClientURLs.map(\.description) == ["http://a:1"])

        let variables = ["ETCD_LISTEN_CLIENT_URLS": "http://127.0.0.1:2", "ETCD_ADVERTISE_CLIENT_URLS": "http://b:2"]
        let (byVariable, _) = try run([], environment: image.merging(variables) { $1 })
        #expect(byVariable.listen.clientURLs.map(\.description) == ["http://127.0.0.1:2"])
        #expect(byVariable.dataDirectory == "/var/lib/etcd")
    }

    @Test func flagReplacesWholeGroup() throws {
        let failure = try fail(["--listen-client-urls=http://127.0.0.1:1"], environment: image)
        #expect(failure.message.contains("--advertise-client-urls"))
    }

    @Test func aMemberThatFallsBackToLocalhostWarns() throws {
        func warns(_ flags: [String], _ environment: [String: String]) throws -> Bool {
            try run(flags, environment: environment).1.contains { $0.message.hasPrefix("listening only on localhost") }
        }
        let advertised = "--advertise-client-urls=http://a:2379"
        #expect(try warns([advertised], image))
        #expect(try !warns([advertised, "--listen-client-urls=http://localhost:2379"], image))
        #expect(try !warns([advertised], [:]))
        #expect(try !warns([], image))
    }

    @Test func peerDefaultsCanBeLeftOut() throws {
        let (configuration, _) = try run(["--initial-cluster-state=new"], environment: ServerConfiguration.withoutPeerDefaults(image))
        #expect(configuration.listen.peerURLs.map(\.description) == ["http://localhost:2380"])
        #expect(configuration.listen.clientURLs.map(\.description) == ["http://0.0.0.0:2379"])
        #expect(configuration.dataDirectory == "/var/lib/etcd")
        #expect(!configuration.explicitlySet.contains("data-dir"))
        #expect(ServerConfiguration.withoutPeerDefaults(["A": "b"]) == ["A": "b"])
    }

    @Test(arguments: [
        [], ["--name=default"], ["--initial-advertise-peer-urls=http://localhost:2380"], ["--listen-peer-urls=http://0.0.0.0:2380"],
        ["--listen-client-urls=http://0.0.0.0:2379", "--advertise-client-urls=http://etcd:2379"],
        ["--name=a", "--initial-cluster=a=http://localhost:2380"],
        ["--name=a", "--initial-cluster=a=http://127.0.0.1:2380"],
        ["--name=a", "--initial-cluster=a=http://localhost:2380", "--initial-cluster-state=auto"],
    ])
    func aMemberThatIsListedAtLocalhostStartsBesideADefaultRoute(flags: [String]) throws {
        let (configuration, _) = try run(flags, environment: image, defaultHost: .address("172.17.0.2"))
        #expect(configuration.listen.advertisePeerURLs == [.localPeer])
        let loopback = EndpointURL(scheme: .http, host: "127.0.0.1:2380")
        #expect(try configuration.checkedBootstrapMembers { $0 == .localPeer ? loopback : $0 }.count == 1)
    }

    @Test(arguments: [
        ["--name=a"], ["--name=a", "--initial-advertise-peer-urls=http://localhost:2380"],
        ["--initial-cluster=default=http://172.17.0.2:2380"],
        ["--name=a", "--initial-cluster=a=http://etcd-a:2380,b=http://localhost:2380"],
        ["--initial-cluster-state=existing"], ["--discovery-srv=example.test"],
    ])
    func otherMembersAdvertiseTheDetectedAddress(flags: [String]) throws {
        let (configuration, _) = try run(flags, environment: image, defaultHost: .address("172.17.0.2"))
        #expect(configuration.listen.advertisePeerURLs.map(\.description) == ["http://172.17.0.2:2380"])
        #expect(configuration.listen.advertiseClientURLs.map(\.description) == ["http://172.17.0.2:2379"])
    }

    @Test func invalidImageDefaults() throws {
        #expect(try fail([], environment: [ImageDefaults.variable: "nonsense=1"]).message.contains("nonsense=1"))
        #expect(
            try fail([], environment: [ImageDefaults.variable: "listen-peer-urls=x"]).message.contains(
                "listen-peer-urls"
            )
        )
    }
}
