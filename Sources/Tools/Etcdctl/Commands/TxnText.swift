// Parses the lines of a transaction: comparisons, and requests in the syntax of get, put and del.

package import EtcdCommandLineKit
import EtcdGoCompatibility
package import EtcdMessages
import FoundationEssentials
import SwiftProtobuf

package enum TxnText {
    private static func bad(_ message: String) -> CommandExit { CommandExit(ExitCode.invalidInput, message) }

    /// The length of the white space character at the beginning of `bytes`; nil if there is none. Go's scanner accepts all of
    /// Unicode's, which have at most three bytes.
    private static func spaceLength(_ bytes: ArraySlice<UInt8>) -> Int? {
        (1...3).first { String(validating: bytes.prefix($0), as: UTF8.self)?.unicodeScalars.first?.properties.isWhitespace == true }
    }

    private static func withoutSpaces(_ bytes: ArraySlice<UInt8>) -> ArraySlice<UInt8> {
        var rest = bytes
        while let length = spaceLength(rest) { rest = rest.dropFirst(length) }
        return rest
    }

    /// Parses a comparison such as `mod("key") > "0"`.
    package static func compare(_ line: String) throws(CommandExit) -> Etcdserverpb_Compare {
        let bytes = line.rawBytes
        guard let paren = bytes.firstIndex(of: UInt8(ascii: "(")) else { throw bad("malformed comparison: \(line)") }
        let target = String(rawBytes: bytes[..<paren])
        var rest = withoutSpaces(bytes[(paren + 1)...])
        var key: [UInt8] = [], value: [UInt8] = []
        var operation = ""
        var isWhole = false
        if let (text, after) = QuotedText.unquote(rest) {
            key = text
            let end = after.dropFirst()
            // White space must separate the target from the operator.
            if after.first == UInt8(ascii: ")"), end.isEmpty || spaceLength(end) != nil {
                rest = withoutSpaces(end)
                let word = rest[..<(rest.indices.first { spaceLength(rest[$0...]) != nil } ?? rest.endIndex)]
                operation = String(rawBytes: word)
                rest = withoutSpaces(rest.dropFirst(word.count))
                if !word.isEmpty, let (text, _) = QuotedText.unquote(rest) {
                    value = text
                    isWhole = true
                }
            }
        }
        guard isWhole else {
            throw bad("malformed comparison: \(line); got \(target)(\(key.quoted)) \(operation) \(value.quoted)")
        }
        var compare = Etcdserverpb_Compare()
        compare.key = Data(key)
        switch operation {
        case "=": compare.result = .equal
        case "!=": compare.result = .notEqual
        case ">": compare.result = .greater
        case "<": compare.result = .less
        default: throw bad("Unknown result op")
        }
        func number(base: Int = 10) throws(CommandExit) -> Int64 {
            do { return try GoNumber.int(String(rawBytes: value), base: base) } catch {
                throw bad("invalid txn compare request: \(line)")
            }
        }
        switch target {
        case "ver", "version":
            compare.target = .version
            compare.version = try number()
        case "c", "create":
            compare.target = .create
            compare.createRevision = try number()
        case "m", "mod":
            compare.target = .mod
            compare.modRevision = try number()
        case "val", "value":
            compare.target = .value
            compare.value = Data(value)
        case "lease":
            compare.target = .lease
            // The IDs of leases are hexadecimal in all commands.
            compare.lease = try number(base: 16)
        default: throw bad("malformed comparison: \(line) (unknown target \(target))")
        }
        return compare
    }

    private static let requests: Command = {
        let noAction: @Sendable (Invocation) async throws -> Void = { _ in }
        return Command(
            "txn",
            "",
            "",
            commands: [KeyCommands.get, KeyCommands.put, KeyCommands.delete].map { command in
                // Copies the commands with their flags and usage, but without their action.
                Command(command.name, command.usage, "", flags: command.flags, run: noAction)
            }
        )
    }()

    /// Parses a request such as `put key "a value"`.
    package static func request(_ line: String) throws(CommandExit) -> Etcdserverpb_RequestOp {
        let words: [String]
        do { words = try QuotedText.words(line) } catch { throw bad("\(error)") }
        guard words.count >= 2 else { throw bad("invalid txn compare request: \(line)") }
        let call: Invocation
        switch Parser.parse(requests, words) {
        case .run(let parsed): call = parsed
        case .failure(_, let path?):
            // Prints the usage of the request without a program name before it.
            Terminal.error(Help.usage(path).replacing("\n  \(requests.name) ", with: "\n   ", maxReplacements: 1) + "\n")
            throw bad("invalid txn request: \(line)")
        default: throw bad("invalid txn request: \(line)")
        }
        var operation = Etcdserverpb_RequestOp()
        switch call.command.name {
        case "get": operation.requestRange = try KeyRequests.get(call)
        case "put": operation.requestPut = try KeyRequests.put(call, readsInput: false)
        default: operation.requestDeleteRange = try KeyRequests.delete(call)
        }
        return operation
    }
}
