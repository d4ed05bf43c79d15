// Reads what Kubernetes stores, without its schemas. Only the fields that all objects share have names, and those of ConfigMaps and
// Secrets.

import EtcdAdmission
package import EtcdBase
import EtcdGoCompatibility
import EtcdWireFormat

package enum DecodedValue: Equatable {
    case protobuf(JSONValue)
    case json(JSONValue)
    /// Says what the value is, in place of showing it.
    case opaque(JSONValue)
    case other(Bytes)

    static let protobufMagic: Bytes = "k8s\0"
    static let encryptedMagic: Bytes = "k8s:enc:"
    private static let cborMagic: Bytes = [0xD9, 0xD9, 0xF7]
    private static let secretInJSON: KeyPattern = KeyPattern(#"*"kind":"Secret"*"#)

    package init(_ value: Bytes, showsSecrets: Bool = false) {
        func opaque(_ name: String, _ text: String) -> DecodedValue {
            .opaque(.object([name: .string(text), "bytes": JSONValue(value.count)]))
        }
        func shown(_ object: JSONValue) -> JSONValue { object.isSecret && !showsSecrets ? object.withoutSecrets : object }
        if value.starts(with: Self.encryptedMagic) {
            // The provider, its version and the name of the key come before the ciphertext.
            let parts = value.dropFirst(Self.encryptedMagic.count).prefix(256).array.split(separator: UInt8(ascii: ":"), maxSplits: 3)
            self = opaque("encrypted", parts.dropLast().map { String(decoding: $0, as: UTF8.self) }.joined(separator: ":"))
        } else if value.starts(with: Self.protobufMagic) {
            // It may be a Secret, so nothing of a malformed one is shown.
            let object = Self.object(value.dropFirst(Self.protobufMagic.count))
            self = object.map { .protobuf(shown($0)) } ?? opaque("undecoded", "malformed protobuf")
        } else if value.starts(with: Self.cborMagic) {
            self = opaque("undecoded", "CBOR")
        } else if let json = JSONValue(container: value) {
            self = .json(shown(json))
        } else if !showsSecrets, Self.secretInJSON.matches(value) {
            self = opaque("undecoded", "a Secret in malformed JSON")
        } else {
            self = .other(value)
        }
    }

    private var object: JSONValue? {
        switch self {
        case .protobuf(let object), .json(let object): object
        case .opaque, .other: nil
        }
    }

    /// The data of a Secret; nil for other values.
    static func secrets(in value: Bytes) -> JSONValue? {
        DecodedValue(value, showsSecrets: true).object.flatMap { $0.isSecret ? $0["data"] : nil }
    }

    /// They change with nearly every update, and bury the change itself.
    var withoutManagedFields: DecodedValue {
        guard var members = object?.members, let index = members.firstIndex(where: { $0.key == "metadata" }) else { return self }
        guard let metadata = members[index].value.members else { return self }
        members[index].value = .object(metadata.filter { $0.key != "managedFields" })
        return if case .json = self { .json(.object(members)) } else { .protobuf(.object(members)) }
    }

    var mayBeSecret: Bool { if case .opaque = self { true } else { object?.isSecret == true } }

    var isOfKubernetes: Bool {
        switch self {
        case .protobuf, .opaque: true
        case .json(let object): object["metadata"]?.members != nil
        case .other: false
        }
    }

    /// Whether the deletion of the object has begun; nil if it cannot be decoded.
    var isTerminating: Bool? { object?["metadata"].map { $0["deletionTimestamp"] ?? .null != .null } }

    private static func object(_ envelope: Bytes) -> JSONValue? {
        guard let fields = WireField.all(in: envelope), let type = fields.bytes(1).flatMap(WireField.all) else { return nil }
        let (version, kind) = (type.bytes(1)?.description ?? "", type.bytes(2)?.description ?? "")
        let raw = fields.bytes(2) ?? Bytes()
        var names: Shape.Names = [1: ("metadata", .message(Shape.metadata))]
        if version == "v1" { names.merge(Shape.kinds[kind] ?? [:]) { $1 } }
        guard let body = JSONValue(container: raw)?.members ?? Shape.members(raw, names, depth: 0) else { return nil }
        return .object([.init(key: "apiVersion", value: .string(version)), .init(key: "kind", value: .string(kind))] + body)
    }
}

private struct WireField {
    let number: Int
    var integer: Int64 = 0
    /// Nil for a number.
    var bytes: Bytes?

    /// Returns nil if the bytes are no message.
    static func all(in message: Bytes) -> [WireField]? {
        var reader = WireReader(message)
        var fields: [WireField] = []
        do throws(WireError) {
            while let field = try reader.next() {
                switch field.type {
                case .varint: fields.append(WireField(number: field.number, integer: try reader.int64(field)))
                case .lengthDelimited: fields.append(WireField(number: field.number, bytes: try reader.bytes(field)))
                case .fixed32, .fixed64:
                    let bytes = reader.rest.prefix(field.type == .fixed32 ? 4 : 8).array
                    try reader.skip(field)
                    fields.append(WireField(number: field.number, integer: bytes.reversed().reduce(0) { $0 << 8 | Int64($1) }))
                case .startGroup, .endGroup: return nil
                }
            }
        } catch {
            return nil
        }
        return fields
    }
}

extension [WireField] {
    fileprivate func bytes(_ number: Int) -> Bytes? { last { $0.number == number }?.bytes }
}

/// How to read a field. One that does not fit is read as `unknown`.
private indirect enum Shape: Sendable {
    typealias Names = [Int: (name: String, shape: Shape)]

    case unknown, text, bool, time, map
    case message(Names)
    case list(Shape)

    static let metadata: Names = [
        1: ("name", .text), 2: ("generateName", .text), 3: ("namespace", .text), 4: ("selfLink", .text), 5: ("uid", .text),
        6: ("resourceVersion", .text), 7: ("generation", .unknown), 8: ("creationTimestamp", .time), 9: ("deletionTimestamp", .time),
        10: ("deletionGracePeriodSeconds", .unknown), 11: ("labels", .map), 12: ("annotations", .map),
        13: ("ownerReferences", .list(.message(owner))), 14: ("finalizers", .list(.text)), 17: ("managedFields", .list(.message(manager))),
    ]
    private static let owner: Names = [
        1: ("kind", .text), 3: ("name", .text), 4: ("uid", .text), 5: ("apiVersion", .text), 6: ("controller", .bool),
        7: ("blockOwnerDeletion", .bool),
    ]
    private static let manager: Names = [
        1: ("manager", .text), 2: ("operation", .text), 3: ("apiVersion", .text), 4: ("time", .time), 6: ("fieldsType", .text),
        7: ("fieldsV1", .message([1: ("raw", .text)])), 8: ("subresource", .text),
    ]
    static let kinds: [String: Names] = [
        "ConfigMap": [2: ("data", .map), 3: ("binaryData", .map), 4: ("immutable", .bool)],
        "Secret": [2: ("data", .map), 3: ("type", .text), 4: ("stringData", .map), 5: ("immutable", .bool)],
    ]

    static func members(_ message: Bytes, _ names: Names, depth: Int) -> [JSONValue.Member]? {
        guard depth < Limits.decodedDepth, let all = WireField.all(in: message) else { return nil }
        let groups = Dictionary(grouping: all, by: \.number)
        return groups.keys.sorted().compactMap { number in
            let fields = groups[number] ?? []
            guard let (name, shape) = names[number] else { return .init(key: "\(number)", value: unknown.value(of: fields, depth + 1)) }
            // Kubernetes also writes the texts that are not set.
            return fields.allSatisfy { $0.bytes == "" } ? nil : .init(key: name, value: shape.value(of: fields, depth + 1))
        }
    }

    private func value(of fields: [WireField], _ depth: Int) -> JSONValue {
        if case .list(let item) = self { return .array(fields.map { item.value(of: $0, depth) }) }
        if case .map = self, case let entries = fields.compactMap({ $0.bytes.flatMap(WireField.all) }), entries.count == fields.count {
            return .object(entries.map { .init(key: $0.bytes(1)?.description ?? "", value: Self.scalar($0.bytes(2) ?? "")) })
        }
        return fields.count == 1 ? value(of: fields[0], depth) : .array(fields.map { value(of: $0, depth) })
    }

    private func value(of field: WireField, _ depth: Int) -> JSONValue {
        guard let bytes = field.bytes else {
            if case .bool = self { return .bool(field.integer != 0) }
            return .signed(field.integer)
        }
        var names: Names = [:]
        switch self {
        case .text: return Self.scalar(bytes)
        case .message(let known): names = known
        case .time:
            guard let first = WireField.all(in: bytes)?.first, first.number == 1, let seconds = UInt32(exactly: first.integer) else {
                break
            }
            return .string("\(WallTime(unixNanoseconds: Int64(seconds) * 1_000_000_000))")
        // Nearly every message has a control character as a tag or a length, and many texts would pass for a message.
        default: if let text = bytes.text(allowing: Bytes.whiteSpace), !Self.isMessageOfTexts(bytes) { return .string(text) }
        }
        return Self.members(bytes, names, depth: depth).map { .object($0) } ?? Self.scalar(bytes)
    }

    /// Tells a message from a script, if its only control characters are white space: a line feed is also the tag of field 1, or the length
    /// 10. Such a message has one near its start, and has only texts, which Kubernetes writes in the order of their numbers.
    private static func isMessageOfTexts(_ bytes: Bytes) -> Bool {
        guard bytes.prefix(3).array.contains(where: { $0 < UInt8(ascii: " ") }), let fields = WireField.all(in: bytes) else { return false }
        return fields.allSatisfy { $0.bytes != nil } && zip(fields, fields.dropFirst()).allSatisfy { $0.number <= $1.number }
    }

    private static func scalar(_ bytes: Bytes) -> JSONValue {
        String(validating: bytes.array, as: UTF8.self).map(JSONValue.string) ?? .object(["base64": .string(Base64.encode(bytes))])
    }
}

extension JSONValue {
    /// Returns nil unless the bytes are an object or an array.
    fileprivate init?(container bytes: Bytes) {
        guard let json = try? JSONValue(parsing: bytes, isStrict: true), json.members != nil || json.array != nil else { return nil }
        self = json
    }

    fileprivate var isSecret: Bool { self["kind"] == .string("Secret") }

    /// `kubectl apply` and other tools keep a copy of the data in an annotation.
    fileprivate var withoutSecrets: JSONValue {
        let hidden: JSONValue = .string("(hidden without --show-secrets)")
        func change(_ object: JSONValue, _ value: (Member) -> JSONValue) -> JSONValue {
            object.members.map { .object($0.map { Member(key: $0.key, value: value($0)) }) } ?? hidden
        }
        return change(self) { field in
            switch field.key {
            case "apiVersion", "kind", "type", "immutable": field.value
            case "metadata": change(field.value) { $0.key == "annotations" ? change($0.value) { _ in hidden } : $0.value }
            default: change(field.value) { _ in hidden }
            }
        }
    }
}
