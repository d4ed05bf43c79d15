// Signs and sends requests to one bucket, and repeats those whose failure may pass. It learns the bucket's region and clock from errors.

import Crypto
import EtcdBackup
import EtcdBase
import EtcdGoCompatibility
import EtcdHTTPClient
import NIOHTTP1
import Synchronization

struct S3Call: Sendable {
    let method: String
    /// Without the prefix; nil for a request to the bucket itself.
    var name: String?
    var query: [String: String] = [:]
    var range: Range<UInt64>?
    var body: Bytes = Bytes()
    /// How the name of the response's root begins, if that is XML: servers differ in its end. Any other is an error, even with status 200.
    var root: String?
    /// The code of an error that is an answer, such as `NoSuchKey`.
    var absence: String?
    /// The time that the server may need, beside that for the bytes.
    var patience: Duration = .seconds(10)
}

struct S3Reply: Sendable {
    let response: PeerResponse
    let document: XMLElement?
}

final class S3Client: Sendable {
    /// With pauses that double from `firstPause` on, a request is given up after about five seconds of errors.
    private static let attemptsMax: Int = 6
    /// Nor does a third attempt begin after this time, as with a server that accepts connections and never responds.
    private static let patienceMax: Duration = .seconds(55)
    private static let firstPause: Duration = .milliseconds(200)
    private static let pauseMax: Duration = .seconds(20)
    /// A request may take as long as its bytes need at this rate.
    private static let bytesPerSecondMin: Int = 64 << 10
    /// Files are read again after this time, and credentials renewed so long before their end.
    private static let renewal: Int64 = 300_000_000_000
    /// The shortest time between two searches that are not due, so that a missing permission does not flood STS.
    private static let searchPause: Int64 = 10_000_000_000

    private struct Session {
        let settings: AWSSettings
        let credentials: AWSCredentials
        /// By the server's clock.
        let foundAt: Int64
        var renewAt: Int64
    }

    private struct Lessons {
        var region: String?
        var skew: Int64 = 0
    }

    let url: BucketURL
    private let environment: [String: String]
    private let usesInstanceRole: Bool
    private let host: any AWSHost
    /// Is locked during a search, so that threads share its result.
    private let session: Mutex<Session?> = Mutex(nil)
    private let lessons: Mutex<Lessons> = Mutex(Lessons())
    let isStopped: Atomic<Bool> = Atomic(false)

    init(_ url: BucketURL, environment: [String: String], usesInstanceRole: Bool, host: any AWSHost) {
        (self.url, self.environment, self.usesInstanceRole, self.host) = (url, environment, usesInstanceRole, host)
    }

    private var now: WallTime { WallTime(unixNanoseconds: host.now.unixNanoseconds &+ lessons.withLock { $0.skew }) }

    /// - Parameter refused: credentials that the server has not accepted.
    private func currentSession(replacing refused: AWSCredentials?) throws(BucketError) -> Session {
        try session.withLock { (session) throws(BucketError) in
            let time: Int64 = now.unixNanoseconds
            if let session, (session.foundAt..<session.renewAt).contains(time),
                session.credentials != refused || time - session.foundAt < Self.searchPause
            {
                return session
            }
            do throws(BucketError) {
                let settings: AWSSettings = try AWSSettings(environment, host)
                let found: AWSCredentials = try CredentialSearch(settings: settings, usesInstanceRole: usesInstanceRole, host: host).find()
                let lifetime: Int64? = found.expiry.map { max(0, $0.unixNanoseconds &- time) }
                let wait: Int64 = lifetime.map { max($0 / 2, $0 - Self.renewal) } ?? Self.renewal
                let new: Session = Session(settings: settings, credentials: found, foundAt: time, renewAt: time &+ wait)
                session = new
                return new
            } catch {
                // An early renewal may fail. The old credentials serve until the next one.
                guard var old = session, let end = old.credentials.expiry?.unixNanoseconds, time < end, old.credentials != refused else {
                    throw error
                }
                old.renewAt = max(old.foundAt, min(end, time + Self.searchPause))
                session = old
                return old
            }
        }
    }

    func send(_ call: S3Call) throws(BucketError) -> S3Reply? { try send([call])[0] }

