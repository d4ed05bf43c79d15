// One object in the input of import, with errors that name its place.

import EtcdBase
import EtcdCommandLineKit
import EtcdGoCompatibility

func invalidInput(_ line: Int, _ cause: String) -> CommandExit { CommandExit(ExitCode.invalidInput, "line \(line): \(cause)") }

struct InputObject {
    let line: Int
    /// Precedes the cause of an error. A dump has all its keys in one line.
    private let place: String
    private var names: [String] = []
    private var fields: [String: JSONValue] = [:]

    /// - Parameter keyNumber: the position in a dump's list of keys.
    init(_ item: ObjectSplitter.Item, keyNumber: Int? = nil) throws(CommandExit) {
        line = item.line
        place = keyNumber.map { "key \($0) of the dump: " } ?? ""
        let object: JSONValue
        do {
            object = try JSONValue(parsing: item.text, isStrict: true)
        } catch {
            let lines = item.text.prefix(error.offset).array.count { $0 == UInt8(ascii: "\n") }
            throw invalidInput(item.line + lines, place + "invalid JSON: " + error.reason)
        }
        for member in object.members ?? [] {
            if fields.updateValue(member.value, forKey: member.key) != nil { throw invalid("the field \(member.key.quoted) occurs twice") }
            names.append(member.key)
        }
    }

    /// Nil also for `null`, which `jq` writes for a missing field.
    subscript(name: String) -> JSONValue? { fields[name] == .null ? JSONValue?.none : fields[name] }

    func has(_ name: String) -> Bool { fields[name] != nil }

    func invalid(_ cause: String) -> CommandExit { invalidInput(line, place + cause) }

    func allow(_ known: [String]) throws(CommandExit) {
        guard let other = names.first(where: { !known.contains($0) }) else { return }
        throw invalid("unknown field \(other.quoted); known are \(known.joined(separator: ", "))")
    }

    /// The field as text, or the field with `_base64` after its name.
    func bytes(_ name: String) throws(CommandExit) -> Bytes {
        switch (fields[name], fields[name + "_base64"]) {
        case (.string(let text), nil): return Bytes(text)
        case (nil, .string): return try decoded(name + "_base64")
        default: throw invalid("either \"\(name)\" or \"\(name)_base64\" is needed, as text in quotes")
        }
    }

    /// A field in base64. Dumps leave out an empty one.
    func decoded(_ name: String) throws(CommandExit) -> Bytes {
        guard let field = self[name] else { return Bytes() }
        guard let bytes = field.string.flatMap({ Base64.decode($0) }) else { throw invalid("\(name) is not base64") }
        return bytes
    }

    func integer(_ name: String) throws(CommandExit) -> Int64? {
        guard let field = self[name] else { return nil }
        guard let number = field.decimal else { throw invalid("\(name) is not a 64-bit decimal number") }
        return number
    }

    func revision(_ name: String) throws(CommandExit) -> Int64? {
        guard let field = self[name] else { return nil }
        guard let revision = field.decimal, revision >= 0 else { throw invalid("\(name) is not a revision") }
        return revision
    }
}

extension JSONValue {
    /// The JSON gateway writes numbers in quotes.
    var decimal: Int64? {
        switch self {
        case .unsigned(let number): Int64(exactly: number)
        case .signed(let number): number
        case .string(let text): Int64(text)
        default: nil
        }
    }
}
