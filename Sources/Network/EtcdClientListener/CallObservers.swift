// Passes the calls of clients to observers, such as the access log. A call that nobody observes costs one comparison more.

package import EtcdBase
import EtcdHTTP2
import EtcdMember
package import EtcdMessages
import EtcdWireFormat
package import NIOCore

extension CallerName {
    init(_ origin: HTTPOrigin) {
        self.init(remote: origin.remote, certificateName: origin.certificateName)
    }

    /// - Parameter remote: the client's address.
    init(remote: SocketAddress?, certificateName: String? = nil) {
        let certificate = certificateName.flatMap { $0.isEmpty ? nil : $0 }
        let host = remote?.ipAddress.map { IPAddress.normalized($0) }
        self.init(user: certificate, address: host ?? remote?.hostAndPort ?? "@")
    }
}

/// A call that has ended.
package struct FinishedCall: Sendable {
    package let rpc: RPC
    package fileprivate(set) var caller: CallerName
    package let remote: SocketAddress?
    /// The request, or the first request of a stream; nil if the call began before it was observed.
    package let request: Bytes?
    /// The response of a unary call; nil if the call has failed, and for streams.
    package let response: Bytes?
    package let begun: Instant
    package let ended: Instant
    package let code: GRPCStatusCode

    /// The store's revision in the response's header; nil if there is none. Reads only the first bytes of the response.
    package var revision: Int64? {
        guard let response else { return nil }
        var reader = WireReader(response)
        guard let field = try? reader.next(), field.number == 1, let header = try? reader.bytes(field) else { return nil }
        return (try? ResponseHeader(decoding: header)).flatMap { $0.revision == 0 ? nil : $0.revision }
    }
}

/// A request that a client has sent on a stream.
package struct StreamRequest: Sendable {
    package let rpc: RPC
    package fileprivate(set) var caller: CallerName
    package let remote: SocketAddress?
    package let request: Bytes
    /// Whether this is the first request, with which the stream begins.
    package let isFirst: Bool
    package let arrived: Instant
}

/// Follows the calls on one event loop, and is confined to it. Its functions run between the calls, so they must not block.
package protocol CallObserver: AnyObject {
    /// Whether the observer wants the calls of an RPC. Others may get them, too, if another observer wants them.
    func observes(_ rpc: RPC) -> Bool
    func finished(_ call: FinishedCall)
    func received(_ request: StreamRequest)
}

enum CallEvent {
    case finished(FinishedCall)
    case received(StreamRequest)
}

/// The observers of the calls on one event loop. Only the member knows whose token a call has. So the first events with a new token
/// wait here until the member has named its user.
package final class CallObservers {
    /// Limits the number of tokens whose users are known. When it is reached, all are forgotten and are asked for again.
    private static let tokensMax = 4096
    /// Limits the number of events that wait for the name of a user. Further events are passed on without it.
    private static let waitingMax = 1024
    /// The last quarter of `waitingMax` is for calls that have succeeded. So nobody can keep a name out of the access log with
    /// calls that fail.
    private static let waitingFailuresMax = waitingMax / 4 * 3
    /// Limits the size of the requests in the waiting events.
    private static let waitingBytesMax = 4 << 20

    private var all: [any CallObserver] = []
    /// Whether any observer wants the calls of each RPC, by the RPC's number. Empty without observers.
    private var observed: [Bool] = []
    var isAuthEnabled: () -> Bool = { false }
    /// The users of tokens. A token never gets another user.
    private var users: [String: String] = [:]
    private var waiting: [String: [CallEvent]] = [:]
    private var waitingCount = 0
    private var waitingBytes = 0
    /// Asks the member for the user of a token.
    private let findUser: (_ token: String, _ finish: @escaping (String?) -> Void) -> Void

    init(findUser: @escaping (_ token: String, _ finish: @escaping (String?) -> Void) -> Void) {
        self.findUser = findUser
    }

    package func add(_ observer: any CallObserver) {
        all.append(observer)
        update()
    }

    package func remove(_ observer: any CallObserver) {
        all.removeAll { $0 === observer }
        update()
    }

    private func update() { observed = all.isEmpty ? [] : RPC.allCases.map { rpc in all.contains { $0.observes(rpc) } } }

    /// Whether anybody observes the calls of an RPC.
    package func observes(_ rpc: RPC) -> Bool { !observed.isEmpty && observed[rpc.rawValue] }

    /// - Parameter token: the token of the call.
    func observe(_ event: CallEvent, token: String?) {
        guard let token, isAuthEnabled() || event.disablesAuth, !event.isUnauthenticated else { return deliver(event) }
        if let user = users[token] { return deliver(event.named(user)) }
        let countMax = event.hasSucceeded ? Self.waitingMax : Self.waitingFailuresMax
        guard waitingCount < countMax, waitingBytes + event.requestBytes <= Self.waitingBytesMax else { return deliver(event) }
        waitingCount += 1
        waitingBytes += event.requestBytes
        let isNew = waiting[token] == nil
        waiting[token, default: []].append(event)
        if isNew { findUser(token) { [self] user in found(user, token) } }
    }

    /// The caller's name with the user of its token. If the member has not named this user yet, the name is without it, and the member
    /// is asked, so that a later call of this function knows the user.
    func name(_ caller: CallerName, token: String?) -> CallerName {
        guard let token, isAuthEnabled() else { return caller }
        if let user = users[token] { return CallerName(user: user, address: caller.address) }
        learnUser(ofToken: token)
        return caller
    }

    /// Asks the member for the user of a new token. Called when a call begins, so that the user is known when it ends. If a client
    /// sends thousands of requests with a new token, more calls may end at the same time than may wait for the name.
    func learnUser(ofToken token: String?) {
        guard let token, isAuthEnabled(), users[token] == nil, waiting[token] == nil, waiting.count < Self.waitingMax
        else { return }
        waiting[token] = []
        findUser(token) { [self] user in found(user, token) }
    }

    private func found(_ user: String?, _ token: String) {
        if let user {
            if users.count >= Self.tokensMax { users = [:] }
            users[token] = user
        }
        let events = waiting.removeValue(forKey: token) ?? []
        waitingCount -= events.count
        waitingBytes -= events.reduce(0) { $0 + $1.requestBytes }
        for event in events { deliver(user.map { event.named($0) } ?? event) }
    }

    /// Passes on all events that still wait for the name of a user. Called when the member is about to stop.
    func flush() {
        for token in Array(waiting.keys) { found(nil, token) }
    }

    private func deliver(_ event: CallEvent) {
        for observer in all {
            switch event {
            case .finished(let call): observer.finished(call)
            case .received(let request): observer.received(request)
            }
        }
    }
}

