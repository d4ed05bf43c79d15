// Tests how the address of a connecting member is compared with the names in its certificate.

import Dispatch
import EtcdBase
import NIOCore
import NIOPosix
import Testing

@testable import EtcdTransportSecurity

@Suite struct HostNamesTests {
    private func isAddress(_ text: String, of names: [String], _ lookups: HostNames) async throws -> Bool {
        let address = try #require(IPAddress(text))
        return try await lookups.isAddress(address, of: names, on: MultiThreadedEventLoopGroup.singleton.next()).get()
    }

    @Test func anyReverseNameCounts() async throws {
        let lookups = HostNames(reverse: { _ in ["first.test", "second.pods.test"] }, forward: { _ in [] })
        #expect(try await isAddress("192.0.2.1", of: ["second.pods.test"], lookups))
        #expect(try await isAddress("192.0.2.1", of: ["*.pods.test"], lookups))
        #expect(try await !isAddress("192.0.2.1", of: ["third.test", "*.ods.test"], lookups))
    }

    @Test(.timeLimit(.minutes(3)))
    func aReverseLookupThatHangsDelaysNoMatch() async throws {
        let end = DispatchSemaphore(value: 0)
        defer { end.signal() }
        let found = try SocketAddress(ipAddress: "192.0.2.2", port: 0)
        let lookups = HostNames(
            reverse: { _ in
                end.wait()
                return []
            }, forward: { _ in [found] })
        #expect(try await isAddress("192.0.2.2", of: ["forward.test"], lookups))
    }

    @Test func allLinesOfTheHostsFileCount() throws {
        let address = try #require(IPAddress("192.0.2.3"))
        let file = Array("192.0.2.3 a b. # c\n192.0.2.4 d\n192.0.2.3\te\r\n".utf8)
        #expect(HostNames.names(of: address, inHosts: file) == ["a", "b", "e"])
    }
}
