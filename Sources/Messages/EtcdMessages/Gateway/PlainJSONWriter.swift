// The fast path from messages to JSON, for responses whose fields are all known and in ascending order, as this server encodes
// them. `GatewayJSON` converts all others in its general way. Both produce exactly the same bytes.
//
// For ranges with up to 10,000 keys, and values of up to 10 kB, the general way takes two to six times the processor time.

package import EtcdBase
import EtcdWireFormat

package struct PlainJSONWriter {
    private static let depthMax = 16

    private var output: [UInt8] = []

    /// The message as JSON, or nil if it needs the general conversion.
    package static func json(_ message: Bytes, _ shape: PlainShape) -> Bytes? {
        var writer = PlainJSONWriter()
        writer.output.reserveCapacity(message.count * 2 + 128)
        do throws(WireError) {
            guard try writer.message(WireReader(message), shape, depth: 0) else { return nil }
        } catch {
            return nil
        }
        return Bytes(writer.output)
    }

    private mutating func message(_ reader: WireReader, _ shape: PlainShape, depth: Int) throws(WireError) -> Bool {
        guard depth < Self.depthMax else { return false }
        let fields = shape.fields
        var reader = reader
        // `last` is the number of the last written field, and `isArray` says whether its array is still open.
        var (index, last, isArray) = (0, 0, false)
        var (isFirst, hasOneof) = (true, false)
        output.append(UInt8(ascii: "{"))
        while let tag = try reader.next() {
            while index < fields.count, fields[index].number < tag.number { index += 1 }
            guard index < fields.count, fields[index].number == tag.number, tag.number >= last else { return false }
            let field = fields[index]
            if field.isInOneof {
                if hasOneof { return false }
                hasOneof = true
            }
            if case .messages(let shape) = field.kind {
                if tag.number == last {
                    output.append(UInt8(ascii: ","))
                } else {
                    if isArray { output.append(UInt8(ascii: "]")) }
                    name(field, &isFirst)
                    output.append(UInt8(ascii: "["))
                }
                (isArray, last) = (true, tag.number)
                guard try message(WireReader(try reader.bytes(tag)), shape, depth: depth + 1) else { return false }
                continue
            }
            guard tag.number > last else { return false }
            if isArray { output.append(UInt8(ascii: "]")) }
            (isArray, last) = (false, tag.number)
            guard try value(field, tag, &reader, &isFirst, depth: depth) else { return false }
        }
        if isArray { output.append(UInt8(ascii: "]")) }
        output.append(UInt8(ascii: "}"))
        return true
    }

    private mutating func name(_ field: PlainShape.Field, _ isFirst: inout Bool) {
        if !isFirst { output.append(UInt8(ascii: ",")) }
        isFirst = false
        quoted(field.name)
        output.append(UInt8(ascii: ":"))
    }

    private mutating func quoted(_ text: StaticString) {
        output.append(UInt8(ascii: "\""))
        output.append(contentsOf: UnsafeBufferPointer(start: text.utf8Start, count: text.utf8CodeUnitCount))
        output.append(UInt8(ascii: "\""))
    }

    /// Omits default values, except in a oneof, where the value shows which field is set.
    private mutating func value(
        _ field: PlainShape.Field, _ tag: WireReader.Field, _ reader: inout WireReader, _ isFirst: inout Bool, depth: Int
    ) throws(WireError) -> Bool {
        switch field.kind {
        case .bytes:
            let bytes = try reader.bytes(tag)
            if bytes.isEmpty, !field.isInOneof { return true }
            name(field, &isFirst)
            base64(bytes)
        case .int64:
            let value = try reader.int64(tag)
            if value == 0, !field.isInOneof { return true }
            name(field, &isFirst)
            decimal(value.magnitude, isNegative: value < 0)
        case .uint64:
            let value = try reader.uint64(tag)
            if value == 0, !field.isInOneof { return true }
            name(field, &isFirst)
            decimal(value, isNegative: false)
        case .bool:
            let value = try reader.bool(tag)
            if !value, !field.isInOneof { return true }
            name(field, &isFirst)
            output += value ? "true".utf8 : "false".utf8
        case .enumeration(let names):
            let value = try reader.uint64(tag)
            if value == 0, !field.isInOneof { return true }
            guard value < names.count else { return false }
            name(field, &isFirst)
            quoted(names[Int(value)])
        case .message(let shape):
            name(field, &isFirst)
            return try message(WireReader(try reader.bytes(tag)), shape, depth: depth + 1)
        case .messages: return false
        }
        return true
    }

    /// Writes a 64-bit number in quotes, as protobuf's JSON mapping requires.
    private mutating func decimal(_ magnitude: UInt64, isNegative: Bool) {
        output.append(UInt8(ascii: "\""))
        if isNegative { output.append(UInt8(ascii: "-")) }
        let start = output.count
        var rest = magnitude
        repeat {
            output.append(UInt8(ascii: "0") + UInt8(rest % 10))
            rest /= 10
        } while rest > 0
        output[start...].reverse()
        output.append(UInt8(ascii: "\""))
    }

    private mutating func base64(_ bytes: Bytes) {
        output.append(UInt8(ascii: "\""))
        Base64.standard.encode(bytes, into: &output)
        output.append(UInt8(ascii: "\""))
    }
}
