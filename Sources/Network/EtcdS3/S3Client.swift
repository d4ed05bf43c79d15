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
    /// For how much longer than usual the server may be silent.
    var extraSilence: Duration = .zero

    var createsObject: Bool { method == "PUT" && query.isEmpty || method == "POST" && query["uploads"] != nil }
    /// Whether giving up would waste earlier requests.
    var isMidway: Bool { range != nil || query["continuation-token"] != nil || query["partNumber"] != nil }
}

struct S3Reply: Sendable {
    var response: PeerResponse
    let document: XMLElement?
}

final class S3Client: Sendable {
    /// Nil if the call got its `absence`. The error is a refusal.
    typealias Answer = Result<S3Reply?, BucketError>

    /// A cut response with fewer bytes is no progress.
    private static let progressBytesMin: Int = 1 << 10
    /// The user hears of a failure if the next attempt is so far away, or the last one took so long.
    private static let noticeableDelay: Duration = .seconds(5)
    private static let encryptionHeader: String = "x-amz-server-side-encryption"
    /// Files are read again after this time, and credentials renewed so long before their end.
    private static let renewal: Int64 = 300_000_000_000
    /// The shortest time between two searches that are not due, so that a missing permission does not flood STS.
    private static let searchPause: Int64 = 10_000_000_000

    private struct Session {
        let settings: AWSSettings
        let route: Route
        let credentials: AWSCredentials
        let searchTime: Duration
        /// By the server's clock.
        let foundAt: Int64
        var renewAt: Int64

        func isSame(as other: Session?) -> Bool { credentials == other?.credentials && route == other?.route }
    }

    private struct Lessons {
        var region: String?
        var skew: Int64 = 0
        /// How long the last answer has taken, by the method and the root of its call.
        var delays: [[String?]: Duration] = [:]
        var ignoresEncryption: Bool = false
        var witnesses: Witnesses = Witnesses()
    }

    let url: BucketURL
    private let environment: [String: String]
    private let access: BucketAccess
    private let warn: S3Store.Warning
    private let host: any AWSHost
    /// Is locked during a search, so that threads share its result.
    private let session: Mutex<Session?> = Mutex(nil)
    private let lessons: Mutex<Lessons> = Mutex(Lessons())
    let isStopped: Atomic<Bool> = Atomic(false)

    init(_ url: BucketURL, environment: [String: String], access: BucketAccess, host: any AWSHost, warn: @escaping S3Store.Warning) {
        (self.url, self.environment, self.access, self.host, self.warn) = (url, environment, access, host, warn)
    }

    private var now: WallTime { WallTime(unixNanoseconds: host.now.unixNanoseconds &+ lessons.withLock { $0.skew }) }

    /// - Parameter refused: one that the server or the proxy has not accepted.
    private func currentSession(replacing refused: Session?) throws(BucketError) -> Session {
        try session.withLock { (session) throws(BucketError) in
            let time: Int64 = now.unixNanoseconds
            if let session, (session.foundAt..<session.renewAt).contains(time),
                !session.isSame(as: refused) || time - session.foundAt < Self.searchPause
            {
                return session
            }
            // An early renewal may fail. The old credentials serve until the next one.
            let end = session?.credentials.expiry?.unixNanoseconds ?? time
            let fallback = time < end && session?.isSame(as: refused) == false ? session : nil
            do throws(BucketError) {
                let new = try newSession(after: session, isEarly: fallback != nil)
                session = new
                return new
            } catch {
                guard var old = fallback else { throw BucketError(error.cause, request: url.description) }
                old.renewAt = max(old.foundAt, min(end, now.unixNanoseconds + Self.searchPause))
                session = old
                return old
            }
        }
    }

