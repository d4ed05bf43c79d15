// A host without a network, whose clock moves only in requests and pauses.

import EtcdBackup
import EtcdBase
import EtcdGoCompatibility
import EtcdHTTPClient
import NIOHTTP1
import Synchronization
import Testing

@testable import EtcdS3

final class FakeHost: AWSHost {
    let files: [String: [UInt8]]
    let delay: Duration
    let respond: @Sendable (HTTPRequest) -> PeerResponse
    let sent = Mutex<[HTTPRequest]>([])
    let routes = Mutex<[Route]>([])
    let clock = Mutex<Int64>(1_800_000_000_000_000_000)

    init(
        files: [String: [UInt8]] = [:], delay: Duration = .zero,
        respond: @escaping @Sendable (HTTPRequest) -> PeerResponse = { _ in listing() }
    ) {
        (self.files, self.delay, self.respond) = (files, delay, respond)
    }

    var now: WallTime { WallTime(unixNanoseconds: clock.withLock { $0 }) }
    var instant: Instant { Instant(nanoseconds: UInt64(now.unixNanoseconds)) }
    var urls: [String] { sent.withLock { $0.map { "\($0.server)\($0.path)" } } }
    func pause(upTo duration: Duration) { clock.withLock { $0 += duration.wholeNanoseconds } }
    func file(_ path: String, mayBeClosed: Bool) -> Bytes? { files[path].map(Bytes.init) }

    func send(_ requests: [HTTPRequest], over route: Route) -> [Result<PeerResponse, PeerRequestError>] {
        sent.withLock { $0 += requests }
        routes.withLock { $0.append(route) }
        pause(upTo: min(delay, requests[0].silence))
        return requests.map { delay > $0.silence ? .failure(.timeout) : .success(respond($0)) }
    }

    func store(_ variables: [String: String], url: String = "s3://b/p", access: BucketAccess = .init()) throws -> S3Store {
        S3Store(S3Client(try #require(try BucketURL(url)), environment: variables, access: access, host: self) { _, _ in })
    }
}

func listing(_ content: String = "") -> PeerResponse {
    PeerResponse(status: 200, body: Bytes("<?xml version=\"1.0\"?><ListBucketResult xmlns=\"x\">\(content)</ListBucketResult>"))
}

func failure(of store: S3Store) -> String? {
    do throws(BucketError) { _ = try store.list(prefix: "", after: "", pagesMax: .max) } catch { return error.description }
    return nil
}

let keys = ["AWS_ACCESS_KEY_ID": "id", "AWS_SECRET_ACCESS_KEY": "secret"]
/// Valid for an hour after the start of the host's clock.
let issued = PeerResponse(
    status: 200, body: #"{"AccessKeyId":"id","SecretAccessKey":"s","Token":"t","Expiration":"2027-01-15T09:00:00Z"}"#)