extension CallEvent {
    fileprivate var hasSucceeded: Bool {
        if case .finished(let call) = self { call.code == .ok } else { false }
    }

    /// Whether the call has turned authentication off. It needed a user, although later calls have none.
    fileprivate var disablesAuth: Bool {
        if case .finished(let call) = self { call.rpc == .authDisable } else { false }
    }

    /// The size of the event's request.
    fileprivate var requestBytes: Int {
        switch self {
        case .finished(let call): call.request?.count ?? 0
        case .received(let request): request.request.count
        }
    }

    /// Whether the member has refused the call because its token is invalid. Such a token has no user.
    fileprivate var isUnauthenticated: Bool {
        if case .finished(let call) = self { call.code == .unauthenticated } else { false }
    }

    fileprivate func named(_ user: String) -> CallEvent {
        switch self {
        case .finished(var call):
            call.caller = CallerName(user: user, address: call.caller.address)
            return .finished(call)
        case .received(var request):
            request.caller = CallerName(user: user, address: request.caller.address)
            return .received(request)
        }
    }
}

/// Describes a stream or a call of the JSON gateway to the observers. Exists only if anybody observes it.
final class CallObservation {
    private let rpc: RPC
    private let token: String?
    private let caller: CallerName
    private let remote: SocketAddress?
    private let observers: CallObservers
    private let reports: CallReports
    private let begun: Instant
    private var request: Bytes?
    /// The response of a unary call.
    var response: Bytes?

    /// - Parameter caller: the caller's name without the user of its token.
    init(
        _ rpc: RPC, _ metadata: CallMetadata, _ caller: CallerName, _ remote: SocketAddress?, _ listener: ClientListener, begun: Instant
    ) {
        self.rpc = rpc
        token = metadata.token
        self.caller = caller
        self.remote = remote
        observers = listener.observers
        reports = listener.reports
        self.begun = begun
        observers.learnUser(ofToken: token)
    }

    /// - Parameter isFirst: whether the call begins with this request.
    func received(_ request: Bytes, isFirst: Bool) {
        if isFirst { self.request = request }
        guard !rpc.isUnary else { return }
        let event = StreamRequest(
            rpc: rpc, caller: caller, remote: remote, request: request, isFirst: isFirst, arrived: reports.now)
        observers.observe(.received(event), token: token)
    }

    func ended(_ code: GRPCStatusCode) {
        let call = FinishedCall(
            rpc: rpc, caller: caller, remote: remote, request: request, response: code == .ok ? response : nil, begun: begun,
            ended: reports.now, code: code)
        observers.observe(.finished(call), token: token)
    }
}