    private func newSession(after last: Session?, isEarly: Bool) throws(BucketError) -> Session {
        let begun = host.instant
        let settings = try AWSSettings(environment, host)
        let route = try Route(settings, access, host)
        let usual = last?.searchTime
        let patience =
            isEarly ? Patience(attemptsMax: 1, usual: usual) : Patience(chosen: settings.attemptsMax, isMidway: false, usual: usual)
        let search = CredentialSearch(
            settings: settings, usesInstanceRole: access.usesInstanceRole, route: route, patience: patience, host: host)
        let found = try search.find()
        let time = now.unixNanoseconds
        let lifetime = found.expiry.map { max(0, $0.unixNanoseconds &- time) }
        let wait = lifetime.map { max($0 / 2, $0 - Self.renewal) } ?? Self.renewal
        return Session(
            settings: settings, route: route, credentials: found, searchTime: host.instant - begun, foundAt: time, renewAt: time &+ wait)
    }

    func send(_ call: S3Call) throws(BucketError) -> S3Reply? {
        let reply = try send([call])[0].get()
        if call.method == "PUT", call.createsObject, !access.encryption.isEmpty, reply?.response.headers[Self.encryptionHeader] == [],
            !lessons.withLock({ exchange(&$0.ignoresEncryption, with: true) })
        {
            warn("the bucket does not confirm --backup-sse, and may store the backup unencrypted", failure(of: call, "no such header"))
        }
        return reply
    }

    /// A call, and what its attempts have brought.
    private struct Transfer {
        var call: S3Call
        /// The beginning of the range, from responses that were cut.
        var received: [UInt8] = []
        var isAnswered: Bool = false
        var answer: Answer = .success(nil) { didSet { isAnswered = true } }
    }

    private struct Setback {
        enum Outlook {
            case mayPass
            /// The response was cut, but brought a good part of the range.
            case advances
            case mended
            /// Only reads get another attempt then, which shows whether the object is to blame.
            case lasts
        }

        /// That of its transfer.
        let position: Int
        let error: BucketError
        /// What the error is if the bucket serves other objects. It lacks the advice about the whole bucket.
        let verdict: BucketError
        var outlook: Outlook = .mayPass
        var retryAfter: Duration?
    }

    /// Sends calls of one kind side by side.
    func send(_ calls: [S3Call]) throws(BucketError) -> [Answer] {
        guard let first = calls.first else { return [] }
        let kind = [first.method, first.root]
        var transfers = calls.map { Transfer(call: $0) }
        var session = try currentSession(replacing: nil)
        let usual = lessons.withLock { $0.delays.removeValue(forKey: kind) }
        var patience = Patience(chosen: session.settings.attemptsMax, isMidway: first.isMidway, usual: usual)
        // Each of the region, the clock and the credentials may need a correction.
        var corrections = 3
        // The failed attempts in a row after which the bucket has served another object.
        var rounds: Int = 0
        while true {
            if isStopped.load(ordering: .acquiring) { throw failure(of: first, "the member stops") }
            let begun = host.instant
            let setbacks = try attempt(&transfers, session, &patience)
            let time = host.instant - begun
            if setbacks.isEmpty {
                lessons.withLock { $0.delays[kind] = time }
                return transfers.map(\.answer)
            }
            let passing: Setback? = setbacks.first { $0.outlook == .mayPass || $0.outlook == .advances }
            let mended: Setback? = setbacks.first { $0.outlook == .mended }
            if passing == nil, mended != nil, corrections > 0 {
                corrections -= 1
                session = try currentSession(replacing: nil)
                continue
            }
            let setback: Setback = passing ?? mended ?? setbacks[0]
            let isLasting: Bool = setback.outlook == .lasts
            let pause: Duration? = isLasting ? .zero : patience.failed(after: time, asked: setbacks.compactMap(\.retryAfter).max())
            let isStuck: Bool = first.range != nil && !setbacks.contains { $0.outlook == .advances }
            rounds = isStuck && servesOthers(than: setbacks.map { calls[$0.position].name }, session) ? rounds + 1 : 0
            let needed: Int = isLasting || pause == nil ? Witnesses.roundsMin : lessons.withLock { $0.witnesses.roundsNeeded(now: begun) }
            if rounds >= needed {
                lessons.withLock { $0.witnesses.noteVerdict(now: host.instant) }
                for setback in setbacks { transfers[setback.position].answer = .failure(setback.verdict) }
                return transfers.map(\.answer)
            }
            if isStuck, rounds == 0, let lasting = setbacks.first(where: { $0.outlook == .lasts }) { throw lasting.error }
            guard let pause else { throw setback.error }
            if max(pause, time) >= Self.noticeableDelay { warn("a request to the bucket is repeated", setback.error) }
            host.pause(upTo: pause)
            session = try currentSession(replacing: nil)
        }
    }

