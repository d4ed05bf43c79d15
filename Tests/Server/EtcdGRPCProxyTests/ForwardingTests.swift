// Calls through a whole proxy, with a client in front of it and a fake member behind it.

import EtcdBase
import EtcdClient
import EtcdHTTP2
import EtcdListener
import EtcdMessages
import EtcdServerLog
import Foundation
import NIOCore
import NIOPosix
import SwiftProtobuf
import Testing

@testable import EtcdGRPCProxy

/// Runs a task apart from the other tests, which can keep the shared threads for longer than a renewal's timeout.
private final class LoopExecutor: TaskExecutor {
    static let shared = LoopExecutor()
    private let loop = MultiThreadedEventLoopGroup.singleton.next()

    func enqueue(_ job: UnownedJob) { loop.execute { job.runSynchronously(on: self.asUnownedTaskExecutor()) } }
}

@Suite("gRPC proxy: forwarded calls", .timeLimit(.minutes(3)))
struct ForwardingTests {
    let put = RPCMethod<Etcdserverpb_PutRequest, Etcdserverpb_PutResponse>.put

    /// Runs `body` with a client of a proxy in front of the member.
    func withProxy(of member: FakeMember, _ body: (Client) async throws -> Void) async throws {
        let loop = MultiThreadedEventLoopGroup.singleton.next()
        let toMember = try Client(ClientConfiguration(endpoints: [member.endpoint]), eventLoop: loop)
        let settings = GRPCProxyServer.Settings(http2: HTTP2ServerSettings(messageBytesMax: 4 << 20))
        let server = GRPCProxyServer(toMember, settings, .standard(), on: loop)
        let listener = try await server.listen(try #require(ProxyAddress("127.0.0.1:0")))
        let client = try Client(ClientConfiguration(endpoints: ["127.0.0.1:\(listener.address.port ?? 0)"]))
        let result: Result<Void, any Error>
        do { result = .success(try await body(client)) } catch { result = .failure(error) }
        client.close()
        toMember.close()
        listener.close()
        try result.get()
    }

    @Test("a member gets the client's bytes, token and deadline, and the client its response")
    func forwarded() async throws {
        let response = PutResponse(header: ResponseHeader(revision: 7)).encoded().array
        let member = try await FakeMember { _ in .message(response) }
        let request = PutRequest(key: "k", value: "v").encoded().array
        try await withProxy(of: member) { client in
            client.use(token: "t")
            for timeout in [Duration.seconds(50), nil] {
                let received = try await client.call(put, encoded: request, timeout: timeout)
                #expect(received == response)
            }
        }
        let requests = member.log.requests
        #expect(requests.map(\.path) == ["/etcdserverpb.KV/Put", "/etcdserverpb.KV/Put"])
        #expect(requests.allSatisfy { $0.message == request && $0.metadata["token"] == "t" })
        #expect(requests.map(\.hasDeadline) == [true, false])
    }

    @Test("the client gets the member's own error")
    func errors() async throws {
        let member = try await FakeMember { _ in .error(.leaseNotFound) }
        try await withProxy(of: member) { client in
            let failure = await #expect(throws: ClientError.self) {
                try await client.call(put, encoded: PutRequest(key: "k").encoded().array, timeout: nil)
            }
            #expect(failure?.code == .notFound && failure?.message == EtcdError.leaseNotFound.message)
        }
    }

    @Test("a call that its client cancels is cancelled at the member")
    func cancellation() async throws {
        let member = try await FakeMember { _ in .none }
        try await withProxy(of: member) { client in
            let request = PutRequest(key: "k").encoded().array
            let call = client.forward(put, encoded: request, metadata: [], timeout: nil) { _ in }
            await member.log.hasRequest.wait()
            call.cancel()
            await member.log.hasCancellation.wait()
        }
    }

