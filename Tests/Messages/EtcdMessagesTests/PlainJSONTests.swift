// Tests that the fast writer of JSON produces the same as the general conversion, or nothing.

import EtcdBase
import EtcdMessages
import SwiftProtobuf
import Testing

@Suite struct PlainJSONTests {
    private static let plain = RPC.allCases.filter { $0.plainResponse != nil }

    // MARK: The table

    private struct Descriptors {
        var messages: [String: Google_Protobuf_DescriptorProto] = [:]
        var enumerations: [String: Google_Protobuf_EnumDescriptorProto] = [:]

        init() throws {
            for name in ServerDescriptors.shared.fileNames {
                let encoded = try #require(ServerDescriptors.shared.file(named: name)?.first)
                let file = try Google_Protobuf_FileDescriptorProto(decoding: encoded)
                for message in file.messageType {
                    let name = ".\(file.package).\(message.name)"
                    messages[name] = message
                    for nested in message.enumType { enumerations["\(name).\(nested.name)"] = nested }
                }
            }
        }
    }

    @Test("the table of fields agrees with the .proto files")
    func table() throws {
        let descriptors = try Descriptors()
        var known: [PlainShape: String] = [:]
        var open: [(PlainShape, String)] = []
        for rpc in Self.plain {
            if let response = rpc.plainResponse { open.append((response, ".\(rpc.definition.response.protoMessageName)")) }
        }
        while let (shape, name) = open.popLast() {
            guard known[shape] == nil else {
                #expect(known[shape] == name)
                continue
            }
            known[shape] = name
            let message = try #require(descriptors.messages[name])
            #expect(shape.fields.map(\.number) == shape.fields.map(\.number).sorted())
            for row in shape.fields {
                let field = try #require(message.field.first { Int($0.number) == row.number })
                #expect(field.name == row.name.description)
                #expect(field.hasOneofIndex == row.isInOneof)
                if case .messages = row.kind {} else { #expect(field.label != .repeated) }
                switch row.kind {
                case .bytes: #expect(field.type == .bytes)
                case .int64: #expect(field.type == .int64)
                case .uint64: #expect(field.type == .uint64)
                case .bool: #expect(field.type == .bool)
                case .enumeration(let names):
                    let values = try #require(descriptors.enumerations[field.typeName]).value
                    #expect(values.map(\.name) == names.map(\.description))
                    #expect(values.map(\.number) == (0..<Int32(names.count)).map { $0 })
                case .message(let inner): open.append((inner, field.typeName))
                case .messages(let inner):
                    #expect(field.label == .repeated)
                    open.append((inner, field.typeName))
                }
            }
            // The table leaves out text fields, which only the general conversion supports, and `fragment`,
            // which no current client sends.
            let missing = message.field.filter { field in !shape.fields.contains { $0.number == Int(field.number) } }
            #expect(missing.allSatisfy { $0.type == .string || $0.name == "fragment" }, "\(name): \(missing.map(\.name))")
        }
        #expect(known.count == PlainShape.allCases.count)
    }

    // MARK: Comparison with the general conversion

    private func canonical(_ encoding: Bytes, _ type: any SwiftProtobuf.Message.Type) -> Bytes? {
        try? type.init(decoding: encoding).encodedBytes()
    }

    @Test("messages to JSON", arguments: plain)
    func responses(rpc: RPC) throws {
        guard let shape = rpc.plainResponse else { return }
        var (random, straight) = (RandomMessages(seed: 11), 0)
        for _ in 0..<400 {
            let encoding = random.encoding(of: rpc.definition.response.protoMessageName)
            for message in [canonical(encoding, rpc.definition.response) ?? Bytes(), encoding, random.damaged(encoding)] {
                guard let json = PlainJSONWriter.json(message, shape) else { continue }
                straight += 1
                #expect(try GatewayJSON.generalResponse(message, of: rpc) == json)
            }
        }
        #expect(straight > 20)
    }

    /// Reflection has no generated messages, and no path in the gateway.
    private static let generated = RPC.allCases.filter { $0 != .reflectionV1 && $0 != .reflectionV1Alpha }

    @Test("the general conversion reads the same messages as swift-protobuf", arguments: generated)
    func generalRequests(rpc: RPC) throws {
        var random = RandomMessages(seed: 13)
        let type = rpc.definition.request
        for _ in 0..<100 {
            guard let message = try? type.init(decoding: random.encoding(of: type.protoMessageName)) else { continue }
            for keepsNames in [true, false] {
                var options = JSONEncodingOptions()
                options.preserveProtoFieldNames = keepsNames
                options.alwaysPrintInt64sAsNumbers = keepsNames
                options.alwaysPrintEnumsAsInts = !keepsNames
                let json = Bytes(try message.jsonUTF8Bytes(options: options) as [UInt8])
                let expected = try type.init(jsonUTF8Bytes: json.array).encodedBytes()
                #expect(try GatewayJSON.request(value: json, of: rpc) == expected, "\(json)")
                if rpc == .txn { #expect(try GatewayJSON.request(body: spaced(json), of: rpc) == expected, "\(json)") }
            }
        }
    }

    /// Adds white space wherever JSON allows it. No string in these values has one of the characters `{[,:]}`.
    private func spaced(_ json: Bytes) -> Bytes {
        var text: [UInt8] = Array(" \n".utf8)
        for character in json.array {
            text.append(character)
            if "{[,:]}".utf8.contains(character) { text += " \t\r\n".utf8 }
        }
        return Bytes(text)
    }

    @Test("a byte of a long text means the same at every position")
    func longTexts() {
        func name(_ byte: UInt8, at position: Int, of count: Int) -> [UInt8]? {
            var text = [UInt8](repeating: UInt8(ascii: "n"), count: count)
            text[position] = byte
            let body = Bytes(Array(#"{"name":""#.utf8) + text + Array(#""}"#.utf8))
            return (try? GatewayJSON.request(body: body, of: .authUserGet))?.array.dropFirst(2).filter { $0 != UInt8(ascii: "n") }
        }
        for byte in UInt8.min...UInt8.max {
            let isRefused = byte < 0x20 || byte >= 0x80 || byte == UInt8(ascii: "\"")
            let rest: [UInt8] = byte == UInt8(ascii: "\\") ? [0x0A] : byte == UInt8(ascii: "n") ? [] : [byte]
            for position in 0..<20 { #expect(name(byte, at: position, of: 21) == (isRefused ? nil : rest), "\(byte) at \(position)") }
        }
    }

    @Test("fields in any order are encoded in the order of their numbers")
    func order() throws {
        let body: Bytes = #"{"lease":"7","value":"Mg==","prev_kv":true,"key":"YQ=="} and more"#
        let message = try GatewayJSON.request(body: body, of: .put)
        #expect(PutRequest(key: "a", value: "2", lease: 7, prevKV: true).encoded() == message)
    }
}
