// Reads the metadata of a JSON gateway call from its HTTP header fields. As in grpc-gateway, `Grpc-Metadata-X` becomes the
// metadata `x`, `Authorization` is passed through, and `Grpc-Timeout` limits the call's duration.

import EtcdBase
import EtcdMember
import EtcdMessages
import NIOCore

struct GatewayFields {
    private(set) var metadata = CallMetadata(isGateway: true)
    /// The version of the client library, if the client names it.
    private(set) var clientVersion: String?
    /// The client's time limit for the call; nil if there is none. A negative value means that the deadline has passed already.
    private(set) var timeout: TimeAmount?

    private static let prefix = "grpc-metadata-"

    init(_ request: HTTPRequest) throws(EtcdError) {
        for (name, value) in request.fields where name.count > Self.prefix.count {
            let name = name.lowercased()
            if name.hasPrefix(Self.prefix), name.hasSuffix("-bin") { try Self.checkBinary(name, value) }
        }
        let token = request[Self.prefix + "token"] ?? request["authorization"] ?? request[Self.prefix + "authorization"]
        if let token { metadata.token = CallMetadata.token(inField: token) }
        metadata.requiresLeader = request[Self.prefix + "hasleader"] == "true"
        clientVersion = request[Self.prefix + "client-api-version"]
        guard let text = request["grpc-timeout"], !text.isEmpty else { return }
        guard let timeout = Self.timeout(text) else {
            throw EtcdError(code: .invalidArgument, message: "invalid grpc-timeout: \(text)")
        }
        if timeout != .zero { self.timeout = timeout }
    }

    /// The fields of a request that has waited. Only the rest of the time limit is left.
    func after(_ wait: TimeAmount) -> GatewayFields {
        var fields = self
        fields.timeout = timeout.map { $0 - wait }
        return fields
    }

    /// Refuses binary metadata that isn't base64, as grpc-gateway does, although the member uses no binary metadata.
    private static func checkBinary(_ name: String, _ value: String) throws(EtcdError) {
        let text = Array(value.utf8)
        guard case .failure(let failure) = Base64.standard.decode(text, isPadded: text.count % 4 == 0) else { return }
        let written = name.split(separator: "-", omittingEmptySubsequences: false).map {
            String($0.prefix(1)).uppercased() + String($0.dropFirst())
        }
        throw EtcdError(
            code: .invalidArgument, message: "invalid binary header \(written.joined(separator: "-")): \(failure.sentence)")
    }

    /// Parses a whole number and a unit. Unlike gRPC itself, the gateway accepts any number of digits and a sign.
    private static func timeout(_ text: String) -> TimeAmount? {
        let nanoseconds: [Character: Int64] = [
            "H": 3_600_000_000_000, "M": 60_000_000_000, "S": 1_000_000_000, "m": 1_000_000, "u": 1000, "n": 1,
        ]
        guard let unit = text.last.flatMap({ nanoseconds[$0] }), let count = Int64(text.dropLast()) else { return nil }
        let (product, isTooLarge) = count.multipliedReportingOverflow(by: unit)
        // Longer timeouts are reduced to one year, which an event loop's timer can still represent.
        let longest: Int64 = 365 * 24 * 3_600_000_000_000
        return .nanoseconds(isTooLarge ? (count < 0 ? -1 : longest) : min(product, longest))
    }
}
