// The output formats for keys and values of a database.

import Crypto
import EtcdBase
import EtcdCommandLineKit
import EtcdGoCompatibility

enum ByteFormat: String {
    case auto, ascii = "ascii-encoded", hex, bytes, redacted

    static let names = "auto|ascii-encoded|hex|bytes|redacted"

    init(_ name: String) throws(CommandExit) {
        guard let format = ByteFormat(rawValue: name) else { throw failure("formatBytes: unsupported format: \(name)") }
        self = format
    }

    func text(_ bytes: [UInt8]) -> [UInt8] {
        switch self {
        case .auto: Self.isPrintable(bytes) ? bytes : Array(bytes.hexDigits.utf8)
        case .ascii: Array(bytes.quoted.utf8)
        case .hex: Array(bytes.hexDigits.utf8)
        case .bytes: bytes
        case .redacted: Array("<redacted len:\(bytes.count) sha256:\(SHA256.hash(data: bytes).hexDigits)>".utf8)
        }
    }

    static func isPrintable(_ bytes: [UInt8]) -> Bool {
        guard let text = String(validating: bytes, as: UTF8.self) else { return false }
        return text.unicodeScalars.allSatisfy(\.isPrintableInGo)
    }

    /// Parses the bytes of an argument in an input format.
    static func parsed(_ text: String, _ format: String) throws(CommandExit) -> [UInt8] {
        switch format {
        case "ascii-encoded": return Array(text.utf8)
        case "hex":
            guard text.utf8.count.isMultiple(of: 2) else { throw failure("encoding/hex: odd length hex string") }
            guard let bytes = [UInt8](hexDigits: text) else { throw failure("encoding/hex: invalid byte in \(text.quoted)") }
            return bytes
        default: throw failure("parseBytes: unsupported format: \(format)")
        }
    }
}
