// Which values of the field `Origin` the client port accepts.

import Testing

@testable import EtcdClientListener

@Suite struct OriginPolicyTests {
    private let policy = OriginPolicy(allowed: ["https://App.example:443/", "http://[0:0::1]:8080"], ownNames: ["M1.example", "*"])

    @Test(arguments: [
        ("https://app.example", "m:2379"), ("http://[::1]:8080", "m:2379"), ("http://localhost:2379", "localhost:2379"),
        ("ws://10.0.0.1:2379", "10.0.0.1:2379"), ("http://[::1]:2379", "[::1]:2379"), ("m1.example:2379", "m1.example:2379"),
        ("https://m1.example", "M1.example"),
    ])
    func listedPagesAndLibrariesPass(origin: String, host: String) {
        #expect(policy.allows(origin, host: host, isSecure: false) && policy.allows(origin, host: host, isSecure: true))
    }

    @Test(arguments: [
        ("null", "localhost:2379"), ("", "localhost:2379"), ("http://localhost:3000", "localhost:2379"),
        ("http://localhost", "localhost:2379"), ("http://app.example", "m:2379"), ("https://app.example.other.example", "m:2379"),
        ("https://app.example:8443", "m:2379"), ("http://other.example:2379", "127.0.0.1:2379"),
    ])
    func otherPagesAreRefused(origin: String, host: String) {
        #expect(!policy.allows(origin, host: host, isSecure: false) && !policy.allows(origin, host: host, isSecure: true))
        #expect(OriginPolicy(allowed: ["*"]).allows(origin, host: host, isSecure: false))
    }

    @Test func onlyACertificateVouchesForAnUnknownName() {
        #expect(!policy.allows("http://other.example:2379", host: "other.example:2379", isSecure: false))
        #expect(policy.allows("https://other.example:2379", host: "other.example:2379", isSecure: true))
        #expect(!policy.allows("http://m1.example", host: "m1.example", isSecure: true))
    }
}
