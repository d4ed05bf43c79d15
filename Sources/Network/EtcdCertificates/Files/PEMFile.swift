// Reads PEM (RFC 7468) as people and tools save it: certificates, keys, keys for tokens and revocation lists.

import EtcdBase

#if canImport(FoundationEssentials)
import FoundationEssentials
#else
import Foundation
#endif

/// The blocks of a file. Text around them, byte order marks, UTF-16, white space and the length of lines do not matter.
package struct PEMFile: Sendable {
    package struct Block: Sendable, Equatable {
        package var label: String
        /// The number of the line that begins the block.
        package var line: Int
        package var bytes: [UInt8] = []
        package var isEncrypted = false
    }

    package private(set) var blocks: [Block] = []
    /// A sentence for each damaged block. Such blocks are skipped, as in Go.
    package private(set) var damage: [String] = []
    private let firstByte: UInt8?

    private static let dashes = Array("-----".utf8), begin = Array("-----BEGIN ".utf8), end = Array("-----END ".utf8)
    /// Certificates and keys in DER begin with the tag of a sequence.
    package var seemsToBeDER: Bool { firstByte == 0x30 }

    /// - Throws: Go's message for a file that cannot be read.
    package init(path: String) throws(CertificateError) { self.init(try CertificateInput.read(path)) }

    /// The names in a directory; nil if the path is not a readable directory.
    static func entries(ofDirectory path: String) -> [String]? { try? FileManager.default.contentsOfDirectory(atPath: path).sorted() }

    package init(_ content: [UInt8]) {
        firstByte = content.first
        var open: Block?
        var text: [UInt8] = []
        for (index, whole) in Self.lines(content).enumerated() {
            var line = Self.trimmed(whole)
            if let (label, rest) = Self.boundary(Self.end, line), let block = open {
                finish(block, text, endLabel: label)
                open = nil
                // If a file without a final line break was joined with another one, the next block begins in this line.
                line = Self.trimmed(rest)
            }
            if let (label, rest) = Self.boundary(Self.begin, line), rest.isEmpty {
                if let open { skip(open, "has no END line") }
                open = Block(label: label, line: index + 1, isEncrypted: label.hasPrefix("ENCRYPTED "))
                text = []
            } else if text.isEmpty, line.contains(UInt8(ascii: ":")) {
                if line.starts(with: "Proc-Type:".utf8), line.suffix(9).elementsEqual("ENCRYPTED".utf8) { open?.isEncrypted = true }
            } else if open != nil {
                text += line
            }
        }
        if let open { skip(open, "has no END line") }
    }

    private mutating func finish(_ block: Block, _ text: [UInt8], endLabel: String) {
        guard endLabel == block.label else { return skip(block, "ends with another label") }
        guard let data = Data(base64Encoded: Data(text.filter { !Self.isBlank($0) })) else { return skip(block, "is not valid base64") }
        var block = block
        block.bytes = [UInt8](data)
        blocks.append(block)
    }

    private mutating func skip(_ block: Block, _ reason: String) {
        damage.append("the block \(printable(block.label)) in line \(block.line) \(reason)")
    }

    private static func lines(_ content: [UInt8]) -> [ArraySlice<UInt8>] {
        let content: [UInt8] = UTF8Converter.utf8(content)
        let separator = content.contains(UInt8(ascii: "\n")) ? UInt8(ascii: "\n") : UInt8(ascii: "\r")
        return content.split(separator: separator, omittingEmptySubsequences: false)
    }

    private static func isBlank(_ byte: UInt8) -> Bool { byte == 0x20 || byte == 0x09 || byte == 0x0D }

    private static func trimmed(_ line: ArraySlice<UInt8>) -> ArraySlice<UInt8> {
        var line = UTF8Converter.withoutMarks(line).drop(while: isBlank)
        while let last = line.last, isBlank(last) { line = line.dropLast() }
        return line
    }

    /// The label of a line such as `-----BEGIN CERTIFICATE-----`, and the text after its dashes.
    private static func boundary(_ start: [UInt8], _ line: ArraySlice<UInt8>) -> (label: String, rest: ArraySlice<UInt8>)? {
        guard line.first == start[0], line.starts(with: start) else { return nil }
        let rest = line.dropFirst(start.count)
        guard let end = rest.indices.first(where: { rest[$0...].starts(with: dashes) }) else { return nil }
        return (String(decoding: rest[..<end], as: UTF8.self), rest[end...].dropFirst(dashes.count))
    }

    /// What the file contains, for the error that says that the wanted block is missing.
    package var summary: String {
        if let first = damage.first { return first }
        if !blocks.isEmpty { return "it contains only " + Set(blocks.map { printable($0.label) }).sorted().joined(separator: ", ") }
        guard firstByte != nil else { return "it is empty" }
        if seemsToBeDER { return "it seems to be in DER or PKCS #12; convert it to PEM with openssl" }
        return "it has no line that begins with -----BEGIN"
    }

    /// The blocks with certificates, also under OpenSSL's other labels.
    package var certificates: [Block] { blocks.filter(\.isCertificate) }

    /// The first private key. Its label does not say which format it has, because tools disagree about that.
    package var privateKey: Block? { blocks.first { $0.label == "PRIVATE KEY" || $0.label.hasSuffix(" PRIVATE KEY") } }

    /// Why an encrypted key is refused, and the way out.
    package static let encryptedKeyText = "the key is encrypted with a password; decrypt it with openssl pkey"

    /// The PEM of one block, in the strict form that libraries read.
    static func text(label: String, _ bytes: [UInt8]) -> [UInt8] {
        let body = Data(bytes).base64EncodedString(options: [.lineLength64Characters, .endLineWithLineFeed])
        return Array("-----BEGIN \(label)-----\n\(body)\n-----END \(label)-----\n".utf8)
    }
}

extension PEMFile.Block {
    var isCertificate: Bool { ["CERTIFICATE", "X509 CERTIFICATE", "TRUSTED CERTIFICATE"].contains(label) }
}
