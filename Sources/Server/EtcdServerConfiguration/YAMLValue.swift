// A YAML document as the JSON value that Go's etcd converts it to. The types of scalars follow go-yaml 2 (YAML 1.1: yes, no, on
// and off are booleans).
//
// The reader recurses with the document's nesting, so nesting and size are limited before it runs.

import EtcdGoCompatibility

struct YAMLProblem: Error, Equatable {
    let sentence: String
    /// Nil if the sentence is worded as in go-yaml, and has the line in it where go-yaml does.
    var line: Int?
}

/// A key of a mapping, with its value.
struct YAMLMember {
    let key: String
    let value: YAMLValue
    /// The value as it is written, in which `007` and `no` are still texts.
    let node: YAMLNode
    let line: Int
    /// Whether the key came from a `<<`, and is meant to be replaced.
    var isMerged = false
    /// The line of an equal key that this one has replaced.
    var replacedLine: Int?
}

indirect enum YAMLValue {
    case null
    case bool(Bool)
    /// The number's text in JSON.
    case number(String)
    case string(String)
    case array([YAMLValue])
    case object([YAMLMember])

    /// JSON's word for the value's type.
    var kind: String {
        switch self {
        case .null: "null"
        case .bool: "bool"
        case .number: "number"
        case .string: "string"
        case .array: "array"
        case .object: "object"
        }
    }

    /// The size limit of a configuration file, which is far more than any configuration needs. It prevents the parsing of a
    /// file that was named by mistake, such as a database.
    static let sizeBytesMaximum = 1 << 20
    /// The limit of nested brackets or block levels. The deepest key of a configuration is at depth four.
    static let nestingMaximum = 64
    /// Limit of values in one document. Each use of an alias counts, because nested aliases can stand for an enormous number of
    /// values.
    static let valuesMaximum = 100_000

    init(parsing content: [UInt8], bytesMax: Int = sizeBytesMaximum) throws(YAMLProblem) {
        guard content.count <= bytesMax else { throw YAMLProblem(sentence: "file is larger than \(bytesMax) bytes") }
        let content = try TextEncoding.utf8(content)
        try Self.checkNesting(content)
        guard let root = try YAMLNode.document(content) else {
            self = .null
            return
        }
        var remaining = Self.valuesMaximum
        self = try Self.value(of: root, depth: 0, remaining: &remaining)
    }

    private static func checkNesting(_ content: [UInt8]) throws(YAMLProblem) {
        var openBrackets = 0
        var lineStart = true
        var markers = 0
        var indentation = 0
        for byte in content {
            switch byte {
            case UInt8(ascii: "["), UInt8(ascii: "{"):
                openBrackets += 1
                lineStart = false
            case UInt8(ascii: "]"), UInt8(ascii: "}"):
                openBrackets = max(0, openBrackets - 1)
                lineStart = false
            case UInt8(ascii: "\n"), UInt8(ascii: "\r"):
                lineStart = true
                markers = 0
                indentation = 0
            case UInt8(ascii: " "), UInt8(ascii: "\t"):
                if lineStart { indentation += 1 }
            case UInt8(ascii: "-"), UInt8(ascii: "?"), UInt8(ascii: ":"):
                if lineStart { markers += 1 }
            default:
                lineStart = false
            }
            // Each level of block nesting is indented by at least one column, so the indentation limits the nesting.
            if openBrackets > nestingMaximum || markers > nestingMaximum || indentation > 4 * nestingMaximum {
                throw YAMLProblem(sentence: "nested too deeply")
            }
        }
    }

    private static func value(of node: YAMLNode, depth: Int, remaining: inout Int) throws(YAMLProblem) -> YAMLValue {
        remaining -= 1
        if remaining < 0 { throw YAMLProblem(sentence: "document contains excessive aliasing") }
        if depth > 4 * nestingMaximum { throw YAMLProblem(sentence: "nested too deeply") }
        switch node {
        case .scalar(let text, let isText): return isText ? .string(text) : value(ofPlain: text)
        case .sequence(let sequence):
            var elements: [YAMLValue] = []
            for element in sequence {
                elements.append(try value(of: element, depth: depth + 1, remaining: &remaining))
            }
            return .array(elements)
        case .mapping(let mapping):
            var members: [YAMLMember] = []
            var positions: [String: Int] = [:]
            // The last of several equal keys wins. Keys that `<<` merges count at the position of the `<<`, so they replace earlier
            // keys.
            func set(_ member: YAMLMember) {
                guard let index = positions[member.key] else {
                    positions[member.key] = members.count
                    return members.append(member)
                }
                let old = members[index]
                members[index] = member
                if !old.isMerged { members[index].replacedLine = old.line }
            }
            for (key, member, line) in mapping {
                guard case .scalar(let name, let isText) = key else {
                    throw YAMLProblem(sentence: "unsupported map key that is not a scalar")
                }
                guard name == "<<", !isText else {
                    let converted = try value(of: member, depth: depth + 1, remaining: &remaining)
                    set(YAMLMember(key: name, value: converted, node: member, line: line))
                    continue
                }
                for source in try mergeSources(member) {
                    guard case .object(let merged) = try value(of: source, depth: depth + 1, remaining: &remaining) else { continue }
                    for var member in merged {
                        member.isMerged = true
                        set(member)
                    }
                }
            }
            return .object(members)
        }
    }

    /// The mappings that a `<<` merges. Later ones replace the keys of earlier ones.
    private static func mergeSources(_ node: YAMLNode) throws(YAMLProblem) -> [YAMLNode] {
        let sources = if case .sequence(let several) = node { Array(several.reversed()) } else { [node] }
        for source in sources {
            guard case .mapping = source else {
                throw YAMLProblem(sentence: "map merge requires map or sequence of maps as the value")
            }
        }
        return sources
    }

    private static func value(ofPlain text: String) -> YAMLValue {
        switch text {
        case "", "~", "null", "Null", "NULL": return .null
        case "true", "True", "TRUE", "yes", "Yes", "YES", "y", "Y", "on", "On", "ON": return .bool(true)
        case "false", "False", "FALSE", "no", "No", "NO", "n", "N", "off", "Off", "OFF": return .bool(false)
        default: return number(text).map(YAMLValue.number) ?? .string(text)
        }
    }

    /// The JSON text of a plain scalar that is a number.
    private static func number(_ text: String) -> String? {
        guard let first = text.utf8.first, "+-.0123456789".utf8.contains(first) else { return nil }
        let plain = text.filter { $0 != "_" }
        if let value = try? GoNumbers.signed(plain) { return String(value) }
        if let value = try? GoNumbers.unsigned(plain) { return String(value) }
        let allowed = "+-.0123456789eE".utf8
        guard plain.utf8.allSatisfy(allowed.contains), let value = Double(plain), value.isFinite else { return nil }
        if value == value.rounded(), value.magnitude < 1e15 { return String(Int64(value)) }
        return value.description
    }
}
