// Tests that calls are repeated after a failure if that is safe, and only then.

import EtcdClient
import EtcdMessages
import Foundation
import SwiftProtobuf
import Testing

@Suite("Retries", .timeLimit(.minutes(2)))
struct RetryTests {
    @Test("a write is not repeated if its connection broke after it was sent")
    func ambiguousWrite() async throws {
        let sent = SharedCounter()
        let first = Slot<ScriptedMember>()
        let broken = try await ScriptedMember.start([
            .unary(.put) { _, _ in
                sent.increment()
                first.value?.stop()
                try await Task.sleep(for: .seconds(60))
                return .init()
            }
        ])
        first.value = broken
        let other = try await ScriptedMember.start([
            .unary(.put) { _, _ in
                sent.increment()
                return .init()
            }
        ])
        let client = try makeClient([broken.endpoint, other.endpoint])
        defer { client.close() }
        let failure = await #expect(throws: ClientError.self) { try await client.put("key", "value") }
        #expect(failure?.code == .unavailable)
        #expect(failure?.stage == .interrupted)
        #expect(sent.value == 1)
        // The client can still be used.
        try await client.put("key", "value")
        #expect(sent.value == 2)
    }

    @Test("a call waits until its deadline for a member that accepts connections, however many refuse them")
    func manyRefusingMembers() async throws {
        let client = try makeClient((1...50).map { "127.0.0.\($0):1" }) { $0.requestTimeout = .seconds(1) }
        defer { client.close() }
        let begun = ContinuousClock.now
        let failure = await #expect(throws: ClientError.self) { try await client.put("key", "value") }
        #expect(failure?.code == .deadlineExceeded && ContinuousClock.now - begun >= .seconds(1))
    }

    @Test("after the response Unavailable, a read is repeated and a write is not")
    func respondedUnavailable() async throws {
        let writes = SharedCounter(), reads = SharedCounter()
        let scripts: [Script] = [
            .unary(.put) { _, _ in
                writes.increment()
                throw EtcdError(code: .unavailable, message: "etcdserver: leader changed")
            },
            .unary(.range) { _, _ in
                if reads.increment() < 3 { throw EtcdError(code: .unavailable, message: "etcdserver: no leader") }
                return .with { $0.header = header(7) }
            },
        ]
        let one = try await ScriptedMember.start(scripts), two = try await ScriptedMember.start(scripts)
        let client = try makeClient([one.endpoint, two.endpoint])
        defer { client.close() }
        let failure = await #expect(throws: ClientError.self) { try await client.put("key", "value") }
        #expect(failure?.message == "etcdserver: leader changed")
        #expect(writes.value == 1)
        let result: GetResult = try await client.get(.key("key"))
        #expect(result.header.revision == 7)
        #expect(reads.value == 3)
    }

    @Test("a lease is requested again after the response Unavailable, unless the caller has chosen its identifier")
    func leaseGrant() async throws {
        let attempts = SharedCounter()
        let member = try await ScriptedMember.start([
            .unary(.leaseGrant) { request, _ in
                if attempts.increment() % 2 == 1 { throw EtcdError.noLeader }
                return .with { $0.ttl = request.ttl }
            }
        ])
        let client = try makeClient([member.endpoint])
        defer { client.close() }
        #expect(try await client.grantLease(timeToLive: 60).timeToLive == 60)
        await #expect(throws: ClientError.self) { try await client.grantLease(timeToLive: 60, id: 5) }
        #expect(attempts.value == 3)
    }

    @Test("a read is repeated at another member if its connection broke")
    func brokenRead() async throws {
        let first = Slot<ScriptedMember>()
        let broken = try await ScriptedMember.start([
            .unary(.range) { _, _ in
                first.value?.stop()
                try await Task.sleep(for: .seconds(60))
                return .init()
            }
        ])
        first.value = broken
        let other = try await ScriptedMember.start([.unary(.range) { _, _ in .with { $0.header = header(3) } }])
        let client = try makeClient([broken.endpoint, other.endpoint])
        defer { client.close() }
        let result: GetResult = try await client.get(.key("key"))
        #expect(result.header.revision == 3)
    }

    @Test(
        "a write that was not sent goes to the next member",
        arguments: [ClientConfiguration.Balancing.roundRobin, .sticky]
    )
    func unsentWrite(balancing: ClientConfiguration.Balancing) async throws {
        let sent = SharedCounter()
        let stopped = try SilentListener(refusesConnections: true), silent = try SilentListener()
        let member = try await ScriptedMember.start([
            .unary(.put) { _, _ in
                sent.increment()
                return .init()
            }
        ])
        let client = try makeClient([stopped.endpoint, silent.endpoint, member.endpoint]) {
            $0.balancing = balancing
            $0.dialTimeout = .milliseconds(300)
        }
        defer { client.close() }
        for _ in 0..<5 { try await client.put("key", "value") }
        #expect(sent.value == 5)
    }

