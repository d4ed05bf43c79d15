// The direct codec's common part: how all hand-written messages write and read their fields.
//
// A message lists its fields once, in ascending order, to a `FieldSink`. One sink measures and the other writes, so the length
// before a nested message always matches its bytes. Reading merges into the present content, as protobuf requires if a singular
// message field occurs twice. The other rules are those of Go's protobuf: unknown fields and known fields of another wire type
// are skipped, the last scalar counts, strings must be UTF-8. `DecodingRules.entry` accepts more.

import EtcdBase
package import EtcdWireFormat

/// Receives the fields of a message. `field` omits proto3's default values, `explicit` writes every value.
protocol FieldSink {
    mutating func field(_ number: Int, _ value: UInt64)
    mutating func field(_ number: Int, _ value: Int64)
    mutating func field(_ number: Int, _ value: Bool)
    mutating func field(_ number: Int, _ value: Bytes)
    mutating func field(_ number: Int, _ value: String)
    mutating func explicit(_ number: Int, _ value: UInt64)
    mutating func explicit(_ number: Int, _ value: Bytes)
    mutating func explicit(_ number: Int, _ value: String)
    mutating func message(_ number: Int, _ value: some WireMessage)
    /// Adds fields that are already encoded.
    mutating func append(_ bytes: Bytes)
}

/// A message that the direct codec can read and write. The conforming types have `package` members that call the helpers below,
/// so that callers in other modules get code that is specialised for the type.
protocol WireMessage: Sendable, Equatable {
    init()
    /// Passes all fields to `sink`, in ascending order of their numbers.
    func write(to sink: inout some FieldSink)
    /// Merges an encoded message into this one.
    mutating func merge(_ bytes: Bytes, rules: DecodingRules) throws(WireError)
}

/// The deepest nesting of messages, including the outermost one. Deeper input is refused, so that hostile nesting cannot
/// exhaust the stack. The number is protobuf's usual limit (C++, Java, Swift). Each transaction inside another one takes two
/// levels.
let nestingDepthMax = 100

/// What a decoder accepts.
struct DecodingRules {
    /// The rules of Go etcd 3.7, but with less nesting.
    static var strict: DecodingRules { DecodingRules(levels: nestingDepthMax, isLenient: false) }
    /// For entries of the log, which every member must apply. A member of Go etcd proposes as many levels of transactions as
    /// `--max-txn-ops` allows. Those of its default, 128, are decoded at once, and deeper ones are deferred.
    static var entry: DecodingRules { DecodingRules(levels: 300, isLenient: true) }

    /// How many levels of messages may be decoded, including the current one.
    let levels: Int
    /// As in `WireReader`.
    let isLenient: Bool

    func reader(_ bytes: Bytes) -> WireReader { WireReader(bytes, isLenient: isLenient) }
}

extension WireError {
    /// The error for messages that are nested deeper than `nestingDepthMax`.
    package static var nestedTooDeeply: WireError { .malformedGroup }
}

extension WireMessage {
    @inline(__always)
    func measured() -> Int {
        var sink = SizeSink()
        write(to: &sink)
        return sink.size
    }

    @inline(__always)
    func serialized() -> Bytes {
        var writer = WireWriter(capacity: measured())
        write(to: &writer)
        return writer.bytes
    }

    @inline(__always)
    static func parsed(_ bytes: Bytes, rules: DecodingRules = .strict) throws(WireError) -> Self {
        var message = Self()
        try message.merge(bytes, rules: rules)
        return message
    }
}

/// Adds up the encoded sizes of the fields.
struct SizeSink: FieldSink {
    private(set) var size = 0

    private mutating func varint(_ number: Int, _ value: UInt64) {
        size += varintSize(number << 3) + varintSize(value)
    }

    private mutating func lengthDelimited(_ number: Int, _ length: Int) {
        size += varintSize(number << 3) + varintSize(length) + length
    }

    mutating func field(_ number: Int, _ value: UInt64) {
        if value != 0 { varint(number, value) }
    }

    mutating func field(_ number: Int, _ value: Int64) {
        if value != 0 { varint(number, UInt64(bitPattern: value)) }
    }

    mutating func field(_ number: Int, _ value: Bool) {
        if value { varint(number, 1) }
    }

    mutating func field(_ number: Int, _ value: Bytes) {
        if !value.isEmpty { lengthDelimited(number, value.count) }
    }

    mutating func field(_ number: Int, _ value: String) {
        if !value.isEmpty { lengthDelimited(number, value.utf8.count) }
    }

    mutating func explicit(_ number: Int, _ value: UInt64) { varint(number, value) }
    mutating func explicit(_ number: Int, _ value: Bytes) { lengthDelimited(number, value.count) }
    mutating func explicit(_ number: Int, _ value: String) { lengthDelimited(number, value.utf8.count) }
    mutating func message(_ number: Int, _ value: some WireMessage) { lengthDelimited(number, value.measured()) }
    mutating func append(_ bytes: Bytes) { size += bytes.count }
}

extension WireWriter: FieldSink {
    mutating func message(_ number: Int, _ value: some WireMessage) {
        header(number, length: value.measured())
        value.write(to: &self)
    }
}

extension FieldSink {
    mutating func message(_ number: Int, _ value: (some WireMessage)?) {
        if let value { message(number, value) }
    }

    mutating func messages(_ number: Int, _ values: [some WireMessage]) {
        for value in values { message(number, value) }
    }

    /// Adds the elements of a repeated message field, which are already encoded.
    mutating func encoded(_ number: Int, _ values: [Bytes]) {
        for value in values { explicit(number, value) }
    }

    mutating func texts(_ number: Int, _ values: [String]) {
        for value in values { explicit(number, value) }
    }
}

extension WireReader {
    /// Merges a nested message into `value`.
    mutating func merge<M: WireMessage>(_ field: Field, into value: inout M, rules: DecodingRules) throws(WireError) {
        let content = try bytes(field)
        guard rules.levels > 1 else { throw .nestedTooDeeply }
        try value.merge(content, rules: DecodingRules(levels: rules.levels - 1, isLenient: rules.isLenient))
    }

    /// Merges a nested message into `value`, or into a new message if `value` is nil.
    ///
    /// A message must be moved out of its place before it is merged, here and in enums. Otherwise each repetition of the field would
    /// copy its arrays, and the time would grow with the square of the request's size.
    mutating func merge<M: WireMessage>(_ field: Field, into value: inout M?, rules: DecodingRules) throws(WireError) {
        var message = value.take() ?? M()
        try merge(field, into: &message, rules: rules)
        value = message
    }

    /// Reads one element of a repeated message field.
    mutating func element<M: WireMessage>(_ field: Field, rules: DecodingRules) throws(WireError) -> M {
        var message = M()
        try merge(field, into: &message, rules: rules)
        return message
    }

    /// Returns a nested message in its encoded form, after checking that it can be decoded as an `M`.
    mutating func checked<M: WireMessage>(_ field: Field, as type: M.Type, rules: DecodingRules) throws(WireError) -> Bytes {
        var copy = self
        let _: M = try copy.element(field, rules: rules)
        return try bytes(field)
    }
}

/// Joins the parts of a message field that occurs more than once. In protobuf, joining the encodings merges the messages.
func joined(_ first: Bytes?, _ second: Bytes) -> Bytes {
    guard let first, !first.isEmpty else { return second }
    var writer = WireWriter(capacity: first.count + second.count)
    writer.append(first)
    writer.append(second)
    return writer.bytes
}
