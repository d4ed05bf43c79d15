// Calls on their way from the event loops of the clients to the thread that writes the access log.

import EtcdBase
import EtcdClientListener
import EtcdMessages
import EtcdServerLog
import EtcdWireFormat
import NIOCore
import Synchronization

/// A call for the access log. The event loop only collects the parts; the log's thread makes the line.
struct LoggedCall: Sendable {
    let rpc: RPC
    let caller: CallerName
    let remote: SocketAddress?
    /// Nil if the request was too large to be kept.
    fileprivate(set) var request: Bytes?
    /// The response, or the beginning of a large one.
    let response: Bytes?
    let begun: Instant
    let ended: Instant
    /// Nil for a watch that has just begun.
    let code: GRPCStatusCode?

    /// The memory that the call occupies, without small objects.
    var sizeBytes: Int { (request?.count ?? 0) + (response?.count ?? 0) }
}

extension LoggedCall {
    /// Of larger responses, only the parts that the line needs are kept. All of it would occupy memory until the line is written, and
    /// lines of other calls would be lost.
    private static let responseBytesMax = 4 << 10
    /// A refused call with a larger request gets a line without keys. Otherwise clients without permission could fill the queue.
    private static let refusedRequestBytesMax = 64 << 10
    private static let headerBytesMax = 128

    init(_ call: FinishedCall) {
        var response = call.response
        if let whole = response, whole.count > Self.responseBytesMax { response = try? Self.withoutPairs(whole, of: call.rpc) }
        self.init(
            rpc: call.rpc, caller: call.caller, remote: call.remote, request: call.request, response: response,
            begun: call.begun, ended: call.ended, code: call.code)
        // After some errors the cluster may still make the change, so the keys matter.
        if isLargeFailure, !AccessLogLine.unconfirmedCodes.contains(call.code.name) { request = nil }
    }

    fileprivate var isLargeFailure: Bool { code != nil && code != .ok && (request?.count ?? 0) > Self.refusedRequestBytesMax }

    /// A large response without keys and values. Only the lines of transactions and deletions need more than the header.
    private static func withoutPairs(_ response: Bytes, of rpc: RPC) throws(WireError) -> Bytes {
        switch rpc {
        case .txn, .deleteRange: try withoutPairs(response, isTransaction: rpc == .txn)
        default: response.prefix(headerBytesMax).detached()
        }
    }

    private static func withoutPairs(_ response: Bytes, isTransaction: Bool) throws(WireError) -> Bytes {
        // The results of a transaction's operations, or the deleted pairs. The fields before them are small.
        let last = 3
        var (reader, writer) = (WireReader(response), WireWriter())
        while let field = try reader.next() {
            if field.type == .varint {
                writer.explicit(field.number, try reader.uint64(field))
            } else if field.number < last {
                writer.explicit(field.number, try reader.bytes(field))
            } else if isTransaction {
                writer.explicit(field.number, try withoutPairs(ofResult: reader.bytes(field)))
            } else {
                break
            }
        }
        return writer.bytes
    }

    /// The result of an operation in a transaction. Those of ranges and puts become empty, because the line does not need them.
    private static func withoutPairs(ofResult result: Bytes) throws(WireError) -> Bytes {
        if result.count <= headerBytesMax { return result }
        let (deletion, transaction) = (3, 4)
        var (reader, writer) = (WireReader(result), WireWriter())
        guard let field = try reader.next(), [deletion, transaction].contains(field.number) else { return Bytes() }
        writer.explicit(field.number, try withoutPairs(reader.bytes(field), isTransaction: field.number == transaction))
        return writer.bytes
    }

    init(_ watch: StreamRequest) {
        self.init(
            rpc: watch.rpc, caller: watch.caller, remote: watch.remote, request: watch.request, response: nil, begun: watch.arrived,
            ended: watch.arrived, code: nil)
    }
}

/// A bounded queue. Adding a call never waits for the disk: calls beyond the limits are dropped and counted.
final class AccessLogQueue: Sendable {
    /// The thread takes all calls some twenty times a second, so the limits matter only if the disk does not keep up.
    static let callsMax = 50_000
    static let bytesMax = 32 << 20
    /// Large requests of failed calls are kept only while the queue is smaller, because anybody can cancel a call.
    private static let failuresBytesMax = bytesMax / 4

    struct Batch {
        var calls: [LoggedCall] = []
        /// How many calls were dropped since the last batch.
        var dropped: UInt64 = 0
        fileprivate var bytes = 0
    }

    private let batch = Mutex(Batch())
    private let callsMax: Int
    private let wake: @Sendable () -> Void

    /// - Parameter wake: called when a call is added to an empty queue.
    init(callsMax: Int = AccessLogQueue.callsMax, wake: @escaping @Sendable () -> Void) {
        self.callsMax = callsMax
        self.wake = wake
    }

    func add(_ call: LoggedCall) {
        let isFirst = batch.withLock { batch in
            guard batch.calls.count < callsMax, batch.bytes < Self.bytesMax else {
                batch.dropped += 1
                return false
            }
            var call = call
            if batch.bytes >= Self.failuresBytesMax, call.isLargeFailure { call.request = nil }
            batch.bytes += call.sizeBytes
            batch.calls.append(call)
            return batch.calls.count == 1
        }
        if isFirst { wake() }
    }

    /// - Parameter capacity: how many calls the next batch will probably have.
    func take(capacity: Int = 0) -> Batch {
        var taken = Batch()
        taken.calls.reserveCapacity(capacity)
        return batch.withLock { batch in
            swap(&taken, &batch)
            return taken
        }
    }
}