    @Test("a call ends by its deadline even if no member responds")
    func deadline() async throws {
        let silent = try SilentListener()
        let client = try makeClient([silent.endpoint]) { $0.requestTimeout = .milliseconds(300) }
        defer { client.close() }
        let failure = await #expect(throws: ClientError.self) { try await client.put("key", "value") }
        #expect(failure?.code == .deadlineExceeded)
    }

    @Test("a refused token is renewed once for all calls, and the refused calls are repeated")
    func tokenRenewal() async throws {
        let exchanges = SharedCounter(), written = SharedCounter()
        let member = try await ScriptedMember.start([
            .unary(.authenticate) { request, _ in
                #expect(request.name == "user" && request.password == "secret")
                return .with { $0.token = "token-\(exchanges.increment())" }
            },
            .unary(.put) { _, metadata in
                guard metadata["token"] == "token-2" else {
                    throw EtcdError(code: .unauthenticated, message: "etcdserver: invalid auth token")
                }
                written.increment()
                return .init()
            },
        ])
        let client = try makeClient([member.endpoint]) { $0.credentials = .password(user: "user", password: "secret") }
        defer { client.close() }
        try await client.authenticate()
        try await withThrowingTaskGroup(of: Void.self) { group in
            for number in 0..<20 { group.addTask { try await client.put("key\(number)", "value") } }
            try await group.waitForAll()
        }
        #expect(written.value == 20)
        #expect(exchanges.value == 2)
    }

    @Test(
        "a stream that fails after a response begins again at another member, if its responses can be discarded", arguments: [true, false])
    func restartedStream(discards: Bool) async throws {
        let calls = SharedCounter(), counts = Slot<[Int64]>()
        let script = Script.stream(.rangeStream) { _, send in
            let call = calls.increment()
            try await send(.with { $0.rangeResponse.count = Int64(call) })
            if call == 1 { throw EtcdError(code: .unavailable, message: "a row is damaged") }
        }
        let (first, second) = (try await ScriptedMember.start([script]), try await ScriptedMember.start([script]))
        let client = try makeClient([first.endpoint, second.endpoint])
        defer { client.close() }
        let discard: @Sendable () -> Void = { counts.value = [] }
        let finished: Void? = try? await client.stream(
            .rangeStream, discard: discards ? discard : nil, send: { try await $0.write(.init()) },
            receive: { counts.value = (counts.value ?? []) + [$0.rangeResponse.count] })
        #expect((finished != nil) == discards && counts.value == [discards ? 2 : 1])
    }

    @Test("snapshots and single renewals of leases get a new token if the old one has expired")
    func tokenOfStreams() async throws {
        let exchanges = SharedCounter(), snapshots = SharedCounter(), renewals = SharedCounter(), received = SharedCounter()
        let refusal = EtcdError(code: .unauthenticated, message: "etcdserver: invalid auth token")
        let member = try await ScriptedMember.start([
            .unary(.authenticate) { _, _ in .with { $0.token = "token-\(exchanges.increment())" } },
            .stream(.snapshot) { _, send in
                if snapshots.increment() == 1 { throw refusal }
                try await send(.with { $0.blob = Data([7]) })
            },
            .stream(.leaseKeepAlive) { _, send in
                if renewals.increment() == 1 { throw refusal }
                try await send(.with { $0.ttl = 60 })
            },
        ])
        let client = try makeClient([member.endpoint]) { $0.credentials = .password(user: "user", password: "secret") }
        defer { client.close() }
        try await client.snapshot(of: member.endpoint) { _, _ in received.increment() }
        #expect(received.value == 1 && exchanges.value == 2)
        #expect(try await client.keepAliveOnce(lease: 7).ttl == 60)
        #expect(exchanges.value == 3)
    }

    @Test("without a token, a call is repeated up to 10 times if the auth revision has changed", arguments: [3, 100])
    func oldRevision(refusals: Int) async throws {
        let requested = SharedCounter()
        let member = try await ScriptedMember.start([
            .unary(.put) { _, _ in
                guard requested.increment() > refusals else {
                    throw EtcdError(code: .invalidArgument, message: "etcdserver: revision of auth store is old")
                }
                return .init()
            }
        ])
        let client = try makeClient([member.endpoint])
        defer { client.close() }
        if refusals < 10 { return _ = try await client.put("key", "value") }
        let failure = await #expect(throws: ClientError.self) { try await client.put("key", "value") }
        #expect(failure?.message == "etcdserver: revision of auth store is old" && requested.value == 11)
    }

    @Test("a refused token is replaced by one from the token source")
    func tokenSource() async throws {
        let requested = SharedCounter()
        let member = try await ScriptedMember.start([
            .unary(.put) { _, metadata in
                guard metadata["token"] == "new" else {
                    throw EtcdError(code: .unauthenticated, message: "etcdserver: invalid auth token")
                }
                return .init()
            }
        ])
        let client = try makeClient([member.endpoint]) {
            $0.credentials = .token("old")
            $0.tokenSource = {
                requested.increment()
                return "new"
            }
        }
        defer { client.close() }
        try await client.put("key", "value")
        try await client.put("key", "value")
        #expect(requested.value == 1)
    }

