import EtcdBase
import Testing

@Suite struct IPAddressTests {
    @Test(arguments: [
        ("10.0.0.1", "10.0.0.1"), ("::ffff:10.0.0.1", "10.0.0.1"), ("2001:DB8:0:0::0001", "2001:db8::1"), ("0::1", "::1"),
        ("0:0:0:0:0:0:0:0", "::"), ("fe80::0ee6", "fe80::ee6"),
    ])
    func addressesAreNormalized(text: String, normalized: String) {
        #expect(IPAddress(text)?.description == normalized)
        #expect(IPAddress(text) == IPAddress(normalized))
        #expect(IPAddress.normalized(text) == normalized)
    }

    @Test(arguments: ["", "localhost", "[::1]", "10.0.0.1:80", "10.0.0", "010.0.0.1", "fe80::1%eth0", "::1::"])
    func invalidAddresses(text: String) {
        #expect(IPAddress(text) == nil)
        #expect(IPAddress.normalized(text) == text)
    }

    @Test(arguments: [
        ("http://[0::1]:2380", "http://[::1]:2380"), ("http://[::ffff:10.0.0.1]:1", "http://10.0.0.1:1"),
        ("http://10.0.0.1:1", "http://10.0.0.1:1"), ("http://host:1", "http://host:1"), ("http://[host]:1", "http://[host]:1"),
    ])
    func addressesInURLs(url: String, normalized: String) {
        #expect(IPAddress.normalized(inURL: url) == normalized)
    }

    @Test func unspecifiedAddresses() {
        #expect(["0.0.0.0", "::", "0:0::0"].allSatisfy { IPAddress($0)?.isUnspecified == true })
        #expect(IPAddress("::1")?.isUnspecified == false)
    }

    @Test func hostsAndPorts() {
        #expect(HostPort(host: "::1", port: 2379).description == "[::1]:2379")
        #expect(HostPort(host: "a", port: "1").description == "a:1")
    }
}