    @Test("renewals of one lease cost the member one, and each has a response")
    func renewals() async throws {
        let response = LeaseKeepAliveResponse(id: 5, ttl: 600).encoded().array
        let member = try await FakeMember { _ in .message(response) }
        try await withProxy(of: member) { client in
            try await withThrowingTaskGroup(of: Int64.self) { group in
                for _ in 0..<20 { group.addTask { try await client.keepAliveOnce(lease: 5).ttl } }
                for try await ttl in group { #expect(ttl > 500) }
            }
            let received = SharedValue<Int>()
            // Several renewals on one stream.
            try await client.stream(
                .leaseKeepAlive,
                send: { writer in for _ in 0..<3 { try await writer.write(.with { $0.id = 5 }) } },
                receive: { _ in received.value = (received.value ?? 0) + 1 }
            )
            #expect(received.value == 3)
        }
        #expect(member.log.requests.count == 1)
        #expect(member.log.requests.first?.metadata["hasleader"] == "true")
    }

    @Test("renewals of several leases on one stream do not wait for each other")
    func parallelRenewals() async throws {
        let (count, all) = (SharedValue<Int>(), Latch())
        let member = try await FakeMember { _ in
            count.value = (count.value ?? 0) + 1
            if count.value == 3 { all.open() }
            return .none
        }
        try await withProxy(of: member) { client in
            await withTaskGroup(of: Void.self) { group in
                group.addTask(executorPreference: LoopExecutor.shared) {
                    try? await client.stream(
                        .leaseKeepAlive,
                        send: { writer in
                            for lease in 1...3 { try await writer.write(.with { $0.id = Int64(lease) }) }
                            try await Task.sleep(for: .seconds(60))
                        },
                        receive: { _ in }
                    )
                    all.open()
                }
                await all.wait()
                group.cancelAll()
            }
        }
        #expect(count.value == 3)
    }

    @Test("if a member refuses one watch, the client's stream goes on")
    func refusedWatch() async throws {
        let member = try await FakeMember { $0.path.hasSuffix("/Watch") ? .none : .error(.limitExceeded) }
        let refusal = SharedValue<Etcdserverpb_WatchResponse>()
        try await withProxy(of: member) { client in
            try? await client.stream(
                .watch,
                send: { writer in
                    try await writer.write(.with { $0.createRequest = .with { $0.key = Data("k".utf8) } })
                    try await Task.sleep(for: .seconds(60))
                },
                receive: { response in
                    refusal.value = response
                    throw CancellationError()
                }
            )
        }
        #expect(refusal.value?.canceled == true && refusal.value?.cancelReason == EtcdError.limitExceeded.message)
    }

    @Test("a renewal of a lease with one second never responds that the lease has expired")
    func shortLease() async throws {
        let response = LeaseKeepAliveResponse(id: 5, ttl: 1).encoded().array
        let member = try await FakeMember { _ in .message(response) }
        try await withProxy(of: member) { client in
            for _ in 0..<2 {
                let ttl = try await client.keepAliveOnce(lease: 5).ttl
                #expect(ttl == 1)
            }
        }
    }

    @Test("a call that joins a renewal in progress gets less than the full time to live")
    func lateRenewal() throws {
        func timeToLive(_ granted: Int64, after delay: Duration) throws -> Int64 {
            let response = LeaseProxy.response(.success(LeaseKeepAliveResponse(id: 5, ttl: granted).encoded().array), after: delay)
            return try Etcdserverpb_LeaseKeepAliveResponse(serializedBytes: response.get()).ttl
        }
        #expect(try timeToLive(10, after: .zero) == 10)
        #expect(try timeToLive(10, after: .milliseconds(2100)) == 7)
        #expect(try timeToLive(1, after: .milliseconds(1)) == 1)
        #expect(try timeToLive(0, after: .seconds(3)) == 0)
    }

    @Test("a watch from a negative revision is refused, as by a member")
    func negativeRevision() async throws {
        let member = try await FakeMember { _ in .message([]) }
        try await withProxy(of: member) { client in
            let failure = await #expect(throws: ClientError.self) {
                try await client.watch(.with { $0.startRevision = -1 }) { _ in }
            }
            #expect(failure?.message == EtcdError.compacted.message)
        }
        #expect(member.log.requests.isEmpty)
    }

    @Test("a watch goes on after an internal error of a member or its connection, as with Go's client")
    func interruptedWatch() async throws {
        let (attempts, resumed) = (SharedValue<Int>(), Latch())
        let member = try await FakeMember { request in
            guard request.path.hasSuffix("/Watch") else { return .message([]) }
            attempts.value = (attempts.value ?? 0) + 1
            if attempts.value == 1 { return .error(EtcdError(code: .internalError, message: "stream reset")) }
            resumed.open()
            return .none
        }
        try await withProxy(of: member) { client in
            await withThrowingTaskGroup(of: Void.self) { group in
                group.addTask {
                    try await client.stream(
                        .watch,
                        send: { writer in
                            try await writer.write(.with { $0.createRequest = .with { $0.key = Data("k".utf8) } })
                            await resumed.wait()
                        },
                        receive: { response in
                            #expect(!response.canceled)
                            if response.canceled { resumed.open() }
                        }
                    )
                }
                await resumed.wait()
                group.cancelAll()
            }
        }
    }
}