    @Test("a call survives a member that does not exchange the password for a token in time")
    func slowTokenExchange() async throws {
        let exchanges = SharedCounter()
        let member = try await ScriptedMember.start([
            .unary(.authenticate) { _, _ in
                if exchanges.increment() == 1 { try await Task.sleep(for: .seconds(60)) }
                return .with { $0.token = "token" }
            },
            .unary(.put) { _, _ in .init() },
        ])
        let client = try makeClient([member.endpoint]) {
            $0.credentials = .password(user: "user", password: "secret")
            $0.dialTimeout = .milliseconds(200)
        }
        defer { client.close() }
        try await client.put("key", "value")
        #expect(exchanges.value > 1)
    }

    @Test("a call that waits for a token ends by its deadline")
    func deadlineWithoutToken() async throws {
        let hasEnded = Latch()
        let member = try await ScriptedMember.start([.unary(.put) { _, _ in .init() }])
        let client = try makeClient([member.endpoint]) {
            $0.requestTimeout = .milliseconds(50)
            $0.tokenSource = {
                await hasEnded.wait()
                return "token"
            }
        }
        defer { client.close() }
        let failure = await #expect(throws: ClientError.self) { try await client.put("key", "value") }
        #expect(failure?.code == .deadlineExceeded)
        hasEnded.open()
    }

    @Test("a call under way gets its response even if its member is removed from the endpoints")
    func endpointsChangeUnderWay() async throws {
        let arrived = Latch(), proceed = Latch()
        let old = try await ScriptedMember.start([
            .unary(.put) { _, _ in
                arrived.open()
                await proceed.wait()
                return .with { $0.header = header(11) }
            }
        ])
        let new = try await ScriptedMember.start([.unary(.put) { _, _ in .with { $0.header = header(22) } }])
        let client = try makeClient([old.endpoint])
        defer { client.close() }
        async let first = client.put("key", "value")
        await arrived.wait()
        client.endpoints = [new.endpoint]
        #expect(try await client.put("key", "value").header.revision == 22)
        proceed.open()
        #expect(try await first.header.revision == 11)
    }

    @Test("the client refuses requests above the size limit")
    func requestSize() async throws {
        let client = try makeClient(["127.0.0.1:1"]) { $0.requestBytesMax = 100 }
        defer { client.close() }
        let failure = await #expect(throws: ClientError.self) {
            try await client.put("key", String(repeating: "x", count: 200))
        }
        #expect(failure?.code == .resourceExhausted)
    }

    @Test("without settings for TLS, an https endpoint is valid, and gets nothing in plain text")
    func missingSecurity() async throws {
        let sent = SharedCounter()
        let member = try await ScriptedMember.start([
            .unary(.put) { _, _ in
                sent.increment()
                return .init()
            }
        ])
        let client = try makeClient(["https://\(member.endpoint)"]) { $0.requestTimeout = .seconds(1) }
        defer { client.close() }
        let failure = await #expect(throws: ClientError.self) { try await client.put("key", "value") }
        #expect(failure?.code == .deadlineExceeded)
        #expect(sent.value == 0)
    }

    @Test("every call ends and no write happens twice while connections break and tasks are cancelled")
    func churn() async throws {
        let written = Slot<[String]>()
        written.value = []
        let member = try await ScriptedMember.start([
            .unary(.put) { request, _ in
                if request.key.count % 3 == 0 { try await Task.sleep(for: .milliseconds(2)) }
                written.change { $0?.append(String(decoding: request.key, as: UTF8.self)) }
                return .with { $0.header = header(1) }
            }
        ])
        let client = try makeClient([member.endpoint]) { $0.requestTimeout = .seconds(10) }
        defer { client.close() }
        let acknowledged = SharedCounter(), ended = SharedCounter()
        await withTaskGroup(of: Void.self) { group in
            for task in 0..<40 {
                group.addTask {
                    for number in 0..<25 {
                        let call = Task {
                            try await client.put("\(task)/\(number)", String(repeating: "v", count: task * 400))
                        }
                        if (task + number) % 7 == 0 { call.cancel() }
                        if case .success = await call.result { acknowledged.increment() }
                        ended.increment()
                    }
                }
            }
            group.addTask {
                // A slow machine may need longer than this pause for a new connection. The interruptions must therefore end.
                for _ in 0..<1000 where ended.value < 800 {
                    try? await Task.sleep(for: .milliseconds(3))
                    member.closeConnections()
                }
            }
        }
        let keys = written.value ?? []
        #expect(ended.value == 1000 && acknowledged.value > 0)
        #expect(Set(keys).count == keys.count && keys.count >= acknowledged.value)
    }
}