    /// Sends the calls side by side.
    /// - Returns: nil for each call that gets its `absence`.
    func send(_ calls: [S3Call]) throws(BucketError) -> [S3Reply?] {
        var (replies, open): ([S3Reply?], [Int]) = (calls.map { _ in nil }, Array(calls.indices))
        var refused: (credentials: AWSCredentials, error: BucketError)?
        var (attempt, backoff): (Int, RetryPause) = (0, RetryPause(Self.firstPause...Self.pauseMax))
        let begun: Int64 = host.now.unixNanoseconds
        while let first = open.first {
            attempt += 1
            if isStopped.load(ordering: .acquiring) { throw failure(of: calls[first], "the member stops") }
            let session: Session
            do throws(BucketError) { session = try currentSession(replacing: refused?.credentials) } catch {
                throw BucketError(error.cause, request: url.description)
            }
            if let refused = refused.take(), refused.credentials == session.credentials { throw refused.error }
            let region: String = lessons.withLock { $0.region } ?? session.settings.region
            let requests: [HTTPRequest] = try open.map { (position) throws(BucketError) in try request(calls[position], session, region) }
            let results: [Result<PeerResponse, PeerRequestError>] = try host.send(requests, authorities: session.settings.authorities)
            let signedAt: WallTime = now
            let isLast: Bool =
                attempt == Self.attemptsMax || attempt > 1 && .nanoseconds(host.now.unixNanoseconds - begun) >= Self.patienceMax
            let address: WebAddress? = session.settings.address(of: url.bucket, in: region)
            var (failed, pause): ([Int], Duration?) = ([], nil)
            for (position, result) in zip(open, results) {
                let error: BucketError
                switch Self.outcome(of: calls[position], result) {
                case .reply(let reply):
                    replies[position] = reply
                    continue
                case .broken(let cause):
                    (error, pause) = (failure(of: calls[position], at: address, cause), pause ?? .zero)
                case .complaint(let complaint):
                    let text: String = complaint.text(without: [session.credentials.secret, session.credentials.token ?? ""])
                    error = failure(of: calls[position], at: address, text, isRefusal: complaint.isRefusal)
                    switch complaint.cure(signedRegion: region, now: signedAt) {
                    case .wait: pause = max(pause ?? .zero, complaint.retryAfter ?? .zero)
                    case .region(let other): lessons.withLock { $0.region = other }
                    case .clock(let skew): lessons.withLock { $0.skew = signedAt.unixNanoseconds &+ skew &- host.now.unixNanoseconds }
                    case .newCredentials: refused = (session.credentials, error)
                    case nil: throw error
                    }
                }
                if isLast { throw error }
                failed.append(position)
            }
            open = failed
            if let pause { host.pause(upTo: min(Self.pauseMax, max(backoff.failed(), pause * 2))) }
        }
        return replies
    }

    func failure(of call: S3Call, at address: WebAddress? = nil, _ cause: String, isRefusal: Bool = false) -> BucketError {
        let (object, server): (String, String) = (call.name.map { "/" + $0 } ?? "", address.map { " at \($0.host)\($0.path)" } ?? "")
        return BucketError(cause, request: "\(call.method) \(url)\(object)\(server)", isRefusal: isRefusal)
    }

    private func request(_ call: S3Call, _ session: Session, _ region: String) throws(BucketError) -> HTTPRequest {
        guard let address = session.settings.address(of: url.bucket, in: region) else {
            throw failure(of: call, "the bucket has no address")
        }
        let key: String =
            call.name.map { "/" + Signature.encoded(url.prefix + $0, keepsSlashes: true) } ?? (address.path.isEmpty ? "/" : "")
        var request: HTTPRequest = HTTPRequest(call.method, address, path: address.path + key)
        (request.query, request.body) = (Signature.query(call.query), call.body)
        request.timeout = call.patience + .seconds((call.body.count + (call.range?.count ?? 0)) / Self.bytesPerSecondMin)
        if let range = call.range { request.headers.add(name: "Range", value: "bytes=\(range.lowerBound)-\(range.upperBound - 1)") }
        if call.method == "PUT" {
            // Buckets with Object Lock ask for it, and some servers check nothing else.
            let digest: [UInt8] = call.body.withUnsafeBytes { Array(Insecure.MD5.hash(data: $0)) }
            request.headers.add(name: "Content-MD5", value: Base64.encode(Bytes(digest)))
        }
        Signature.sign(&request, session.credentials, region: region, at: now)
        return request
    }

    private enum Outcome {
        case reply(S3Reply?)
        case complaint(ServerComplaint)
        /// The connection has failed, or the response is not what was asked for.
        case broken(String)
    }

    private static func outcome(of call: S3Call, _ result: Result<PeerResponse, PeerRequestError>) -> Outcome {
        let response: PeerResponse
        switch result {
        case .success(let received): response = received
        case .failure(let error): return .broken(tlsFailureText(error.description) ?? error.description)
        }
        guard (200..<300).contains(response.status) else {
            let complaint: ServerComplaint = ServerComplaint(response)
            return complaint.status == 404 && complaint.code == call.absence ? .reply(nil) : .complaint(complaint)
        }
        if let range = call.range {
            let start: String = "bytes \(range.lowerBound)-"
            let isAtStart: Bool = response.headers.first(name: "Content-Range")?.hasPrefix(start) ?? (range.lowerBound == 0)
            guard isAtStart, response.body.count == range.count else { return .broken("the response has other bytes than were asked for") }
            return .reply(S3Reply(response: response, document: nil))
        }
        let document: XMLElement? = XMLElement(parsing: response.body)
        if document?.name == "Error" { return .complaint(ServerComplaint(response)) }
        // The page of a proxy or of a console must count neither as an empty listing nor as an upload.
        guard call.root.map({ document?.name.hasPrefix($0) == true }) ?? (call.method != "PUT" || response.headers.contains(name: "ETag"))
        else {
            return .broken("the response is not one of S3; check AWS_ENDPOINT_URL")
        }
        return .reply(S3Reply(response: response, document: document))
    }
}
