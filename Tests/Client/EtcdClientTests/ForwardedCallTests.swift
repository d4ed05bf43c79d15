// Calls that a proxy forwards: on the event loop while all goes well, and repeated like all others.

import EtcdClient
import EtcdMessages
import NIOCore
import NIOPosix
import SwiftProtobuf
import Testing

@Suite("Forwarded calls", .timeLimit(.minutes(3)))
struct ForwardedCallTests {
    typealias Put = RPCMethod<Etcdserverpb_PutRequest, Etcdserverpb_PutResponse>
    typealias Read = RPCMethod<Etcdserverpb_RangeRequest, Etcdserverpb_RangeResponse>

    struct Outcome: Sendable {
        let result: Result<[UInt8], ClientError>
        /// Whether the result arrived on the client's event loop.
        let isOnLoop: Bool
    }

    func forward<Request, Response>(
        _ method: RPCMethod<Request, Response>,
        _ client: Client,
        on loop: any EventLoop,
        metadata: [(String, String)] = [],
        timeout: Duration? = nil
    ) async -> Outcome {
        await withCheckedContinuation { continuation in
            _ = client.forward(method, encoded: [], metadata: metadata, timeout: timeout) { result in
                continuation.resume(returning: Outcome(result: result, isOnLoop: loop.inEventLoop))
            }
        }
    }

    func makeClient(_ endpoints: [String], on loop: any EventLoop) throws -> Client {
        var configuration = ClientConfiguration(endpoints: endpoints)
        configuration.balancing = .sticky
        // The first member's head start is a part of this time, and must be enough on a busy machine.
        configuration.dialTimeout = .seconds(30)
        return try Client(configuration, eventLoop: loop)
    }

    @Test("the response arrives on the event loop that the client was created with, and the metadata is the given one")
    func direct() async throws {
        let metadata = Slot<[String: String]>()
        let member = try await ScriptedMember.start([
            .unary(.put) { _, received in
                metadata.value = received
                return .with { $0.header = header(7) }
            }
        ])
        let loop = MultiThreadedEventLoopGroup.singleton.next()
        let client = try makeClient([member.endpoint], on: loop)
        defer { client.close() }
        let outcome = await forward(Put.put, client, on: loop, metadata: [("token", "t")])
        #expect(try Etcdserverpb_PutResponse(serializedBytes: outcome.result.get()).header.revision == 7)
        #expect(outcome.isOnLoop)
        #expect(metadata.value?["token"] == "t" && metadata.value?["client-api-version"] == nil)
    }

    @Test("after a broken connection, a read is repeated at another member with the same metadata, and a write is not")
    func repeated() async throws {
        let first = Slot<ScriptedMember>()
        let metadata = Slot<[String: String]>()
        let broken = try await ScriptedMember.start([
            .unary(.range) { _, _ in
                first.value?.closeConnections()
                try await Task.sleep(for: .seconds(60))
                return .init()
            },
            .unary(.put) { _, _ in
                first.value?.closeConnections()
                try await Task.sleep(for: .seconds(60))
                return .init()
            },
        ])
        first.value = broken
        let other = try await ScriptedMember.start([
            .unary(.range) { _, received in
                metadata.value = received
                return .with { $0.header = header(3) }
            }
        ])
        let loop = MultiThreadedEventLoopGroup.singleton.next()
        for isWrite in [true, false] {
            let client = try makeClient([broken.endpoint, other.endpoint], on: loop)
            defer { client.close() }
            if isWrite {
                let outcome = await forward(Put.put, client, on: loop)
                #expect(throws: ClientError.self) { try outcome.result.get() }
            } else {
                let outcome = await forward(Read.range, client, on: loop, metadata: [("token", "t")])
                #expect(try Etcdserverpb_RangeResponse(serializedBytes: outcome.result.get()).header.revision == 3)
                #expect(metadata.value?["token"] == "t")
            }
        }
    }

    @Test("a call ends once: with its deadline, or when it is cancelled")
    func ends() async throws {
        let silent = try SilentListener()
        let loop = MultiThreadedEventLoopGroup.singleton.next()
        let client = try makeClient([silent.endpoint], on: loop)
        defer { client.close() }
        let late = await forward(Put.put, client, on: loop, timeout: .milliseconds(50))
        #expect(throws: ClientError.self) { try late.result.get() }
        let expired = await forward(Put.put, client, on: loop, timeout: .zero)
        #expect(throws: ClientError.self) { try expired.result.get() }
        let cancelled: Result<[UInt8], ClientError> = await withCheckedContinuation { continuation in
            client.forward(Put.put, encoded: [], metadata: [], timeout: nil) { continuation.resume(returning: $0) }.cancel()
        }
        guard case .failure(let error) = cancelled else {
            Issue.record("the call has no error")
            return
        }
        #expect(error.code == .cancelled)
    }
}
