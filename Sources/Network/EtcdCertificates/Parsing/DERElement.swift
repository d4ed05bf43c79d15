// Typed access to the elements that swift-asn1 has parsed. Its own types are stricter or laxer than Go in some places.

import EtcdBase
import EtcdGoCompatibility
import SwiftASN1

/// An element that does not have the expected type or content. The caller knows which field it is, and says so.
struct MalformedElement: Error {}

/// The first byte of an element: its class, whether it is constructed, and its number.
struct DERTag: Equatable {
    let byte: UInt8

    static let boolean = DERTag(byte: 0x01), integer = DERTag(byte: 0x02), bitString = DERTag(byte: 0x03)
    static let octetString = DERTag(byte: 0x04), null = DERTag(byte: 0x05), objectID = DERTag(byte: 0x06)
    static let utf8String = DERTag(byte: 0x0C), numericString = DERTag(byte: 0x12), printableString = DERTag(byte: 0x13)
    static let teletexString = DERTag(byte: 0x14), ia5String = DERTag(byte: 0x16), utcTime = DERTag(byte: 0x17)
    static let bmpString = DERTag(byte: 0x1E), sequence = DERTag(byte: 0x30), set = DERTag(byte: 0x31)

    /// Context-specific tags.
    static func primitive(_ number: UInt8) -> DERTag { DERTag(byte: 0x80 | number) }
    static func constructed(_ number: UInt8) -> DERTag { DERTag(byte: 0xA0 | number) }
}

struct DERElement {
    let node: ASN1Node

    init(node: ASN1Node) { self.node = node }
    init(_ bytes: ArraySlice<UInt8>) throws { node = try DER.parse(bytes) }

    var tag: DERTag { DERTag(byte: node.encodedBytes.first ?? 0) }
    var encoded: ArraySlice<UInt8> { node.encodedBytes }

    func children(_ expected: DERTag = .sequence) throws -> ArraySlice<DERElement> {
        guard tag == expected, case .constructed(let nodes) = node.content else { throw MalformedElement() }
        return nodes.map { DERElement(node: $0) }[...]
    }

    /// The first element inside this one.
    func inner(_ expected: DERTag) throws -> DERElement {
        guard let first = try children(expected).first else { throw MalformedElement() }
        return first
    }

    func content(_ expected: DERTag) throws -> ArraySlice<UInt8> {
        guard tag == expected, case .primitive(let bytes) = node.content else { throw MalformedElement() }
        return bytes
    }

    func boolean() throws -> Bool { try Bool(derEncoded: node) }

    /// An integer of any size in two's complement, the most significant byte first.
    func integerBytes(_ expected: DERTag = .integer) throws -> ArraySlice<UInt8> {
        let bytes = try content(expected)
        guard let first = bytes.first else { throw MalformedElement() }
        if let second = bytes.dropFirst().first, first == (second < 0x80 ? 0 : 0xFF) { throw MalformedElement() }
        return bytes
    }

    func integer(_ expected: DERTag = .integer) throws -> Int64 {
        let bytes = try integerBytes(expected)
        guard bytes.count <= 8 else { throw MalformedElement() }
        return bytes.reduce(bytes.isNegative ? Int64(-1) : 0) { $0 << 8 | Int64($1) }
    }

    func bits() throws -> ASN1BitString { try ASN1BitString(derEncoded: node) }

    /// An object identifier as it is encoded. Its numbers may have any size, as those that are made from UUIDs need.
    func objectIDBytes() throws -> ArraySlice<UInt8> {
        let bytes = try content(.objectID)
        // A number must not begin with a zero digit, because an identifier would then have several spellings.
        guard let last = bytes.last, last < 0x80, !zip([0] + bytes, bytes).contains(where: { $0 < 0x80 && $1 == 0x80 }) else {
            throw MalformedElement()
        }
        return bytes
    }

    /// An object identifier with dots. As in Go, its numbers have at most 31 bits.
    func objectID() throws -> String {
        var numbers: [Int64] = [], number: Int64 = 0
        for byte in try objectIDBytes() {
            number = number << 7 | Int64(byte & 0x7F)
            guard number <= Int64(Int32.max) else { throw MalformedElement() }
            if byte >= 0x80 { continue }
            let first = min(number / 40, 2)
            numbers += numbers.isEmpty ? [first, number - 40 * first] : [number]
            number = 0
        }
        return numbers.map { String($0) }.joined(separator: ".")
    }

    func ascii(_ expected: DERTag) throws -> ArraySlice<UInt8> {
        let bytes = try content(expected)
        guard bytes.allSatisfy({ $0 < 0x80 }) else { throw MalformedElement() }
        return bytes
    }

