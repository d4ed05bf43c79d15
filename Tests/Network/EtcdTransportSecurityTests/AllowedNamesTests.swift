// Tests which certificates are allowed, and that a client sends nothing to a server whose certificate is not.

import Crypto
import EtcdBase
import EtcdCertificates
import NIOCore
import NIOPosix
import SwiftASN1
import Testing
import X509

@testable import EtcdTransportSecurity

@Suite struct AllowedNamesTests {
    /// An empty text means that there is no such rule.
    @Test(arguments: [
        ("member", "", true), ("other", "", false), ("", "a.example.com", true), ("", "A.Example.com.", true),
        ("", "x.wild.example.com", true), ("", "x.y.wild.example.com", false), ("", "wild.example.com", false),
        ("", "10.0.0.1", true), ("", "10.0.0.2", false), ("", "2001:DB8:0::1", true), ("", "[2001:db8::1]", true), ("", "", true),
        ("member", "b.example.com", false),
    ])
    func names(commonName: String, host: String, isAllowed: Bool) throws {
        let address = try #require(IPAddress("2001:db8::1"))
        let names: [GeneralName] = [
            .dnsName("a.example.com"), .dnsName("*.wild.example.com"), .ipAddress(ASN1OctetString(contentBytes: [10, 0, 0, 1])),
            .ipAddress(ASN1OctetString(contentBytes: address.bytes[...])),
        ]
        let certificate = try TestAuthority("root").issue("member", names: names).certificate.parsed()
        let allowed = AllowedNames(commonNames: commonName.isEmpty ? [] : [commonName], hosts: host.isEmpty ? [] : [host])
        if isAllowed {
            try allowed.check(certificate)
        } else {
            #expect(throws: TLSError.self) { try allowed.check(certificate) }
        }
    }

    /// Records the first data from a client; an empty text if the connection ends without any.
    private final class Recorder: ChannelInboundHandler {
        typealias InboundIn = ByteBuffer
        private let received: EventLoopPromise<String>

        init(_ received: EventLoopPromise<String>) { self.received = received }

        func channelRead(context: ChannelHandlerContext, data: NIOAny) {
            received.succeed(String(buffer: unwrapInboundIn(data)))
            context.close(promise: nil)
        }

        func errorCaught(context: ChannelHandlerContext, error: any Error) { context.close(promise: nil) }

        func channelInactive(context: ChannelHandlerContext) { received.succeed("") }
    }

    @Test(.timeLimit(.minutes(3)), arguments: [("member", "hello"), ("other", "")])
    func clientChecksServerNames(commonName: String, expected: String) async throws {
        let folder = try TemporaryFolder()
        defer { folder.remove() }
        let root = try TestAuthority("root")
        let address = GeneralName.ipAddress(ASN1OctetString(contentBytes: [127, 0, 0, 1]))
        let issued = try root.issue("member", names: [address])
        let served = TLSSettings(
            certificateFile: try folder.write("member.crt", try issued.certificate.serializeAsPEM().pemString),
            keyFile: try folder.write("member.key", issued.key.pemRepresentation))
        let dialled = ClientTLSSettings(
            trustedCAFile: try folder.write("root.crt", try root.certificate.serializeAsPEM().pemString),
            allowed: AllowedNames(commonNames: [commonName]))
        let loop = MultiThreadedEventLoopGroup.singleton.next()
        let received = loop.makePromise(of: String.self)
        let accepting = try await loop.submit { NIOLoopBound(try ServerTLS(served), eventLoop: loop) }.get()
        let connecting = try await loop.submit { NIOLoopBound(try ClientTLS(dialled), eventLoop: loop) }.get()
        let server = try await ServerBootstrap(group: loop)
            .childChannelInitializer { channel in
                channel.eventLoop.makeCompletedFuture {
                    try accepting.value.secure(channel, identified: { _ in }, rejected: { _ in })
                    try channel.pipeline.syncOperations.addHandler(Recorder(received))
                }
            }
            .bind(host: "127.0.0.1", port: 0).get()
        let port = try #require(server.localAddress)
        let client = try await ClientBootstrap(group: loop)
            .channelInitializer { channel in
                channel.eventLoop.makeCompletedFuture {
                    try channel.pipeline.syncOperations.addHandler(try connecting.value.handler(host: "127.0.0.1"))
                }
            }
            .connect(to: port).get()
        // The client writes before the handshake is complete, as members do.
        try? await client.writeAndFlush(ByteBuffer(string: "hello"))
        #expect(try await received.futureResult.get() == expected)
        try? await client.close()
        try await server.close()
    }
}
