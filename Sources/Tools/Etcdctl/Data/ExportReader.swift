// Reads an export piece by piece, also after an editor or `jq` has saved it. FORMATS.md describes it.

import EtcdAdmission
import EtcdBase
import EtcdCommandLineKit
import EtcdGoCompatibility
package import EtcdMessages

package struct ExportReader {
    package typealias Receiver = (KeyValue, _ line: Int) throws -> Void

    static let version: UInt64 = 1

    private var encoding: TextEncoding = TextEncoding()
    private var splitter: ObjectSplitter = ObjectSplitter()
    /// The number of keys since the header; nil if no closing count is awaited.
    private var keysAfterHeader: UInt64?
    private var hasObjects: Bool = false

    package init() {}

    package mutating func read(_ piece: [UInt8], _ receive: Receiver) throws {
        var rest = encoding.utf8(piece)[...]
        while let (text, line) = try splitter.next(&rest) {
            let object: JSONValue
            do {
                object = try JSONValue(parsing: text, isStrict: true)
            } catch {
                throw invalid(line + text.prefix(error.offset).array.count { $0 == UInt8(ascii: "\n") }, "invalid JSON: " + error.reason)
            }
            hasObjects = true
            if let pair = try pair(object.members ?? [], line) { try receive(pair, line) }
        }
    }

    package func finish() throws {
        guard splitter.isComplete, encoding.isComplete else { throw invalid(splitter.line, "the input is cut off") }
        guard hasObjects else { throw CommandExit(ExitCode.invalidInput, "the input is empty") }
        guard keysAfterHeader == nil else { throw invalid(splitter.line, "the export is cut off: its closing count is missing") }
    }

    /// - Returns: nil for a header and for a closing count.
    private mutating func pair(_ members: [JSONValue.Member], _ line: Int) throws -> KeyValue? {
        var fields: [String: JSONValue] = [:]
        for member in members where fields.updateValue(member.value, forKey: member.key) != nil {
            throw invalid(line, "the field \(member.key.quoted) occurs twice")
        }
        func allow(_ names: [String]) throws {
            guard let other = members.first(where: { !names.contains($0.key) }) else { return }
            throw invalid(line, "unknown field \(other.key.quoted); known are \(names.joined(separator: ", "))")
        }
        if let version = fields["etcd_export"] {
            guard version == .unsigned(Self.version) else {
                throw invalid(line, "the version is \(version.line), and this etcdctl reads only \(Self.version)")
            }
            guard keysAfterHeader == nil else { throw invalid(line, "the export before this one is cut off: its closing count is missing") }
            try allow(["etcd_export", "revision"])
            keysAfterHeader = 0
            return nil
        }
        if let count = fields["count"] {
            try allow(["count"])
            let advice = "If that is on purpose, correct the count, or remove both the header and the count"
            guard let keys = exchange(&keysAfterHeader, with: nil) else {
                throw invalid(line, "the export is cut off: its header is missing")
            }
            guard count == .unsigned(keys) else {
                throw invalid(line, "the count is \(count.line), but the export has \(keys) keys. \(advice)")
            }
            return nil
        }
        // Its keys and values are in base64, and would pass for text.
        if fields["mod_revision"] != nil { throw invalid(line, "this is the output of \"etcdctl get\", and not of \"etcdctl export\"") }
        try allow(["key", "key_base64", "value", "value_base64", "lease", "create_revision"])
        keysAfterHeader? += 1
        var pair = KeyValue(key: try Self.bytes("key", fields, line), value: try Self.bytes("value", fields, line))
        if pair.key.isEmpty { throw invalid(line, "the key is empty") }
        if let lease = fields["lease"], lease != .null, lease != .unsigned(0) {
            guard let id = lease.string.flatMap({ UInt64($0, radix: 16) }) else {
                throw invalid(line, "the lease must be hexadecimal, in quotes")
            }
            pair.lease = Int64(bitPattern: id)
        }
        // A key that was added by hand comes last.
        pair.createRevision = .max
        if let field = fields["create_revision"], field != .null {
            guard let revision = field.unsigned.flatMap({ Int64(exactly: $0) }) else {
                throw invalid(line, "create_revision is no revision")
            }
            pair.createRevision = revision
        }
        return pair
    }

    private static func bytes(_ name: String, _ fields: [String: JSONValue], _ line: Int) throws -> Bytes {
        switch (fields[name], fields[name + "_base64"]) {
        case (.string(let text), nil): return Bytes(text)
        case (nil, .string(let text)):
            guard let bytes = Base64.decode(text) else { throw invalid(line, "\(name)_base64 is not base64") }
            return bytes
        default: throw invalid(line, "either \"\(name)\" or \"\(name)_base64\" is needed, as text in quotes")
        }
    }
}