    /// - Parameter name: of an object that exists, and is not empty.
    func addWitness(_ name: String) {
        // Other objects may be stored in another way, such as without the KMS key that is unreachable.
        if BackupFileName(name) != nil { lessons.withLock { $0.witnesses.add(name) } }
    }

    /// Whether the bucket serves another object right now.
    private func servesOthers(than suspects: [String?], _ session: Session) -> Bool {
        let names: [String] = lessons.withLock { $0.witnesses.others(than: suspects) }
        if names.isEmpty || isStopped.load(ordering: .acquiring) { return false }
        var probes: [Transfer] = names.map { Transfer(call: S3Call(method: "GET", name: $0, range: 0..<1)) }
        var patience: Patience = Patience(attemptsMax: 1, usual: nil)
        _ = try? attempt(&probes, session, &patience)
        return probes.contains { (try? $0.answer.get()) != nil }
    }

    /// - Returns: a setback for each transfer that needs another attempt.
    private func attempt(_ transfers: inout [Transfer], _ session: Session, _ patience: inout Patience) throws(BucketError) -> [Setback] {
        let region = lessons.withLock { $0.region } ?? session.settings.region
        guard let address = session.settings.address(of: url.bucket, in: region) else {
            throw failure(of: transfers[0].call, "the bucket has no address")
        }
        let server = address.host + address.path + (session.route.proxy.map { " through \($0.server)" } ?? "")
        let open = transfers.indices.filter { !transfers[$0].isAnswered }
        let requests = open.map { request(transfers[$0].call, to: address, session, region, patience) }
        let results = try host.send(requests, over: session.route)
        let signedAt = now
        var setbacks: [Setback] = []
        for (position, result) in zip(open, results) {
            let call = transfers[position].call
            func setback(_ cause: String, _ outlook: Setback.Outlook, advice: String = "", scope: BucketError.Scope = .passing) -> Setback {
                let error: BucketError = failure(of: call, at: server, advice.isEmpty ? cause : "\(cause); \(advice)", scope: scope)
                let verdict: BucketError = failure(of: call, at: server, cause + "; the bucket serves other objects", scope: .object)
                return Setback(position: position, error: error, verdict: verdict, outlook: outlook)
            }
            switch Self.outcome(of: call, result) {
            case .reply(var reply):
                let received = transfers[position].received
                if !received.isEmpty, let rest = reply?.response.body { reply?.response.body = Bytes(received + rest.array) }
                transfers[position].answer = .success(reply)
                patience.advanced()
            case .part(let bytes):
                transfers[position].received += bytes.array
                transfers[position].call.range = call.range?.dropFirst(bytes.count)
                let advances: Bool = bytes.count >= Self.progressBytesMin
                if advances { patience.advanced() }
                setbacks.append(setback("the response was cut off", advances ? .advances : .mayPass))
            case .broken(let cause): setbacks.append(setback(cause, .mayPass))
            case .complaint(let complaint):
                let text = complaint.text(without: [session.credentials.secret, session.credentials.token ?? ""])
                var found: Setback = setback(text, .lasts, advice: complaint.advice(for: call, in: url), scope: complaint.refusal.scope)
                found.retryAfter = complaint.retryAfter
                let cure = complaint.cure(signedRegion: region, now: signedAt)
                if try apply(cure, to: session, signedAt: signedAt) {
                    found.outlook = cure == .wait ? .mayPass : .mended
                    setbacks.append(found)
                } else if found.error.isRefusal {
                    transfers[position].answer = .failure(found.error)
                } else {
                    guard call.range != nil else { throw found.error }
                    setbacks.append(found)
                }
            }
        }
        return setbacks
    }