    /// The text of a string of any type that Go reads in names.
    func text() throws -> String {
        let bytes = try content(tag)
        switch tag {
        case .utf8String:
            guard let text = String(validating: bytes, as: UTF8.self) else { throw MalformedElement() }
            return text
        case .teletexString:
            // Go reads it as Latin-1, whose characters are the first 256 of Unicode.
            return String(decoding: bytes.map { UInt16($0) }, as: UTF16.self)
        case .bmpString:
            guard bytes.count.isMultiple(of: 2) else { throw MalformedElement() }
            var units = stride(from: bytes.startIndex, to: bytes.endIndex, by: 2).map { UInt16(bytes[$0]) << 8 | UInt16(bytes[$0 + 1]) }
            if units.last == 0 { units.removeLast() }
            guard units.allSatisfy({ Unicode.Scalar($0)?.properties.isNoncharacterCodePoint == false }) else { throw MalformedElement() }
            return String(decoding: units, as: UTF16.self)
        case .ia5String where bytes.allSatisfy({ $0 < 0x80 }): return bytes.text
        case .numericString where bytes.allSatisfy({ $0.isDigitCode || $0.isOne(of: " ") }): return bytes.text
        // The standard lacks `*` and `&`, but authorities use them.
        case .printableString where bytes.allSatisfy({ $0.isAlphanumericCode || $0.isOne(of: " '()+,-./:=?*&") }): return bytes.text
        default: throw MalformedElement()
        }
    }

    /// A time in seconds since 1970.
    func time() throws -> Int64 {
        var (text, offset): (ArraySlice<UInt8>, Int64) = (try content(tag), 0)
        // RFC 5280 asks for Z and for seconds. Go also reads an offset such as +0800, and a UTCTime without seconds.
        if text.last != UInt8(ascii: "Z") {
            guard text.count > 5, let sign = text.suffix(5).first, sign.isOne(of: "+-"), text.suffix(4).allSatisfy(\.isDigitCode),
                let zone = Int64(text.suffix(4).text), (1..<2500).contains(zone), zone % 100 < 60
            else { throw MalformedElement() }
            offset = (zone / 100 * 3600 + zone % 100 * 60) * (sign.isOne(of: "+") ? 1 : -1)
            text = text.dropLast(5) + "Z".utf8
        }
        if tag == .utcTime, text.count == 11 { text = text.dropLast() + "00Z".utf8 }
        guard text.count <= 15, !text.dropLast().suffix(2).elementsEqual("60".utf8) else { throw MalformedElement() }
        let plain: [UInt8] = [tag.byte, UInt8(text.count)] + text
        if tag == .utcTime {
            let time = try UTCTime(derEncoded: plain)
            return Self.days(time.year, time.month, time.day) * 86400 + Int64(time.hours * 3600 + time.minutes * 60 + time.seconds) - offset
        }
        let time = try GeneralizedTime(derEncoded: plain)
        return Self.days(time.year, time.month, time.day) * 86400 + Int64(time.hours * 3600 + time.minutes * 60 + time.seconds) - offset
    }

    /// The days from 1970 to a date. The years begin in March here, so that a leap day is the last of its year.
    private static func days(_ year: Int, _ month: Int, _ day: Int) -> Int64 {
        let years = month > 2 ? year : year - 1, months = (month + 9) % 12
        let leapDays = years / 4 - years / 100 + years / 400
        let inYear = (153 * months + 2) / 5 + day - 1
        return Int64(years * 365 + leapDays + inYear - 719_468)
    }
}

extension ArraySlice<DERElement> {
    /// Removes the next field of a sequence.
    mutating func next() throws -> DERElement {
        guard let element = popFirst() else { throw MalformedElement() }
        return element
    }

    /// Removes the next field if it is the optional one with this tag.
    mutating func next(if tag: DERTag) -> DERElement? { first?.tag == tag ? popFirst() : nil }
}

/// Runs the parser of one field, and names the field if it is malformed.
func parsing<Value>(_ field: String, _ parse: () throws -> Value) throws(CertificateError) -> Value {
    do {
        return try parse()
    } catch {
        throw error as? CertificateError ?? CertificateError("x509: malformed \(field)")
    }
}

/// Text from a certificate or a file for a message. It is quoted if it has characters that could change a terminal or a log.
func printable(_ text: String) -> String { text.utf8.allSatisfy { (0x20..<0x7F).contains($0) } ? text : text.quoted }

extension ArraySlice<UInt8> {
    var text: String { String(decoding: self, as: UTF8.self) }
    var isNegative: Bool { (first ?? 0) >= 0x80 }
    /// Names are compared as bytes, because Swift's strings treat different characters as equal.
    var inLowerCase: ArraySlice<UInt8> { map { (0x41...0x5A).contains($0) ? $0 | 0x20 : $0 }[...] }
    var labels: [ArraySlice<UInt8>] { split(separator: UInt8(ascii: "."), omittingEmptySubsequences: false) }
}

extension UInt8 {
    var isDigitCode: Bool { (0x30...0x39).contains(self) }
    var isAlphanumericCode: Bool { isDigitCode || (0x61...0x7A).contains(self | 0x20) }
    func isOne(of characters: String) -> Bool { characters.utf8.contains(self) }
}
