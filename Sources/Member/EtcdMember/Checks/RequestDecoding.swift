// Decodes requests. Malformed ones get the errors of Go's gRPC.

import EtcdBase
import EtcdMessages

extension EtcdError {
    static let malformedRequest = EtcdError(
        code: .internalError, message: "grpc: error unmarshalling request: proto: cannot parse invalid wire-format data")
    /// The error for a malformed request on a stream.
    static let malformedStreamRequest = EtcdError(
        code: .internalError,
        message: "grpc: failed to unmarshal the received message: proto: cannot parse invalid wire-format data")
}

/// - Parameter make: a handwritten decoder, or that of a generated type.
@inline(__always)
func decode<Request, Failure>(
    _ bytes: Bytes, ofStream: Bool = false, _ make: (Bytes) throws(Failure) -> Request
) throws(EtcdError) -> Request {
    do throws(Failure) {
        return try make(bytes)
    } catch {
        throw ofStream ? .malformedStreamRequest : .malformedRequest
    }
}
