// What observers of calls get, and the names of the callers.

import EtcdBase
import EtcdHTTP2
import EtcdMember
import EtcdMessages
import NIOCore
import NIOEmbedded
import Testing

@testable import EtcdClientListener

final class RecordingObserver: CallObserver {
    var calls: [FinishedCall] = []
    var requests: [StreamRequest] = []
    private let rpcs: [RPC]

    init(of rpcs: [RPC] = RPC.allCases) { self.rpcs = rpcs }

    func observes(_ rpc: RPC) -> Bool { rpcs.contains(rpc) }
    func finished(_ call: FinishedCall) { calls.append(call) }
    func received(_ request: StreamRequest) { requests.append(request) }
}

@Suite("Observers of calls")
struct CallObserversTests {
    private func call(_ address: String, rpc: RPC = .put, code: GRPCStatusCode = .ok) -> CallEvent {
        .finished(
            FinishedCall(
                rpc: rpc, caller: CallerName(user: nil, address: address), remote: nil, request: nil, response: nil,
                begun: Instant(nanoseconds: 1), ended: Instant(nanoseconds: 2), code: code))
    }

    @Test("calls wait until the member has named the user of a new token, and it is asked once")
    func names() {
        var questions: [(token: String, finish: (String?) -> Void)] = []
        let observers = CallObservers(findUser: { questions.append(($0, $1)) })
        let observer = RecordingObserver()
        observers.add(observer)
        observers.isAuthEnabled = { true }
        observers.observe(call("a"), token: "t.1")
        observers.observe(call("b"), token: "t.1")
        observers.observe(call("c", code: .unauthenticated), token: "t.2")
        observers.observe(call("d"), token: nil)
        #expect(questions.map(\.token) == ["t.1"])
        #expect(observer.calls.map(\.caller) == [CallerName(user: nil, address: "c"), CallerName(user: nil, address: "d")])
        questions[0].finish("u")
        observers.observe(call("e"), token: "t.1")
        #expect(questions.count == 1)
        #expect(observer.calls.dropFirst(2).map(\.caller) == ["a", "b", "e"].map { CallerName(user: "u", address: $0) })

        // With authentication off, a token names nobody.
        observers.isAuthEnabled = { false }
        observers.observe(call("f"), token: "t.1")
        #expect(observer.calls.last?.caller == CallerName(user: nil, address: "f"))
        // But the call that has turned it off still had a user.
        observers.observe(call("g", rpc: .authDisable), token: "t.1")
        #expect(observer.calls.last?.caller == CallerName(user: "u", address: "g"))
        observers.remove(observer)
        #expect(!observers.observes(.put))
    }

    @Test("if the member does not respond any more, calls are passed on without a user")
    func end() {
        let observers = CallObservers(findUser: { _, _ in })
        let observer = RecordingObserver()
        observers.add(observer)
        observers.isAuthEnabled = { true }
        for _ in 0..<3000 { observers.observe(call("a"), token: "t.1") }
        #expect(observer.calls.count == 3000 - 1024, "only a limited number waits")
        observers.flush()
        #expect(observer.calls.count == 3000 && observer.calls.allSatisfy { $0.caller.user == nil })
    }

    @Test("a unary call is described when it has ended")
    func unary() throws {
        let connection = try TestConnection()
        let observer = RecordingObserver()
        connection.listener.observers.add(observer)
        let id = try connection.send("/v3/kv/put", #"{"key":"YQ==","value":"Yg=="}"#)
        #expect(observer.calls.isEmpty)
        let response = PutResponse(header: ResponseHeader(clusterID: 1, memberID: 2, revision: 300, raftTerm: 4)).encoded()
        connection.listener.receive([[.success(id, response)]])
        let call = try #require(observer.calls.first)
        #expect(observer.calls.count == 1 && call.rpc == .put && call.code == .ok && call.revision == 300)
        #expect(try PutRequest(decoding: try #require(call.request)).key == "a")
        #expect(call.ended > call.begun)

        let failed = try connection.send("/v3/kv/put", #"{"key":"YQ=="}"#)
        connection.listener.receive([[.end(failed, .requestTooManyRequests)]])
        #expect(observer.calls.last?.code == .unknown && observer.calls.last?.revision == nil)
        _ = try? connection.channel.finish()
    }

    @Test("a call counts as cancelled if its client sends something invalid after the request, which the member may carry out")
    func invalidRest() throws {
        let connection = try TestConnection()
        let observer = RecordingObserver()
        connection.listener.observers.add(observer)
        // An empty message with the flag for compression, although the client has not named a method.
        let id = try connection.call("/etcdserverpb.KV/Put", PutRequest(key: "a").encoded(), rest: [1, 0, 0, 0, 0])
        #expect(id != 0 && observer.calls.map(\.code) == [.canceled])
        _ = try? connection.channel.finish()
    }

    @Test("the member is asked for the user of a new token before it gets the first call with it")
    func newToken() throws {
        let connection = try TestConnection()
        connection.listener.isAuthEnabled = { true }
        let observer = RecordingObserver()
        connection.listener.observers.add(observer)
        let id = try connection.call("/etcdserverpb.KV/Put", PutRequest(key: "a").encoded(), token: "t.1")
        let questions = connection.events.compactMap { event -> CallID? in
            if case .token(let id, "t.1") = event { id } else { nil }
        }
        #expect(questions.count == 1 && questions.allSatisfy { $0 < id })
        connection.listener.receive([questions.map { .user($0, "ann") } + [.success(id, PutResponse().encoded())]])
        #expect(observer.calls.map(\.caller.user) == ["ann"])
        _ = try? connection.channel.finish()
    }

    @Test("only the calls that an observer wants are described")
    func selection() throws {
        let connection = try TestConnection()
        let observer = RecordingObserver(of: [.put])
        connection.listener.observers.add(observer)
        let request = PutRequest(key: "a").encoded()
        let response = PutResponse(header: ResponseHeader(revision: 7)).encoded()
        for method in ["Range", "Put"] {
            let id = try connection.call("/etcdserverpb.KV/\(method)", request)
            connection.listener.receive([[.success(id, response)]])
        }
        let call = try #require(observer.calls.first)
        #expect(observer.calls.count == 1 && call.rpc == .put && call.request == request && call.response == response)
        _ = try? connection.channel.finish()
    }

    @Test("the requests of a stream are described at once")
    func streams() throws {
        let connection = try TestConnection()
        let observer = RecordingObserver()
        connection.listener.observers.add(observer)
        let create = #"{"create_request":{"key":"YQ=="}}"#
        _ = try connection.send("/v3/watch", create + create)
        #expect(observer.requests.map(\.isFirst) == [true, false] && observer.calls.isEmpty)
        _ = try? connection.channel.finish()
        #expect(observer.calls.map(\.code) == [.canceled])
        #expect(observer.calls.first?.request != nil)
    }
}
