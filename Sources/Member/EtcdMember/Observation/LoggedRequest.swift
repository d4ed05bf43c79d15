// Removes fields from a client's request that other members could not decode in the log.

import EtcdBase
import EtcdMessages
import EtcdWireFormat

enum LoggedRequest {
    /// No request that becomes an entry of the log has a field with a higher number.
    private static let knownFieldsMax = 15

    /// A client's request as it enters the log: without known fields that have a wrong type, such as a key that is a number. Members of
    /// Go etcd before 3.7 cannot decode an entry with such a field. Fields with higher numbers stay, because later versions of etcd
    /// may have added them.
    /// - Parameters:
    ///   - size: the size of `encoded`.
    ///   - encoded: the decoded request, encoded again.
    static func make(from request: Bytes, size: Int, encoded: @autoclosure () -> Bytes) -> Bytes {
        // A request of the same size has no other fields, so a large value need not be copied.
        if size == request.count { return request }
        var (reader, writer) = (WireReader(request), WireWriter(capacity: request.count))
        writer.append(encoded())
        while true {
            let rest = reader.rest
            guard let field = try? reader.next(), (try? reader.skip(field)) != nil else { return writer.bytes }
            if field.number > knownFieldsMax { writer.append(rest.prefix(rest.count - reader.rest.count)) }
        }
    }

    static func make(from encoded: Bytes, _ request: TxnRequest) -> Bytes {
        // Here, the size does not show whether there are other fields.
        let size = request.hasNegativeCompares ? 0 : request.encodedSize
        return make(from: encoded, size: size, encoded: request.encoded())
    }
}

extension TxnRequest {
    /// Whether the result or the target of a compare is a negative number. Clients may encode such a number in five bytes, but this
    /// program needs ten.
    fileprivate var hasNegativeCompares: Bool {
        compare.contains { $0.result.rawValue < 0 || $0.target.rawValue < 0 }
            || success.contains(where: \.hasNegativeCompares) || failure.contains(where: \.hasNegativeCompares)
    }
}

extension RequestOp {
    fileprivate var hasNegativeCompares: Bool { if case .txn(let nested) = self { nested.hasNegativeCompares } else { false } }
}