private func invalid(_ line: Int, _ cause: String) -> CommandExit { CommandExit(ExitCode.invalidInput, "line \(line): \(cause)") }

/// Finds the objects in JSON lines or in an array. They have no objects within them, so a missing brace shows in the next line.
private struct ObjectSplitter {
    private enum Place { case between, object, string, escape }

    private(set) var line: Int = 1
    private var place: Place = .between
    private var isInArray: Bool = false
    private var text: [UInt8] = []
    private var firstLine: Int = 1

    var isComplete: Bool { place == .between && !isInArray }

    /// Takes bytes from `rest` until an object is complete.
    mutating func next(_ rest: inout ArraySlice<UInt8>) throws -> (text: Bytes, line: Int)? {
        while place == .between, let byte = rest.popFirst() { try skip(byte) }
        var count = 0
        for byte in rest {
            count += 1
            if place == .string, byte > UInt8(ascii: "\""), byte != UInt8(ascii: "\\") { continue }
            try take(byte)
            if place == .between { break }
        }
        text += rest.prefix(count)
        rest = rest.dropFirst(count)
        if text.count > Limits.importedLineBytes {
            throw invalid(firstLine, "the object has more than \(Limits.importedLineBytes >> 20) MiB")
        }
        return place == .between && !text.isEmpty ? (Bytes(exchange(&text, with: [])), firstLine) : nil
    }

    private mutating func skip(_ byte: UInt8) throws {
        switch Unicode.Scalar(byte) {
        case "{": (place, text, firstLine) = (.object, [byte], line)
        case "\n": line += 1
        case "[" where !isInArray, "]" where isInArray: isInArray.toggle()
        // The last three are the bytes of a byte order mark, which joined files have in their middle, too.
        case " ", "\t", "\r", ",", "\u{EF}", "\u{BB}", "\u{BF}": break
        case "\0", "\u{1F}":
            throw invalid(line, "this is no text. A snapshot is read with --from, and a compressed export has to be unpacked")
        default: throw invalid(line, "expected an object such as {\"key\":\"a\",\"value\":\"1\"}, and not \([byte].quoted)")
        }
    }

    private mutating func take(_ byte: UInt8) throws {
        switch (place, Unicode.Scalar(byte)) {
        case (.object, "\n"): line += 1
        case (_, "\n"): throw invalid(line, "a closing quote is missing. Within text, a new line is written as \\n")
        case (.object, "\""), (.escape, _): place = .string
        case (.object, "}"): place = .between
        case (.object, "{"):
            throw invalid(firstLine, "a closing brace is missing, or a field is an object. \"etcdctl export\" shows the expected form")
        case (.string, "\""): place = .object
        case (.string, "\\"): place = .escape
        default: break
        }
    }
}

/// Converts UTF-16 with a byte order mark, in which Windows PowerShell saves the output of a program.
private struct TextEncoding {
    private var mark: [UInt8]?
    private var held: [UInt8] = []

    var isComplete: Bool { held.isEmpty }

    mutating func utf8(_ piece: [UInt8]) -> [UInt8] {
        held += piece
        if mark == nil, held.count >= 2 { mark = Array(held.prefix(2)) }
        guard let mark else { return [] }
        guard mark == [0xFF, 0xFE] || mark == [0xFE, 0xFF] else { return exchange(&held, with: []) }
        let high = mark[0] == 0xFE ? 0 : 1
        var units = (0..<held.count / 2).map { UInt16(held[2 * $0 + high]) << 8 | UInt16(held[2 * $0 + 1 - high]) }
        if units.last.map(UTF16.isLeadSurrogate) == true { units.removeLast() }
        held.removeFirst(2 * units.count)
        var text: [UInt8] = []
        let hasError = transcode(units.makeIterator(), from: UTF16.self, to: UTF8.self, stoppingOnError: true) { text.append($0) }
        // No text has this byte, so the line with it is refused.
        return hasError ? text + [0xFF] : text
    }
}
