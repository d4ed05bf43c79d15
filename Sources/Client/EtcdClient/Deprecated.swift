// Earlier names of the library's interface, so that programs which use them still compile.

/// A key or a value. This is a protocol and not an alias, so that types which have only ``octets`` still conform.
///
/// If such a type has a property `bytes` of the type `[UInt8]`, the client sends that one.
@available(*, deprecated, renamed: "BytesConvertible")
public protocol Octets: BytesConvertible {
    var octets: [UInt8] { get }
}

@available(*, deprecated)
extension Octets {
    public var bytes: [UInt8] { octets }
}

@available(*, deprecated, message: "use BytesConvertible and its property bytes")
extension String: Octets {
    public var octets: [UInt8] { bytes }
}

@available(*, deprecated, message: "use BytesConvertible and its property bytes")
extension Substring: Octets {
    public var octets: [UInt8] { bytes }
}

@available(*, deprecated, message: "use BytesConvertible and its property bytes")
extension Array: Octets where Element == UInt8 {
    public var octets: [UInt8] { bytes }
}

@available(*, deprecated, message: "use BytesConvertible and its property bytes")
extension ArraySlice: Octets where Element == UInt8 {
    public var octets: [UInt8] { bytes }
}

extension DistributedLock {
    @available(*, deprecated, renamed: "Ownership")
    public typealias Grip = Ownership
}

extension ClientError.Stage {
    @available(*, deprecated, renamed: "interrupted")
    public static var underWay: Self { .interrupted }

    @available(*, deprecated, renamed: "responded")
    public static var answered: Self { .responded }
}

extension Transaction.Condition {
    @available(*, deprecated, renamed: "Target")
    public typealias Quantity = Target

    @available(*, deprecated, renamed: "target")
    public var quantity: Target {
        get { target }
        set { target = newValue }
    }
}

extension Client {
    @available(*, deprecated, renamed: "readAll(_:revision:batchSize:_:)")
    @discardableResult
    public func scan(
        _ range: KeyRange, revision: Int64 = 0, portion: Int64 = 1000, _ receive: ([KeyValue]) async throws -> Void
    ) async throws -> Int64 {
        try await readAll(range, revision: revision, batchSize: portion, receive)
    }
}

extension Syncer {
    @available(*, deprecated, renamed: "readAll(batchSize:_:)")
    public func base(portion: Int64 = 1000, _ receive: ([KeyValue]) async throws -> Void) async throws -> Int64 {
        try await readAll(batchSize: portion, receive)
    }
}