    /// - Returns: whether another attempt can get another answer.
    private func apply(_ cure: ServerComplaint.Cure?, to session: Session, signedAt: WallTime) throws(BucketError) -> Bool {
        switch cure {
        case .wait: break
        case .region(let other): lessons.withLock { $0.region = other }
        case .clock(let skew): lessons.withLock { $0.skew = signedAt.unixNanoseconds &+ skew &- host.now.unixNanoseconds }
        case .newCredentials: return try !currentSession(replacing: session).isSame(as: session)
        case nil: return false
        }
        return true
    }

    func failure(of call: S3Call, at server: String? = nil, _ cause: String, scope: BucketError.Scope = .passing) -> BucketError {
        let object = call.name.map { "/" + $0 } ?? ""
        return BucketError(cause, request: "\(call.method) \(url)\(object)" + (server.map { " at " + $0 } ?? ""), scope: scope)
    }

    private func request(_ call: S3Call, to address: WebAddress, _ session: Session, _ region: String, _ patience: Patience) -> HTTPRequest
    {
        let key: String =
            call.name.map { "/" + Signature.encoded(url.prefix + $0, keepsSlashes: true) } ?? (address.path.isEmpty ? "/" : "")
        var request: HTTPRequest = HTTPRequest(call.method, address, path: address.path + key)
        (request.query, request.body) = (Signature.query(call.query), call.body)
        request.silence = patience.silence(sending: call.body.count) + call.extraSilence
        for (suffix, value) in [("", access.encryption), ("-aws-kms-key-id", access.kmsKey)] where call.createsObject && !value.isEmpty {
            request.headers.add(name: Self.encryptionHeader + suffix, value: value)
        }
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
        /// The beginning of a range.
        case part(Bytes)
        case complaint(ServerComplaint)
        /// The connection has failed, or the response is not what was asked for.
        case broken(String)
    }

    private static func outcome(of call: S3Call, _ result: Result<PeerResponse, PeerRequestError>) -> Outcome {
        let response: PeerResponse
        switch result {
        case .success(let received): response = received
        case .failure(let error) where error.proxyStatus == 407: response = PeerResponse(status: 407)
        case .failure(let error): return .broken(error.advice)
        }
        guard (200..<300).contains(response.status) else {
            let complaint: ServerComplaint = ServerComplaint(response)
            return complaint.status == 404 && complaint.code == call.absence ? .reply(nil) : .complaint(complaint)
        }
        if let range = call.range {
            let start: String = "bytes \(range.lowerBound)-"
            let isAtStart: Bool = response.headers.first(name: "Content-Range")?.hasPrefix(start) ?? (range.lowerBound == 0)
            if isAtStart, response.isRange, response.body.count < range.count { return .part(response.body) }
            guard isAtStart, response.body.count == range.count else { return .broken("the response has other bytes than were asked for") }
            return .reply(S3Reply(response: response, document: nil))
        }
        let document: XMLElement? = XMLElement(parsing: response.body)
        if document?.name == "Error" { return .complaint(ServerComplaint(response)) }
        // The page of a proxy or of a console must count neither as an empty listing nor as an upload.
        guard call.root.map({ document?.name.hasPrefix($0) == true }) ?? (call.method != "PUT" || response.headers.contains(name: "ETag"))
        else {
            return .broken("the response is not one of S3, or beyond the limits for XML; check AWS_ENDPOINT_URL")
        }
        return .reply(S3Reply(response: response, document: document))
    }
}
