// Interprets the header fields of a response. They are in its head, in its trailers, or in a head that is also the trailers.

/// The header fields of a response that matter to gRPC.
struct ResponseFields {
    private var httpStatus: String?
    private var contentType: String?
    private var grpcStatus: Int?
    private var grpcMessage = ""
    private var isDeclined: Bool = false
    private var unknownEncoding: String?

    mutating func take(_ field: HeaderField) {
        switch field.name {
        case ":status": httpStatus = field.value
        case "content-type": contentType = field.value
        case "grpc-status": grpcStatus = Int(field.value) ?? StatusCode.unknown.rawValue
        case "grpc-message": grpcMessage = field.value
        case "etcd-not-proposed": isDeclined = field.value == "true"
        case "grpc-encoding": if field.value != "identity" { unknownEncoding = field.value }
        default: break
        }
    }

    /// Whether this is an interim response (1xx), which the final head still follows.
    var isInformational: Bool { httpStatus?.count == 3 && httpStatus?.first == "1" }

    /// The error in the head of a response; nil if it is a gRPC response. The texts are those of Go's library.
    var headFailure: CallFailure? {
        if grpcStatus != nil { return nil }
        let type = contentType ?? ""
        let isGRPC =
            type == "application/grpc" || type.hasPrefix("application/grpc+") || type.hasPrefix("application/grpc;")
        guard httpStatus == "200", isGRPC else {
            let status = httpStatus ?? ""
            let reason = Self.reasons[status].map { " (\($0))" } ?? ""
            let typeText =
                contentType.map { "received unexpected content-type \"\($0)\"" } ?? "missing content-type field"
            let text = "unexpected HTTP status code received from server: \(status)\(reason)"
            return CallFailure(Self.code(ofHTTP: status), isGRPC ? text : "\(text); transport: \(typeText)", .server)
        }
        return unknownEncoding.map {
            CallFailure(.internalError, "grpc: Decompressor is not installed for grpc-encoding \"\($0)\"", .server)
        }
    }

    private static let reasons = [
        "200": "OK", "400": "Bad Request", "401": "Unauthorized", "403": "Forbidden", "404": "Not Found",
        "405": "Method Not Allowed", "415": "Unsupported Media Type", "429": "Too Many Requests",
        "500": "Internal Server Error", "502": "Bad Gateway", "503": "Service Unavailable", "504": "Gateway Timeout",
    ]

    /// gRPC's mapping of HTTP status codes, for responses of servers and proxies that don't speak gRPC.
    private static func code(ofHTTP status: String) -> StatusCode {
        switch status {
        case "400": .internalError
        case "401": .unauthenticated
        case "403": .permissionDenied
        case "404": .unimplemented
        case "429", "502", "503", "504": .unavailable
        default: .unknown
        }
    }

    /// The server's status; nil for success.
    var failure: CallFailure? {
        if grpcStatus == 0 { return nil }
        let code = grpcStatus.flatMap(StatusCode.init) ?? .unknown
        var failure = CallFailure(code, Self.decoded(grpcMessage), .server)
        failure.isDeclined = isDeclined
        return failure
    }

    /// Decodes gRPC's percent encoding of characters that are not printable ASCII. Malformed escapes stay unchanged.
    static func decoded(_ text: String) -> String {
        guard text.utf8.contains(UInt8(ascii: "%")) else { return text }
        func digit(_ byte: UInt8) -> UInt8? {
            switch byte {
            case UInt8(ascii: "0")...UInt8(ascii: "9"): byte - UInt8(ascii: "0")
            case UInt8(ascii: "a")...UInt8(ascii: "f"): byte - UInt8(ascii: "a") + 10
            case UInt8(ascii: "A")...UInt8(ascii: "F"): byte - UInt8(ascii: "A") + 10
            default: nil
            }
        }
        let bytes = Array(text.utf8)
        var output: [UInt8] = []
        var index = 0
        while index < bytes.count {
            if bytes[index] == UInt8(ascii: "%"), index + 2 < bytes.count, let high = digit(bytes[index + 1]),
                let low = digit(bytes[index + 2])
            {
                output.append(high << 4 | low)
                index += 3
            } else {
                output.append(bytes[index])
                index += 1
            }
        }
        return String(decoding: output, as: UTF8.self)
    }
}
