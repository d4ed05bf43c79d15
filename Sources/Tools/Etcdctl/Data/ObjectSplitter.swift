// Finds the objects in the input of import, so that only one of them is in memory at a time.
//
// They stand in JSON lines, in an array, or in the list "kvs" of a dump. Only a dump has objects within it, so a missing brace shows in
// the next line.

import EtcdAdmission
import EtcdBase
import EtcdCommandLineKit
import EtcdGoCompatibility

struct ObjectSplitter {
    struct Item {
        enum Kind {
            /// A dump follows its keys, with an empty list in their place.
            case object
            case keyOfDump
            /// A line of standard error, which a terminal has mixed into an export.
            case message
        }

        let kind: Kind
        let text: Bytes
        let line: Int
    }

    private enum Place { case between, object, string, escape, message }

    /// The beginnings of what a successful export can print to standard error.
    private static let messages: [[UInt8]] = [
        "Warning: ", "From history ", "No key is selected", "Password:", "Error: the source is damaged",
    ].map { Array($0.utf8) }

    private(set) var line: Int = 1
    private var place: Place = .between
    private var isInArray: Bool = false
    private var isInHeader: Bool = false
    private var text: [UInt8] = []
    private var firstLine: Int = 1
    /// The dump up to its list of keys, while that list is read.
    private var dumpText: [UInt8] = []
    private var dumpLine: Int = 1

    var isComplete: Bool { place == .between && !isInArray && !isInDump }
    private var isInDump: Bool { !dumpText.isEmpty }

    /// Takes bytes from `rest` until an item is complete.
    mutating func next(_ rest: inout ArraySlice<UInt8>) throws -> Item? {
        while true {
            if place == .string {
                let plain = rest.prefix { $0 != UInt8(ascii: "\"") && $0 != UInt8(ascii: "\\") && $0 != UInt8(ascii: "\n") }
                text += plain
                rest = rest.dropFirst(plain.count)
            }
            if text.count > Limits.importedLineBytes {
                throw invalidInput(firstLine, "the object has more than \(Limits.importedLineBytes >> 20) MiB")
            }
            guard let byte = rest.popFirst() else { return nil }
            if place == .between {
                try skip(byte)
            } else if let kind = try place == .message ? takeOfMessage(byte) : take(byte) {
                place = .between
                return Item(kind: kind, text: Bytes(exchange(&text, with: [])), line: firstLine)
            }
        }
    }

    private mutating func skip(_ byte: UInt8) throws {
        switch Unicode.Scalar(byte) {
        case "{": (place, text, firstLine) = (.object, [byte], line)
        case "\n": line += 1
        case "]" where isInDump:
            (place, text, firstLine) = (.object, exchange(&dumpText, with: []), dumpLine)
            text.append(byte)
        case "[" where !isInArray && !isInDump, "]" where isInArray: isInArray.toggle()
        // The last three are the bytes of a byte order mark, which joined files have in their middle, too.
        case " ", "\t", "\r", ",", "\u{EF}", "\u{BB}", "\u{BF}": break
        case "\0", "\u{1F}": throw noText
        case _ where isComplete && Self.messages.contains { $0.first == byte }: (place, text, firstLine) = (.message, [byte], line)
        default: throw noObject([byte])
        }
    }

    private var noText: CommandExit {
        invalidInput(
            line, "this is not text in UTF-8. A snapshot is read with --from, and a compressed export has to be unpacked")
    }

    private func noObject(_ found: [UInt8]) -> CommandExit {
        invalidInput(line, "expected an object such as {\"key\":\"a\",\"value\":\"1\"}, and not \(found.quoted)")
    }

    /// - Returns: nil unless the byte ends the item.
    private mutating func takeOfMessage(_ byte: UInt8) throws -> Item.Kind? {
        if byte == UInt8(ascii: "\n"), Self.messages.contains(where: { text.starts(with: $0) }) {
            line += 1
            if text.last == UInt8(ascii: "\r") { text.removeLast() }
            return .message
        }
        text.append(byte)
        guard Self.messages.contains(where: { text.starts(with: $0) || $0.starts(with: text) }) else { throw noObject(text) }
        return nil
    }

    /// - Returns: nil unless the byte ends the item.
    private mutating func take(_ byte: UInt8) throws -> Item.Kind? {
        text.append(byte)
        switch (place, Unicode.Scalar(byte)) {
        case (.object, "\n"): line += 1
        case (.object, "\0"): throw noText
        case (_, "\n"):
            throw invalidInput(line, "a closing quote is missing, or the input is cut off. Within text, a new line is written as \\n")
        case (.object, "\""), (.escape, _): place = .string
        case (.object, "}") where isInHeader: isInHeader = false
        case (.object, "}"): return isInDump ? .keyOfDump : .object
        case (.object, "{") where beginsField("header"): isInHeader = true
        case (.object, "{"):
            throw invalidInput(
                firstLine, "a closing brace is missing, or a field is an object. \"etcdctl export\" shows the expected form")
        case (.object, "[") where beginsField("kvs"): (place, dumpText, dumpLine) = (.between, exchange(&text, with: []), firstLine)
        case (.string, "\""): place = .object
        case (.string, "\\"): place = .escape
        default: break
        }
        return nil
    }

    /// Whether the last byte begins the value of this field of a dump.
    private func beginsField(_ name: String) -> Bool {
        let before = text.dropLast().reversed().lazy.filter { $0 > UInt8(ascii: " ") }
        return !isInDump && !isInHeader && before.starts(with: "\"\(name)\":".utf8.reversed())
    }
}
