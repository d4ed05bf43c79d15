// Requested progress notifications of a client whose watchers need several watches on the members.

import EtcdClient
import EtcdMessages
import Foundation
import SwiftProtobuf
import Synchronization
import Testing

@testable import EtcdGRPCProxy

@Suite("gRPC proxy: requested progress notifications", .timeLimit(.minutes(3)))
struct WatchProgressTests {
    /// Serves the watches of the keys `a` and `b`. The one of `b` first does not respond to a progress request, and then is behind
    /// the event of `a`.
    private final class Script: Sendable {
        private let state = Mutex((keys: [ObjectIdentifier: Data](), progressRequests: [Data: Int]()))

        func respond(_ request: FakeMember.Request) throws -> [Etcdserverpb_WatchResponse] {
            let message = try Etcdserverpb_WatchRequest(serializedBytes: request.message)
            return state.withLock { state in
                if case .createRequest(let create)? = message.requestUnion {
                    state.keys[request.call] = create.key
                    return [response(10) { $0.created = true }]
                }
                let key = state.keys[request.call] ?? Data()
                state.progressRequests[key, default: 0] += 1
                switch (key, state.progressRequests[key]) {
                case (Data("a".utf8), 1): return [progress(10), event(12)]
                case (Data("b".utf8), 1): return []
                case (Data("b".utf8), 2): return [progress(10)]
                default: return [progress(12)]
                }
            }
        }

        private func response(
            _ revision: Int64, _ change: (inout Etcdserverpb_WatchResponse) -> Void
        ) -> Etcdserverpb_WatchResponse {
            var response = Etcdserverpb_WatchResponse()
            response.header.revision = revision
            change(&response)
            return response
        }

        private func progress(_ revision: Int64) -> Etcdserverpb_WatchResponse { response(revision) { $0.watchID = -1 } }

        private func event(_ revision: Int64) -> Etcdserverpb_WatchResponse {
            response(revision) { $0.events = [.with { $0.kv.modRevision = revision }] }
        }
    }

    @Test("a notification is never older than an event that was sent before")
    func order() async throws {
        let script = Script()
        let member = try await FakeMember { request in
            guard request.path.hasSuffix("/Watch") else { return .message([]) }
            return .messages(((try? script.respond(request)) ?? []).compactMap { try? $0.serializedBytes() })
        }
        let (hasEvent, notified) = (Latch(), SharedValue<Int64>())
        try await ForwardingTests().withProxy(of: member) { client in
            try? await client.stream(
                .watch,
                send: { writer in
                    for key in ["a", "b"] {
                        let create = Etcdserverpb_WatchCreateRequest.with {
                            $0.key = Data(key.utf8)
                            $0.startRevision = 10
                        }
                        try await writer.write(.with { $0.createRequest = create })
                    }
                    try await writer.write(.with { $0.progressRequest = .init() })
                    await hasEvent.wait()
                    try await writer.write(.with { $0.progressRequest = .init() })
                    try await Task.sleep(for: .seconds(60))
                },
                receive: { response in
                    if !response.events.isEmpty { hasEvent.open() }
                    guard response.watchID == -1 else { return }
                    notified.value = response.header.revision
                    throw CancellationError()
                }
            )
        }
        #expect(notified.value == 12)
    }

    /// The member with the watch may be behind the one that the proxy has asked for the current revision.
    @Test("a notification is never older than the response to a new watch, and needs no write", arguments: [20, 25])
    func creation(current: Int64) async throws {
        let revision = SharedValue<Int64>()
        let hasReported = SharedValue<Bool>()
        let member = try await FakeMember { request in
            guard request.path.hasSuffix("/Watch") else {
                let range = Etcdserverpb_RangeResponse.with { $0.header.revision = revision.value ?? 20 }
                revision.value = current
                return .message((try? range.serializedBytes()) ?? [])
            }
            let message = try? Etcdserverpb_WatchRequest(serializedBytes: request.message)
            let response = Etcdserverpb_WatchResponse.with {
                if case .progressRequest? = message?.requestUnion {
                    $0.watchID = -1
                    $0.header.revision = hasReported.value == nil ? 7 : 25
                    hasReported.value = true
                } else {
                    $0.created = true
                }
            }
            return .messages([(try? response.serializedBytes()) ?? []])
        }
        let notified = SharedValue<Int64>()
        try await ForwardingTests().withProxy(of: member) { client in
            try? await client.stream(
                .watch,
                send: { writer in
                    try await writer.write(.with { $0.createRequest = .with { $0.key = Data("a".utf8) } })
                    try await writer.write(.with { $0.progressRequest = .init() })
                    try await Task.sleep(for: .seconds(60))
                },
                receive: { response in
                    guard response.watchID == -1 else { return }
                    notified.value = response.header.revision
                    throw CancellationError()
                }
            )
        }
        #expect(notified.value == current)
    }
}
