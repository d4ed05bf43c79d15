// Decodes requests. Malformed ones get the errors of Go's gRPC.

import EtcdBase
import EtcdMessages
import EtcdWireFormat

extension EtcdError {
    static let malformedRequest = EtcdError(
        code: .internalError, message: "grpc: error unmarshalling request: proto: cannot parse invalid wire-format data")
    /// The error for a malformed request on a stream.
    static let malformedStreamRequest = EtcdError(
        code: .internalError,
        message: "grpc: failed to unmarshal the received message: proto: cannot parse invalid wire-format data")
}

/// Decodes a rare request with its generated type.
func decode<Request>(_ bytes: Bytes, as make: (Bytes) throws -> Request) throws(EtcdError) -> Request {
    do { return try make(bytes) } catch { throw .malformedRequest }
}

@inline(__always)
func decode<Request>(
    _ bytes: Bytes, ofStream: Bool = false, _ make: (Bytes) throws(WireError) -> Request
) throws(EtcdError) -> Request {
    do throws(WireError) {
        return try make(bytes)
    } catch {
        throw ofStream ? .malformedStreamRequest : .malformedRequest
    }
}
