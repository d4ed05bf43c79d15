// Slow, broken and endless answers, by the clock of a host without a network.

import EtcdAdmission
import EtcdBase
import EtcdHTTPClient
import NIOHTTP1
import Synchronization
import Testing

@testable import EtcdBackup
@testable import EtcdS3

private func refusal(_ status: Int, _ code: String) -> PeerResponse {
    PeerResponse(status: status, body: Bytes("<Error><Code>\(code)</Code></Error>"))
}

private func page(_ content: String, next: Int) -> PeerResponse {
    listing("\(content)<IsTruncated>true</IsTruncated><NextContinuationToken>\(next)</NextContinuationToken>")
}

private let entry = "<Contents><Key>p/a</Key><Size>3</Size></Contents>"

@Suite("Patience with a bucket")
struct PatienceTests {
    @Test("a slow server gets more time, and the next request has it at once", arguments: [(6, 1), (25, 2), (59, 3)])
    func slow(seconds: Int, attempts: Int) throws {
        let host = FakeHost(delay: .seconds(seconds))
        let store = try host.store(keys)
        #expect(failure(of: store) == nil && host.urls.count == attempts)
        #expect(failure(of: store) == nil && host.urls.count == attempts + 1)
    }

    @Test("a silent server is given up")
    func silent() throws {
        let host = FakeHost(delay: .seconds(3600))
        #expect(failure(of: try host.store(keys))?.contains("stays silent") == true)
        #expect(host.sent.withLock { $0.map(\.silence) } == [.seconds(10), .seconds(30), .seconds(60)])
    }

    @Test("a slow or throttled issuer is asked again, and never through the proxy")
    func issuer() throws {
        let failures = Mutex([refusal(400, "Throttling"), refusal(503, "")])
        let host = FakeHost(delay: .seconds(12)) { $0.path == "/v2/x" ? failures.withLock { $0.popLast() } ?? issued : listing() }
        var access = BucketAccess()
        access.proxy = "http://proxy:3128"
        #expect(failure(of: try host.store(["AWS_CONTAINER_CREDENTIALS_RELATIVE_URI": "/v2/x"], access: access)) == nil)
        #expect(host.routes.withLock { $0.map { $0.proxy != nil } } == [false, false, false, false, true, true])
    }

    @Test("a download goes on where it was cut, also after half a minute of errors")
    func cuts() throws {
        let content = Bytes((0..<100_000).map { UInt8($0 % 251) })
        let errors = Mutex(0)
        let host = FakeHost { request in
            let start = Int(request.headers["Range"][0].dropFirst(6).prefix { $0 != "-" }) ?? 0
            if start == 50_000, errors.withLock({ exchange(&$0, with: $0 + 1) }) < 8 { return PeerResponse(status: 503) }
            return PeerResponse(status: 206, headers: ["Content-Range": "bytes \(start)-99999/100000"], body: content[start..<start + 5000])
        }
        #expect(try host.store(keys).read([ObjectRange(name: "a", bytes: 0..<100_000)]) == [.success(content)] && host.urls.count == 28)
    }

    @Test(
        "each refusal has its scope and its likely cause, and only a passing one is repeated",
        arguments: [
            (403, "InvalidObjectState", .object, "`aws s3api restore-object --bucket=b --key='p/a b' --restore-request Days=7`"),
            (400, "KMS.DisabledException", .object, "enable"), (403, "RetentionPolicyNotMet", .object, "lock"),
            (403, "AccessDenied", .permission, "kms:Decrypt"), (403, "QuotaExceeded", .setup, "full"), (413, "", .setup, "too large"),
            (308, "", .setup, "redirect"), (404, "", .setup, "bucket's name"), (403, "SignatureDoesNotMatch", .setup, "secret key"),
            (407, "", .setup, "auth-file"), (400, "KMS.ThrottlingException", .passing, "400"), (522, "", .passing, "522"),
        ] as [(Int, String, BucketError.Scope, String)])
    func table(status: Int, code: String, scope: BucketError.Scope, words: String) throws {
        let host = FakeHost { _ in refusal(status, code) }
        let error = try #require(throws: BucketError.self) { try host.store(keys).read([ObjectRange(name: "a b", bytes: 0..<1)])[0].get() }
        #expect(error.scope == scope && error.cause.contains(words) && (host.urls.count > 1) == (scope == .passing), "\(error)")
    }

    @Test("an empty page is no absence")
    func emptyPage() throws {
        let host = FakeHost { $0.query.contains("continuation") ? listing(entry) : page("", next: 1) }
        #expect(try host.store(keys).has("a", sizeBytes: 3))
    }

    @Test("a listing that brings only new tokens ends")
    func endless() throws {
        let count = Mutex(0)
        let host = FakeHost { _ in
            let number = count.withLock { exchange(&$0, with: $0 + 1) }
            return number > 2 * Limits.emptyListedPages ? listing() : page(number % 100 == 0 ? entry : "", next: number)
        }
        #expect(failure(of: try host.store(keys))?.contains("without a new object") == true)
    }

    @Test("a sign that begins no entity stays")
    func entities() {
        #expect(XMLElement(parsing: "<a>&&amp;&x;&#xd800;&#65;&lt</a>")?.text == "&&&x;&#xd800;A&lt")
    }
}
