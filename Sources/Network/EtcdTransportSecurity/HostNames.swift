// Finds out whether the address of a connecting member belongs to a name in its certificate.

import EtcdBase
import EtcdHostLookup
import EtcdServiceLookup
import FoundationEssentials
import NIOCore

struct HostNames: Sendable {
    /// The look-ups, which block. Only tests replace them.
    var reverse: @Sendable (IPAddress) -> [String] = { HostNames.names(of: $0) }
    var forward: @Sendable (String) -> [SocketAddress] = { HostLookup.socketAddresses(of: $0) }

    private static let reverseLookups = SharedLookups<[String]>()

    /// An address belongs to the names if any of its reverse names is among them or ends like a wildcard (`*.`), or if one of them
    /// resolves to it. All look-ups run side by side and the first match wins, because many networks have slow reverse DNS or none.
    func isAddress(_ address: IPAddress, of names: [String], on loop: any EventLoop) -> EventLoopFuture<Bool> {
        let endings = names.filter { $0.hasPrefix("*.") }.map { String($0.dropFirst()) }
        let plain = Set(names.filter { !$0.hasPrefix("*.") })
        var lookups = plain.map { name in
            HostResolver(loop, find: forward).allAddresses(of: name).map { found in
                found.contains { $0.ipAddress.flatMap { IPAddress($0) } == address }
            }
        }
        lookups.append(
            Self.reverseLookups.result(for: address.description, on: loop) { reverse(address) }.map { found in
                found.contains { name in plain.contains(name) || endings.contains { name.hasSuffix($0) } }
            })
        // A promise keeps its first result.
        let match = loop.makePromise(of: Bool.self)
        let compared = lookups.map { lookup in lookup.map { if $0 { match.succeed(true) } } }
        EventLoopFuture.andAllComplete(compared, on: loop).whenComplete { _ in match.succeed(false) }
        return match.futureResult
    }

    /// All names of an address: as in Go, those in `/etc/hosts`, or else those in DNS. The C library would return only the first.
    private static func names(of address: IPAddress) -> [String] {
        let listed = names(of: address, inHosts: FileManager.default.contents(atPath: "/etc/hosts").map { [UInt8]($0) } ?? [])
        return listed.isEmpty ? PointerRecords.names(ofAddress: address.bytes) : listed
    }

    static func names(of address: IPAddress, inHosts file: [UInt8]) -> [String] {
        file.split(separator: UInt8(ascii: "\n")).flatMap { line -> [String] in
            let words = String(decoding: line.prefix { $0 != UInt8(ascii: "#") }, as: UTF8.self).split(whereSeparator: \.isWhitespace)
            guard let first = words.first, IPAddress(String(first)) == address else { return [] }
            return words.dropFirst().map { String($0.hasSuffix(".") ? $0.dropLast() : $0) }
        }
    }
}
