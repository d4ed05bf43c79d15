// The one parser of addresses.

import EtcdBase
import Testing

@Suite("Hosts and ports")
struct HostPortTests {
    @Test(
        "an address is split, and written as it was",
        arguments: [
            ("a:1", "a", "1"), ("a", "a", nil), (":1", "", "1"), ("a:", "a", ""), ("", "", nil), ("[::1]:80", "::1", "80"),
            ("[::1]", "::1", nil), ("::1", "::1", nil), ("fe80::1:80", "fe80::1:80", nil), ("[a]:http", "a", "http"),
            ("a:\u{301}1", "a", "\u{301}1"),
        ] as [(String, String, String?)])
    func parts(text: String, host: String, port: String?) throws {
        let split = try #require(HostPort(text))
        #expect(split.host == host && split.portText == port && split.description == text)
    }

    @Test("stray brackets and colons are refused", arguments: ["[::1", "::1]:80", "[::1]80", "[::1]:8:0", "a[b]:1", "[[::1]]", "a:[1]"])
    func refused(text: String) { #expect(HostPort(text) == nil) }

    @Test("only digits are a port")
    func ports() {
        #expect(["a:65535", "a:65536", "a:+1", "a:-0", "a:", "a"].map { HostPort($0)?.port(or: 7) } == [65535, nil, nil, nil, nil, 7])
    }
}
