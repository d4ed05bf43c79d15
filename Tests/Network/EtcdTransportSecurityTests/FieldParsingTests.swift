// Rare forms of the fields of certificates. The expected values are those of crypto/x509 in Go 1.26.

import Testing

@testable import EtcdCertificates

@Suite struct FieldParsingTests {
    private static let utcTimes: [String: Int64?] = [
        "200101000000Z": 1_577_836_800, "200101000000+0800": 1_577_808_000, "200101000000-0130": 1_577_842_200,
        "2001010000Z": 1_577_836_800, "2001010000+0800": 1_577_808_000, "200101000000+2459": 1_577_746_860,
        "500101000000+0100": -631_155_600, "491231235959-0100": 2_524_611_599, "200101000000+0000": nil, "200101000000-0000": nil,
        "200101000000+2500": nil, "200101000000+0060": nil, "200101000000+08": nil, "200101000000+08:00": nil, "200101000000": nil,
        "200230000000+0100": nil, "200101000060Z": nil, "200101000000+0a00": nil,
    ]
    private static let generalizedTimes: [String: Int64?] = [
        "20200101000000Z": 1_577_836_800, "20200101000000+0800": 1_577_808_000, "202001010000Z": nil, "202001010000+0800": nil,
        "20200101000000.5+0800": nil, "20200101000000+0000": nil,
    ]

    private func encoded(_ tag: UInt8, _ content: some Collection<UInt8>) -> ArraySlice<UInt8> { [tag, UInt8(content.count)] + content }

    @Test func times() {
        for (tag, cases) in [(UInt8(0x17), Self.utcTimes), (0x18, Self.generalizedTimes)] {
            for (text, seconds) in cases { #expect((try? DERElement(encoded(tag, text.utf8)).time()) == seconds, "\(text)") }
        }
    }

    @Test(arguments: [
        ("[fe80::1%25eth0]/a", true), ("[fe80::1%25eth0]:2379", true), ("[fe80::1%25eth0.1]", true), ("[fe80::1%eth0]/", false),
        ("[fe80::1%25]/", false), ("a%41b/", false),
    ])
    func zones(rest: String, isAccepted: Bool) {
        let names = try? AlternativeNames(DERElement(encoded(0x30, encoded(0x86, "https://\(rest)".utf8))))
        #expect((names != nil) == isAccepted)
    }
}
