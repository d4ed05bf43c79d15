// Keys and values as lines and as JSON. No result has a character that a terminal would interpret.

import EtcdAdmission
import EtcdBase
import EtcdGoCompatibility
import EtcdServerLog

extension Bytes {
    static let whiteSpace: [Unicode.Scalar] = ["\n", "\r", "\t"]

    /// Nil if the bytes are not UTF-8, or have other control characters than these.
    func text(allowing allowed: [Unicode.Scalar]) -> String? {
        let bytes = array
        guard let text = String(validating: bytes, as: UTF8.self) else { return nil }
        if bytes.allSatisfy({ 0x20..<0x7F ~= $0 }) { return text }
        return text.unicodeScalars.contains { $0.isDisplayControl && !allowed.contains($0) } ? nil : text
    }

    /// The bytes as they are if that is safe, and otherwise in quotes.
    var printable: String { text(allowing: []) ?? quoted(self) }

    var lines: [String] {
        array.split(separator: UInt8(ascii: "\n"), omittingEmptySubsequences: false).map {
            Bytes(Array($0)).text(allowing: ["\t"]) ?? $0.quoted
        }
    }

    /// Text as `name`, and other bytes as `name_base64`.
    func member(_ name: String) -> JSONValue.Member {
        if let text = text(allowing: Self.whiteSpace) { return .init(key: name, value: .string(text)) }
        return .init(key: name + "_base64", value: .string(Base64.encode(self)))
    }
}

extension DecodedValue {
    package var lines: [String] {
        var lines: [String] = []
        switch self {
        case .protobuf(let tree), .opaque(let tree): tree.addOutline(head: "", indent: "", to: &lines)
        case .json(let tree): tree.addIndented(head: "", depth: 0, to: &lines)
        case .other(let bytes): lines = bytes.lines
        }
        return lines
    }

    var tree: JSONValue {
        switch self {
        case .protobuf(let tree), .opaque(let tree), .json(let tree): tree
        case .other(let bytes): .object([bytes.member("value")])
        }
    }
}

extension JSONValue {
    init(_ number: Int) { self = .signed(Int64(number)) }

    /// An object with `first`, and those of the other members that are not nil.
    static func object(_ first: [Member], _ others: KeyValuePairs<String, JSONValue?>) -> JSONValue {
        .object(first + others.compactMap { name, value in value.map { Member(key: name, value: $0) } })
    }

    var line: String {
        var bytes: [UInt8] = []
        write(into: &bytes, escapes: .shortForms)
        bytes.escapeDisplayControls(from: 0)
        return String(decoding: bytes, as: UTF8.self)
    }

    fileprivate func addIndented(head: String, depth: Int, to lines: inout [String]) {
        let indent = String(repeating: "  ", count: depth)
        let children = members?.map { (JSONValue.string($0.key).line + ": ", $0.value) } ?? array?.map { ("", $0) } ?? []
        guard !children.isEmpty, depth < Limits.decodedDepth else { return lines.append(indent + head + line) }
        lines.append(indent + head + (array == nil ? "{" : "["))
        for (position, (name, child)) in children.enumerated() {
            if position > 0 { lines[lines.count - 1] += "," }
            child.addIndented(head: name, depth: depth + 1, to: &lines)
        }
        lines.append(indent + (array == nil ? "}" : "]"))
    }

    /// Adds lines that resemble YAML.
    /// - Parameters:
    ///   - head: the name or the dash before the value.
    ///   - indent: that of the value's further lines.
    fileprivate func addOutline(head: String, indent: String, to lines: inout [String]) {
        let children = members?.map { (Bytes($0.key).printable + ":", $0.value) } ?? array?.map { ("-", $0) } ?? []
        if let text = string.map({ Bytes($0).lines }), text != [""] {
            guard text.count > 1 else { return lines.append(head + " " + text[0]) }
            let endsLine = text.last == ""
            return lines += [head + (endsLine ? " |" : " |-")] + text.dropLast(endsLine ? 1 : 0).map { indent + $0 }
        }
        // Each level of a message may also be a list.
        guard !children.isEmpty, indent.utf8.count < 4 * Limits.decodedDepth else { return lines.append(head + " " + line) }
        let isItem = head.utf8.last == UInt8(ascii: "-")
        if !head.isEmpty, !isItem { lines.append(head) }
        for (position, (name, child)) in children.enumerated() {
            child.addOutline(head: (isItem && position == 0 ? head + " " : indent) + name, indent: indent + "  ", to: &lines)
        }
    }
}
