// A streaming call through the JSON gateway. Its requests are JSON values, one after the other, in a body that may arrive in
// pieces, or in the messages of a WebSocket. Its responses are lines of JSON.

import EtcdAdmission
import EtcdBase
import EtcdHTTP2
import EtcdMember
import EtcdMessages

/// Counts the unfinished requests of all gateway streams on a connection. They share the limits of the connection, because a client
/// may open any number of streams over HTTP/2.
final class UnfinishedGatewayRequests {
    private var kept: SharedPool.Account

    /// - Parameter all: counts the unfinished requests of all connections.
    init(_ all: ConnectionMemory) { kept = all.requests.account() }

    /// - Returns: whether the connection keeps too much, so that the request that has grown must be refused.
    func record(_ change: Int) -> Bool {
        kept.record(change)
        return change > 0 && kept.isOverloaded
    }
}

/// Handles the requests of one streaming call through the JSON gateway. Confined to the event loop of the client's connection.
final class GatewayStream {
    private let call: GatewayCall
    private let conversions: JSONConversions
    private var requests = JSONStreamReader()
    private let unfinished: UnfinishedGatewayRequests
    /// How many bytes of `requests` are counted in `unfinished`.
    private var countedBytes = 0
    private let valueBytesMax: Int
    private let messageBytesMax: Int
    private var isWaiting = false
    private var hasEnded = false

    /// - Parameters:
    ///   - valueBytesMax: the largest size of one request as JSON.
    ///   - messageBytesMax: the largest size of one request as a protobuf message.
    init(
        _ call: GatewayCall, _ conversions: JSONConversions, valueBytesMax: Int, messageBytesMax: Int,
        _ unfinished: UnfinishedGatewayRequests
    ) {
        self.call = call
        self.conversions = conversions
        self.valueBytesMax = valueBytesMax
        self.messageBytesMax = messageBytesMax
        self.unfinished = unfinished
    }

    deinit { _ = unfinished.record(-countedBytes) }

    /// Handles the requests that are complete with this piece of the body.
    func receive(_ piece: Bytes) {
        guard call.isOpen else { return }
        requests.append(piece)
        deliver()
    }

    /// Called when the client has sent its last request.
    func requestsEnded() {
        hasEnded = true
        deliver()
    }

    private func deliver() {
        deliverRequests()
        guard recordKeptBytes() else { return }
        requests = JSONStreamReader()
        recordKeptBytes()
        conversions.turns.meter.refuse(call.caller, for: .incompleteRequests)
        call.finish(.requestTooManyRequests)
    }

    /// Counts the bytes in `requests`.
    /// - Returns: whether they are too many.
    @discardableResult
    private func recordKeptBytes() -> Bool {
        let change = requests.keptBytes - countedBytes
        countedBytes += change
        return unfinished.record(change)
    }

    private func deliverRequests() {
        guard !isWaiting else { return }
        var handled = 0
        let limit = requests.position + Limits.httpBurstBytes
        do throws(EtcdError) {
            while call.isOpen {
                if call.hasManyRequests { return wait(call.whenRequestsHandled) }
                // The limit of requests applies only to complete bodies. While a body is still arriving, each read of the
                // connection delivers only a limited number of requests anyway.
                if call.queuedBytes > Limits.streamUnreadBytes || hasEnded && handled == Limits.httpBurstRequests {
                    return wait(call.whenWritable)
                }
                guard let value = try nextValue(before: limit) else {
                    if requests.isAtEnd { break }
                    return wait(call.runSoon)
                }
                handled += 1
                if value.count > Limits.httpBurstBytes { return convert(value) }
                call.forward(try GatewayJSON.request(value: value, of: call.rpc).checked(messageBytesMax))
            }
        } catch {
            requests = JSONStreamReader()
            return call.finish(error)
        }
        guard call.isOpen else {
            requests = JSONStreamReader()
            return
        }
        // Watches continue until the client disconnects.
        if hasEnded, call.rpc != .watch { call.finishWhenResponded() }
    }

    /// Converts a large request on another thread. Further requests wait for it.
    private func convert(_ value: Bytes) {
        let (rpc, messageBytesMax) = (call.rpc, messageBytesMax)
        isWaiting = true
        conversions.convertRequest(bytes: value.count, of: call.caller, isWanted: { [call] in call.isOpen }) {
            () throws(EtcdError) in
            try GatewayJSON.request(value: value, of: rpc).checked(messageBytesMax)
        } finish: { [self] outcome in
            isWaiting = false
            switch outcome {
            case .success(let message) where call.isOpen: call.forward(message)
            case .failure(let failure): call.finish(failure: failure)
            default: break
            }
            deliver()
        }
    }

    /// - Parameter until: a function that runs its argument when the next request may be handled.
    private func wait(_ until: (@escaping () -> Void) -> Void) {
        isWaiting = true
        until { [self] in
            isWaiting = false
            deliver()
        }
    }

    private func nextValue(before limit: Int) throws(EtcdError) -> Bytes? {
        let value: Bytes?
        do throws(JSONScanError) {
            value = try requests.next(isLast: hasEnded, before: limit)
        } catch {
            throw GatewayJSON.failure(error)
        }
        if value == nil, requests.scannedBytes > valueBytesMax {
            throw .messageTooLarge(size: requests.scannedBytes, limit: messageBytesMax)
        }
        return value
    }
}
