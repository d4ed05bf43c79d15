// The JSON gateway's mapping between JSON and encoded messages, as grpc-gateway does it with etcd's options: fields under their
// .proto names, 64-bit integers as strings, bytes in base64, enums by name, unset fields left out. In requests, fields may also
// have camel-case names, and enums may be numbers. Unknown fields are ignored.

package import EtcdBase
import SwiftProtobuf

/// Converts the requests and responses of the JSON gateway.
package enum GatewayJSON {
    private static let encoding: JSONEncodingOptions = {
        var options = JSONEncodingOptions()
        options.preserveProtoFieldNames = true
        return options
    }()

    /// The request in the body of a unary call. As in Go, an empty body is an empty request, and anything after the first value
    /// is ignored.
    package static func request(body: Bytes, of rpc: RPC) throws(EtcdError) -> Bytes {
        var scanner = JSONScanner(body)
        let value: Bytes?
        do throws(JSONScanError) {
            value = try scanner.next()
        } catch {
            throw failure(error)
        }
        guard let value else { return Bytes() }
        return try request(value: value, of: rpc)
    }

    /// The request in one JSON value, such as `JSONScanner` returns from a stream's body.
    package static func request(value: Bytes, of rpc: RPC) throws(EtcdError) -> Bytes {
        do throws(JSONMessageError) {
            return try JSONMessageReader.message(value, named: rpc.definition.request.protoMessageName)
        } catch {
            throw EtcdError(code: .invalidArgument, message: error.sentence)
        }
    }

    /// The error for a body that is not valid JSON.
    package static func failure(_ error: JSONScanError) -> EtcdError {
        switch error {
        case .unexpectedEnd: EtcdError(code: .invalidArgument, message: "unexpected EOF")
        case .malformed(let sentence): EtcdError(code: .invalidArgument, message: sentence)
        }
    }

    /// The response's JSON.
    package static func response(_ message: Bytes, of rpc: RPC) throws(EtcdError) -> Bytes {
        if let shape = rpc.plainResponse, let json = PlainJSONWriter.json(message, shape) { return json }
        return try generalResponse(message, of: rpc)
    }

    /// Converts the response with the generated messages. This supports all responses; `PlainJSONWriter` is faster for frequent
    /// ones.
    package static func generalResponse(_ message: Bytes, of rpc: RPC) throws(EtcdError) -> Bytes {
        do {
            let array: [UInt8] = try rpc.definition.response.init(decoding: message).jsonUTF8Bytes(options: encoding)
            return Bytes(array)
        } catch {
            throw EtcdError(code: .internalError, message: "failed to marshal response message")
        }
    }

    /// One response of a streaming call, as a line of the HTTP body.
    package static func streamLine(_ message: Bytes, of rpc: RPC) throws(EtcdError) -> Bytes {
        var line = Array(#"{"result":"#.utf8)
        let response = try response(message, of: rpc)
        line.append(contentsOf: response.array)
        line.append(contentsOf: "}\n".utf8)
        return Bytes(line)
    }

    /// Cuts the JSON of one part of a message, so that those of all parts together are the JSON of the message. Each part must have
    /// elements of the message's only array, and no brackets in its texts.
    package static func joinable(_ json: Bytes, isFirst: Bool, isLast: Bool) -> Bytes {
        json.withUnsafeBytes { text in
            let start: Int = isFirst ? 0 : text.firstIndex(of: UInt8(ascii: "[")).map { $0 + 1 } ?? 0
            let end: Int = isLast ? text.count : text.lastIndex(of: UInt8(ascii: "]")) ?? text.count - 1
            // The comma comes at the end, because a further element is certain there.
            var part: [UInt8] = Array(text[start..<(isLast ? end : end + 1)])
            if !isLast { part[part.count - 1] = UInt8(ascii: ",") }
            return Bytes(part)
        }
    }

    /// The body of a failed call; its HTTP status is `error.code.httpStatus`.
    package static func errorBody(_ error: EtcdError) -> Bytes {
        Bytes("{\"code\":\(error.code.rawValue),\"message\":\(JSONEscapes.shortForms.quoted(error.message))}")
    }

    /// The last line of a streaming call's HTTP body, if the call failed.
    /// - Parameter errorBody: the JSON of the error.
    package static func streamErrorLine(_ errorBody: Bytes) -> Bytes {
        Bytes(Array(#"{"error":"#.utf8) + errorBody.array + Array("}\n".utf8))
    }

    /// The error for an unknown path. Its HTTP status is 404.
    package static let unknownPath = EtcdError(code: .notFound, message: "Not Found")
}
