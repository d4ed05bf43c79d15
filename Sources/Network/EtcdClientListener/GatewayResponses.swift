// Converts the member's responses to a gateway call to JSON.

import EtcdBase
import EtcdMember
import EtcdMessages
import NIOCore

/// Passes the responses to the call in their order. While a large one is converted on another thread, later ones wait. The member
/// limits how many there can be, because it sends no more than the client reads.
final class GatewayResponses: CallResponder {
    private enum Response {
        case message(Bytes)
        case part(MessagePart)
        case success(Bytes)
        case end(EtcdError?)
    }

    private let call: GatewayCall
    private let conversions: JSONConversions
    private var waiting = CircularBuffer<Response>()
    private var isConverting = false
    private var isPassingWaiting = false
    private var hasUnaryParts: Bool = false

    init(_ call: GatewayCall, _ conversions: JSONConversions) {
        self.call = call
        self.conversions = conversions
    }

    func handled(requests count: Int) { call.handled(requests: count) }

    func send(_ message: Bytes) {
        call.countWatchers(message)
        pass(.message(message))
    }

    func send(_ first: Bytes, _ second: Bytes, _ third: Bytes) {
        var message: [UInt8] = []
        message.reserveCapacity(first.count + second.count + third.count)
        for part in [first, second, third] { part.withUnsafeBytes { message += $0 } }
        pass(.message(Bytes(message)))
    }

    func send(_ part: MessagePart) {
        if part.isFirst, call.rpc.isUnary { call.responseArrived(part.outline, bytes: part.messageBytes) }
        hasUnaryParts = call.rpc.isUnary
        pass(.part(part))
    }

    func succeed(_ message: Bytes) {
        call.responseArrived(message, bytes: message.count)
        pass(.success(message))
    }

    func finish(_ error: EtcdError?) { pass(.end(error)) }

    func refuse(retryAfter: Duration) { call.refuse(retryAfter: retryAfter) }

    private func pass(_ response: Response) {
        if isConverting { return waiting.append(response) }
        switch response {
        case .message(let message): convert(message) { [call] in call.send(message, $0) }
        case .success(let message): convert(message) { [call] in call.succeed(message, $0) }
        case .part(let part): convert(part.bytes, of: part) { [call] in call.send(part, $0) }
        case .end(let error):
            call.finish(error)
            if hasUnaryParts { call.reportWhenRead() }
        }
    }

    /// - Parameter deliver: receives the JSON, or nil if the client has left.
    private func convert(_ message: Bytes, of part: MessagePart? = nil, _ deliver: @escaping (JSONConversions.Outcome?) -> Void) {
        guard call.isOpen else { return deliver(nil) }
        isConverting = true
        let rpc = call.rpc
        conversions.convert(bytes: message.count, of: call.caller, isWanted: { [call] in call.isOpen }) { () throws(EtcdError) in
            let json: Bytes = try rpc.isUnary ? GatewayJSON.response(message, of: rpc) : GatewayJSON.streamLine(message, of: rpc)
            return part.map { GatewayJSON.joinable(json, isFirst: $0.isFirst, isLast: $0.isLast) } ?? json
        } finish: { [self] outcome in
            isConverting = false
            deliver(outcome)
            passWaiting()
        }
    }

    /// Passes on the responses that waited for a large one. Each small one of them calls this function again, which then does nothing:
    /// thousands of them would otherwise use up the stack.
    private func passWaiting() {
        if isPassingWaiting { return }
        isPassingWaiting = true
        while !isConverting, let next = waiting.popFirst() { pass(next) }
        isPassingWaiting = false
    }
}
