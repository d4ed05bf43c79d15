// The client of S3 on a host without a network. Tests/Interop/buckets has the real servers.

import EtcdBackup
import EtcdBase
import EtcdGoCompatibility
import EtcdHTTPClient
import NIOHTTP1
import Synchronization
import Testing

@testable import EtcdS3

@Suite("Client of S3")
struct ClientTests {
    @Test(
        "a request goes to AWS's address for the bucket, or to the server that is named",
        arguments: [
            ("s3://b/p", [:], "https://b.s3.us-east-1.amazonaws.com:443/"),
            ("s3://tenant:b", ["AWS_ENDPOINT_URL": "http://x"], "http://x:80/tenant%3Ab"),
            ("s3://b.c", ["AWS_DEFAULT_REGION": "eu-west-1"], "https://s3.eu-west-1.amazonaws.com:443/b.c"),
            ("s3://b", ["AWS_REGION": "cn-north-1", "AWS_DEFAULT_REGION": "x"], "https://b.s3.cn-north-1.amazonaws.com.cn:443/"),
            ("s3://b", ["AWS_ENDPOINT_URL": "http://[::1]:9000/", "AWS_ENDPOINT_URL_S3": ""], "http://[::1]:9000/b"),
            ("s3://b", ["AWS_ENDPOINT_URL": "http://x", "AWS_ENDPOINT_URL_S3": "https://y/s3"], "https://y:443/s3/b"),
            ("s3://b", ["AWS_ENDPOINT_URL": "https://y", "AWS_CONFIG_FILE": "virtual"], "https://b.y:443/"),
        ] as [(String, [String: String], String)])
    func addresses(url: String, variables: [String: String], expected: String) throws {
        let host = FakeHost(files: ["virtual": Array("[default]\ns3 =\n  addressing_style = virtual\n".utf8)])
        #expect(failure(of: try host.store(keys.merging(variables) { $1 }, url: url)) == nil && host.urls == [expected])
        #expect(host.sent.withLock { $0[0].headers["Host"] }.allSatisfy { !$0.hasSuffix(":443") })
    }

    @Test("only TLS and a signed MD5 together spare the second hash of a body", arguments: ["http", "https"])
    func bodyHash(scheme: String) throws {
        let host = FakeHost { $0.method == "PUT" ? PeerResponse(status: 200, headers: ["ETag": "x"], body: Bytes()) : listing() }
        let store = try host.store(keys.merging(["AWS_ENDPOINT_URL": "\(scheme)://x"]) { $1 })
        try store.write("name", sizeBytes: 3) { _ in Bytes("abc") }
        #expect(failure(of: store) == nil)
        let sent = host.sent.withLock { $0 }
        let hashes = sent.map { $0.headers["x-amz-content-sha256"][0].prefix(8) }
        #expect(hashes == [scheme == "https" ? "UNSIGNED" : "ba7816bf", "e3b0c442"])
        #expect(sent[0].headers["Authorization"][0].contains("SignedHeaders=content-md5;"))
    }

    @Test(
        "a mistake in the settings is named, and sends no request",
        arguments: [
            ([:], "no credentials"), (["AWS_ACCESS_KEY_ID": "id"], "lack the ID of the key, or its secret"),
            (["AWS_ENDPOINT_URL": "minio:9000"], "AWS_ENDPOINT_URL must look like"),
            (["AWS_ENDPOINT_URL": "https://id:hidden@minio"], "without a password"),
            (["AWS_REGION": "x.example/"], "not the name of a region"),
            (["AWS_PROFILE": "other"], "no profile other"), (["AWS_CONFIG_FILE": "role"], "has role_arn in line 2 of role"),
            (["AWS_CONFIG_FILE": "services"], "line 2 of services"), (["AWS_SHARED_CREDENTIALS_FILE": "bare"], "line 2 of bare"),
            (["AWS_SHARED_CREDENTIALS_FILE": "missing"], "in missing"), (["AWS_WEB_IDENTITY_TOKEN_FILE": "bare"], "needs AWS_ROLE_ARN"),
            (["AWS_CONTAINER_CREDENTIALS_FULL_URI": "http://127.example/"], "needs https"),
            (["AWS_ACCESS_KEY_ID": "id\r\nX: hidden", "AWS_SECRET_ACCESS_KEY": "s"], "no header can carry"),
        ] as [([String: String], String)])
    func mistakes(variables: [String: String], words: String) throws {
        let files = ["role": "[default]\nrole_arn = x", "services": "[default]\nservices = x", "bare": "[default]\nhidden"]
        let host = FakeHost(files: files.mapValues { Array($0.utf8) })
        let text = try #require(failure(of: try host.store(variables)))
        #expect(text.contains(words) && !text.contains("hidden") && host.urls.isEmpty, "\(text)")
    }

