// What an error response of S3 means, and what may mend it.

import EtcdBackup
import EtcdBase
import EtcdGoCompatibility
import EtcdHTTPClient
import NIOHTTP1

struct ServerComplaint: Sendable {
    enum Cure: Sendable, Equatable {
        case wait
        case region(String)
        /// The server's clock is ahead by so many nanoseconds.
        case clock(Int64)
        case newCredentials
    }

    /// S3 accepts a quarter of an hour, and other servers five minutes.
    private static let skewMax: Int64 = 4 * 60 * 1_000_000_000
    private static let textMax: Int = 300

    let status: Int
    let code: String
    private let message: String
    private let region: String?
    private let date: WallTime?
    let retryAfter: Duration?
    /// Whether Intelligent-Tiering has archived the object.
    private let isTiered: Bool

    init(_ response: PeerResponse) {
        let root: XMLElement? = XMLElement(parsing: response.body)
        let error: XMLElement? = root?.name == "Error" ? root : root?["Error"]
        (status, code) = (response.status, error?["Code"]?.text ?? "")
        // The path and the query of a redirect can have secrets.
        let target = response.headers.first(name: "Location").flatMap { WebAddress($0) }.map { "moved to \($0.server)" }
        message = error?["Message"]?.text ?? target ?? ""
        isTiered = error?["AccessTier"] != nil
        region = (response.headers.first(name: "x-amz-bucket-region") ?? error?["Region"]?.text).flatMap {
            AWSSettings.isRegion($0) ? $0 : nil
        }
        date = response.date
        retryAfter = response.headers.first(name: "Retry-After").flatMap { UInt16($0) }.map { .seconds($0) }
    }

    var refusal: Refusal { Refusal(status: status, code: code) }

    /// The likely cause, or how to get the object back; empty if the server's words are enough.
    func advice(for call: S3Call, in url: BucketURL) -> String {
        if refusal.scope == .permission {
            return (code.isEmpty ? "a proxy may have refused; otherwise " : "") + "this needs " + call.permission
        }
        guard code == Refusal.archived, let name = call.name else { return refusal.hint }
        return "\(refusal.hint). To get it back, which can take hours, run `aws s3api restore-object "
            + "--bucket=\(url.bucket.shellWord) --key=\((url.prefix + name).shellWord) --restore-request \(isTiered ? "'{}'" : "Days=7")`"
    }

    /// - Parameters:
    ///   - signedRegion: that of the request.
    ///   - now: by the clock of the signature, after the response. A slow upload must not look like a wrong clock.
    /// - Returns: nil if another attempt would get the same answer.
    func cure(signedRegion: String, now: WallTime) -> Cure? {
        if let region, region != signedRegion, [301, 307, 400, 403].contains(status) { return .region(region) }
        if refusal.scope == .passing { return .wait }
        guard [400, 401, 403, 407].contains(status), refusal.scope != .object else { return nil }
        if let skew = date.map({ $0.unixNanoseconds &- now.unixNanoseconds }), skew.magnitude > Self.skewMax, status != 407 {
            return .clock(skew)
        }
        return .newCredentials
    }

    /// Only the code and the message: the rest of the body can repeat the request with its token.
    func text(without secrets: [String]) -> String {
        var text: [UInt8] = Array((["status \(status)", code, message].filter { !$0.isEmpty }.joined(separator: ": ")).utf8)
        for secret in secrets.map({ Array($0.utf8) }) where !secret.isEmpty {
            var position: Int = 0
            while position < min(text.count, Self.textMax) {
                if text[position...].starts(with: secret) { text.replaceSubrange(position..<position + secret.count, with: "…".utf8) }
                position += 1
            }
        }
        return String(decoding: text.prefix(Self.textMax).map { $0 < 0x20 || $0 == 0x7f ? 0x20 : $0 }, as: UTF8.self)
    }
}

extension PeerResponse {
    var date: WallTime? { headers.first(name: "Date").flatMap { WallTime(httpDate: $0) } }
}
