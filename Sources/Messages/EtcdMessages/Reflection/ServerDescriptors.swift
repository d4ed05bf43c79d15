// The descriptors of the .proto files, by file and by symbol. gRPC's server reflection returns them, and the JSON gateway needs
// them to convert requests.

package import EtcdBase
import SwiftProtobuf

/// The descriptors of every file in Protos/.
package struct ServerDescriptors: Sendable {
    /// The server's own descriptors, read on first use.
    package static let shared = ServerDescriptors(base64: EncodedDescriptors.base64)

    private struct File: Sendable {
        let encoded: Bytes
        let dependencies: [String]
    }

    private var files: [String: File] = [:]
    private var fileOfSymbol: [String: String] = [:]
    /// Fields by the full name of their message.
    private var messages: [String: [FieldSchema]] = [:]
    /// The full name of an enum → the name of a value → its number.
    private var enumerations: [String: [String: Int32]] = [:]

    /// The files' names, ascending.
    package var fileNames: [String] { files.keys.sorted() }

    /// The encoded `FileDescriptorProto` of a file, followed by those of all files that it imports. Nil if there is no such
    /// file.
    package func file(named name: String) -> [Bytes]? {
        guard files[name] != nil else { return nil }
        var names = [name]
        var next = 0
        while next < names.count {
            for dependency in files[names[next]]?.dependencies ?? [] where !names.contains(dependency) {
                names.append(dependency)
            }
            next += 1
        }
        return names.compactMap { files[$0]?.encoded }
    }

    /// The name of the file that declares `symbol`; nil if there is none. The symbol is the full name of a message, enum, service,
    /// method, field or enum value.
    package func fileName(of symbol: String) -> String? { fileOfSymbol[symbol] }

    /// The fields of a message in the order of declaration; nil if there is no such message.
    func fields(ofMessage name: String) -> [FieldSchema]? { messages[name] }

    /// The number of an enum's value; nil if there is no such value.
    func number(of value: String, ofEnum name: String) -> Int32? { enumerations[name]?[value] }

    private init(base64: String) {
        // This cannot fail in a running member: the text is compiled in, and `ServerDescriptorsTests` decodes it.
        guard let set = try? Google_Protobuf_FileDescriptorSet(serializedBytes: Base64.decode(base64)?.array ?? []) else { return }
        for file in set.file {
            guard let encoded = try? file.encodedBytes() else { continue }
            files[file.name] = File(encoded: encoded, dependencies: file.dependency)
            for message in file.messageType { register(message, scope: file.package, file: file.name) }
            for enumeration in file.enumType { register(enumeration, scope: file.package, file: file.name) }
            for service in file.service {
                let name = "\(file.package).\(service.name)"
                fileOfSymbol[name] = file.name
                for method in service.method { fileOfSymbol["\(name).\(method.name)"] = file.name }
            }
        }
    }

    private mutating func register(_ message: Google_Protobuf_DescriptorProto, scope: String, file: String) {
        let name = "\(scope).\(message.name)"
        fileOfSymbol[name] = file
        for field in message.field { fileOfSymbol["\(name).\(field.name)"] = file }
        for oneof in message.oneofDecl { fileOfSymbol["\(name).\(oneof.name)"] = file }
        messages[name] = message.field.map { field in
            let oneof = field.hasOneofIndex ? "\(name).\(message.oneofDecl[Int(field.oneofIndex)].name)" : nil
            return FieldSchema(field, oneof: oneof)
        }
        for nested in message.nestedType { register(nested, scope: name, file: file) }
        for enumeration in message.enumType { register(enumeration, scope: name, file: file) }
    }

    /// In protobuf, as in C++, the values of an enum belong to the scope around the enum.
    private mutating func register(_ enumeration: Google_Protobuf_EnumDescriptorProto, scope: String, file: String) {
        let name = "\(scope).\(enumeration.name)"
        fileOfSymbol[name] = file
        enumerations[name] = Dictionary(enumeration.value.map { ($0.name, $0.number) }, uniquingKeysWith: { first, _ in first })
        for value in enumeration.value { fileOfSymbol["\(scope).\(value.name)"] = file }
    }
}

/// The properties of a field that the gateway needs to read its JSON.
struct FieldSchema: Sendable {
    /// The kinds of field in our messages, by protobuf's names.
    enum Kind: String, Sendable {
        case int32, int64, uint32, uint64, bool, string, bytes
        case enumeration = "enum"
        case message
    }

    let number: Int
    let name: String
    let jsonName: String
    let kind: Kind
    let isRepeated: Bool
    /// The full name of the message or enum, for fields that have one.
    let typeName: String
    /// The full name of the oneof the field belongs to.
    let oneof: String?

    init(_ field: Google_Protobuf_FieldDescriptorProto, oneof: String?) {
        number = Int(field.number)
        name = field.name
        jsonName = field.jsonName
        isRepeated = field.label == .repeated
        typeName = String(field.typeName.drop { $0 == "." })
        self.oneof = oneof
        kind =
            switch field.type {
            case .int32: .int32
            case .int64: .int64
            case .uint32: .uint32
            case .uint64: .uint64
            case .bool: .bool
            case .string: .string
            case .enum: .enumeration
            case .message: .message
            default: .bytes
            }
    }
}