    @Test("a file of credentials reads the same as people save it")
    func savedFiles() throws {
        let clean = "[other]\naws_access_key_id = no\n[default]\naws_access_key_id = id\naws_secret_access_key = a=b#c\n"
        let texts = [
            "\u{feff}" + clean, clean.replacing("\n", with: "\r\n"), clean.replacing(" = ", with: "="),
            clean.replacing("\n", with: " \n\n\t"),
            "# keys\n[ default ] ; note\nAWS_ACCESS_KEY_ID = \"id\"\naws_secret_access_key = a=b#c # note",
        ]
        for bytes in texts.map({ Array($0.utf8) }) + [[0xff, 0xfe] + clean.utf8.flatMap { [$0, 0] }] {
            let found = try AWSFile(Bytes(bytes), path: "f").section(nil, "default")?.mapValues(\.text)
            #expect(found == ["aws_access_key_id": "id", "aws_secret_access_key": "a=b#c"])
        }
    }

    @Test("credentials are renewed before their end, serve on while that fails, and never after it")
    func renewal() throws {
        let isIssuing = Mutex(true)
        let host = FakeHost { $0.path != "/v2/x" ? listing() : isIssuing.withLock { $0 } ? issued : PeerResponse(status: 500) }
        let store = try host.store(
            ["AWS_CONTAINER_CREDENTIALS_RELATIVE_URI": "/v2/x"], access: BucketAccess(usesInstanceRole: true, []) { $0 })
        func searches(after minutes: Int) -> (count: Int, hasFailed: Bool) {
            host.pause(upTo: .seconds(60 * minutes))
            let hasFailed = failure(of: store) != nil
            return (host.urls.count { $0 == "http://169.254.170.2:80/v2/x" }, hasFailed)
        }
        #expect(searches(after: 0) == (1, false) && searches(after: 54) == (1, false))
        isIssuing.withLock { $0 = false }
        #expect(searches(after: 2) == (2, false) && searches(after: 0) == (2, false) && searches(after: 5) == (8, true))
    }

    @Test("a missing permission does not flood the issuer, and no error repeats a secret")
    func refusal() throws {
        let host = FakeHost {
            $0.path == "/v2/x"
                ? PeerResponse(status: 200, body: #"{"AccessKeyId":"id","SecretAccessKey":"hidden-1","Token":"hidden-2"}"#)
                : PeerResponse(status: 403, body: "<Error><Code>AccessDenied</Code><Message>hidden-1\nhidden-2</Message></Error>")
        }
        let store = try host.store(["AWS_CONTAINER_CREDENTIALS_RELATIVE_URI": "/v2/x"])
        let text = "GET s3://b/p at b.s3.us-east-1.amazonaws.com: status 403: AccessDenied: … …; this needs s3:ListBucket"
        for _ in 1...5 { #expect(failure(of: store) == text) }
        #expect(host.urls.count == 6)
    }

    @Test("no cut or endless listing is taken for a whole one")
    func listings() throws {
        let whole = listing("<Contents><Key>p/a&amp;&#xe4;</Key><Size>3</Size><Owner/></Contents><IsTruncated>false</IsTruncated>")
        let found = try FakeHost { _ in whole }.store(keys).list(prefix: "", after: "", pagesMax: .max)
        #expect(found.objects == [StoredObject(name: "a&ä", sizeBytes: 3)] && found.isComplete)
        let endless = listing("<IsTruncated>true</IsTruncated><NextContinuationToken>t</NextContinuationToken>")
        let cuts = (0..<whole.body.count).map { PeerResponse(status: 200, body: whole.body.prefix($0)) }
        for response in cuts + [endless, listing("<IsTruncated>true</IsTruncated>")] {
            #expect(failure(of: try FakeHost { _ in response }.store(keys)) != nil)
        }
    }

    @Test("a server that takes all the time of each request is given up after a minute")
    func slowServer() throws {
        let host = FakeHost(delay: .seconds(30)) { _ in PeerResponse(status: 504) }
        #expect(failure(of: try host.store(keys)) != nil && host.urls.count == 3)
    }

    @Test("a client waits as long as the server asks, and gives up in the end")
    func throttling() throws {
        let host = FakeHost { _ in PeerResponse(status: 503, headers: ["Retry-After": "4"]) }
        let start = host.now.unixNanoseconds
        #expect(failure(of: try host.store(keys)) == "GET s3://b/p at b.s3.us-east-1.amazonaws.com: status 503" && host.urls.count == 6)
        // A real host sleeps for at least half of each pause.
        #expect((host.now.unixNanoseconds - start) / 2 >= 5 * 4_000_000_000)
    }
}
