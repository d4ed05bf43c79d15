import EtcdHTTPClient
import EtcdPeerTransport
import EtcdServerConfiguration
import EtcdTransportSecurity
import Foundation
import NIOCore
import Testing

@testable import EtcdServer

@Suite("Settings with self-made certificates")
struct SelfMadeCertificateTests {
    /// A server that has not started, and that uses TLS without certificate files.
    private func withServer(_ change: (inout ServerConfiguration) throws -> Void, _ body: (EtcdServer) throws -> Void) throws {
        let directory = FileManager.default.temporaryDirectory.appendingPathComponent("self-made-\(UUID().uuidString)").path
        defer { try? FileManager.default.removeItem(atPath: directory) }
        var (settings, logger) = try EmbeddedMember.Configuration(dataDirectory: directory).checked()
        (settings.security.client.autoTLS, settings.security.peer.autoTLS) = (true, true)
        try change(&settings)
        let server = EtcdServer(configuration: settings, logger: logger)
        defer { server.endThreads() }
        try body(server)
    }

    @Test("no port with TLS goes without a certificate", arguments: ["https://127.0.0.1:0", "unixs:///a.sock", "unixs://a:1"])
    func ports(text: String) throws {
        let url = try EndpointURL(parsing: text)
        let changes: [(inout ServerConfiguration) -> Void] = [
            { $0.listen.clientURLs = [url] }, { $0.listen.clientHTTPURLs = [url] }, { $0.listen.metricsURLs = [url] },
        ]
        for change in changes {
            try withServer(change) { server in
                let settings = try #require(try server.clientTLSSettings())
                _ = try ServerTLS(settings)
            }
        }
        try withServer({ $0.listen.peerURLs = [url] }) { server in
            _ = try server.peerTLS()
            #expect(FileManager.default.fileExists(atPath: server.configuration.dataDirectory + "/fixtures/peer/cert.pem"))
        }
    }

    @Test("a member whose own URLs don't use TLS can connect to members whose URLs do")
    func outgoing() throws {
        try withServer({ _ in }) { server in
            let tls = try server.peerTLS()
            let handlers = try server.loop.submit { try tls.value.client("other.example").count }.wait()
            #expect(handlers == 1)
        }
    }
}
