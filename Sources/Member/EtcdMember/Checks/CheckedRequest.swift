// Decodes requests and makes the checks that need nothing but the request. The event loop of the client does this, so that the
// member's thread does not pay for a client's bytes.

package import EtcdBase
package import EtcdMessages
import EtcdStateMachine
import EtcdWireFormat

/// The settings for checking requests.
package struct RequestLimits: Sendable {
    /// `--max-txn-ops`.
    package var transactionOperationsMax: Int
    /// A transaction with more fields is checked by a job, because it would delay the other clients of the event loop.
    package var fieldsMax = FieldCount.smallMax

    package init(transactionOperationsMax: Int = 128) { self.transactionOperationsMax = transactionOperationsMax }
}

/// A request as the member gets it. An invalid request carries its error, because the member may have to respond with another one,
/// for example if it is a learner.
package struct CheckedRequest: Sendable {
    /// Services decode the rare requests themselves, up to this size in bytes. A job removes unknown fields from larger ones first.
    static let smallBytes = 4096

    private enum Content: Sendable {
        case range(RangeRequest)
        case put(CheckedWrite<PutRequest>)
        case deleteRange(CheckedWrite<DeleteRangeRequest>)
        case txn(CheckedTxn)
        indirect case watch(WatchRequest)
        case renewal(LeaseID)
        /// The service decodes `message`.
        case encoded
        /// The checks would take long, and are left to a job.
        case unchecked
        /// - Parameter decoded: the read or put, if only its checks have failed.
        indirect case invalid(EtcdError, decoded: RequestOp? = nil)
    }

    package let rpc: RPC
    /// The encoded request.
    package private(set) var message: Bytes
    private var content = Content.unchecked

    /// Checks a request, unless that would take long.
    package init(_ rpc: RPC, _ message: Bytes, _ limits: RequestLimits) {
        self.rpc = rpc
        self.message = message
        if !takesLong(limits) { check(operationsMax: limits.transactionOperationsMax) }
    }

    /// The requests that are decoded at once have no lists of messages, so a megabyte takes only milliseconds.
    private func takesLong(_ limits: RequestLimits) -> Bool {
        switch rpc {
        case .range, .rangeStream, .put, .deleteRange, .watch, .leaseKeepAlive: false
        case .txn: FieldCount.exceeds(limits.fieldsMax, in: message, .txn)
        default: message.count > Self.smallBytes
        }
    }

    /// Makes all checks, however long they take.
    mutating func check(operationsMax: Int) {
        do throws(EtcdError) { content = try checkedContent(operationsMax: operationsMax) } catch { content = .invalid(error) }
    }

    private mutating func checkedContent(operationsMax: Int) throws(EtcdError) -> Content {
        switch rpc {
        case .range:
            let range = try decode(message, RangeRequest.init(decoding:))
            do throws(EtcdError) { try RequestChecks.check(range) } catch { return .invalid(error, decoded: .range(range)) }
            return .range(range)
        case .rangeStream:
            let range = try decode(message, ofStream: true, RangeRequest.init(decoding:))
            try RequestChecks.checkStream(range)
            return .range(range)
        case .put:
            let put = try decode(message, PutRequest.init(decoding:))
            do throws(EtcdError) { try RequestChecks.check(put) } catch { return .invalid(error, decoded: .put(put)) }
            return .put(
                CheckedWrite(request: put, logged: LoggedRequest.make(from: message, size: put.encodedSize, encoded: put.encoded())))
        case .deleteRange:
            let delete = try decode(message, DeleteRangeRequest.init(decoding:))
            try RequestChecks.check(delete)
            let logged = LoggedRequest.make(from: message, size: delete.encodedSize, encoded: delete.encoded())
            return .deleteRange(CheckedWrite(request: delete, logged: logged))
        case .txn: return .txn(try CheckedTxn(message, operationsMax: operationsMax))
        case .watch: return .watch(try decode(message, ofStream: true, WatchRequest.init(decoding:)).withoutRepeatedFilters)
        case .leaseKeepAlive: return .renewal(try decode(message, ofStream: true, LeaseQuery.init(_:)).id)
        default:
            guard message.count > Self.smallBytes else { return .encoded }
            guard let known = rpc.definition.withoutUnknownFields(message) else {
                throw rpc.isUnary ? .malformedRequest : .malformedStreamRequest
            }
            // Only the URLs of a member can be so many.
            if FieldCount.exceeds(FieldCount.smallMax, in: known, .flat) { throw .requestTooLarge }
            message = known
            return .encoded
        }
    }

    /// Whether a job has to call `check` before a service gets the request.
    var isUnchecked: Bool { if case .unchecked = content { true } else { false } }

    /// The memory that the request needs while it waits, in bytes.
    var memoryBytes: Int { if case .txn(let txn) = content { txn.memoryBytes } else { message.count } }

    /// The read or put, even if it is invalid. Throws if it is malformed. As in etcd, a member decides whether it serves a request before
    /// it reports other mistakes.
    func decoded() throws(EtcdError) -> RequestOp {
        switch content {
        case .range(let range): .range(range)
        case .put(let put): .put(put.request)
        case .invalid(_, let decoded?): decoded
        default: throw error
        }
    }

    // MARK: The content. Each function throws the request's error if it is invalid.

    func range() throws(EtcdError) -> RangeRequest { if case .range(let range) = content { range } else { throw error } }
    func put() throws(EtcdError) -> CheckedWrite<PutRequest> { if case .put(let put) = content { put } else { throw error } }
    func deleteRange() throws(EtcdError) -> CheckedWrite<DeleteRangeRequest> {
        if case .deleteRange(let delete) = content { delete } else { throw error }
    }
    func txn() throws(EtcdError) -> CheckedTxn { if case .txn(let txn) = content { txn } else { throw error } }
    func watch() throws(EtcdError) -> WatchRequest { if case .watch(let request) = content { request } else { throw error } }
    func renewedLease() throws(EtcdError) -> LeaseID { if case .renewal(let id) = content { id } else { throw error } }
    /// The request of any other RPC.
    func encoded() throws(EtcdError) -> Bytes { if case .encoded = content { message } else { throw error } }

    private var error: EtcdError { if case .invalid(let error, _) = content { error } else { .malformedRequest } }
}

/// A put or a delete.
struct CheckedWrite<Request: Sendable>: Sendable {
    let request: Request
    /// The request as it enters the log.
    let logged: Bytes
}

struct CheckedTxn: Sendable {
    enum Effect: Sendable {
        case read(isSerializable: Bool)
        /// - Parameter logged: the request as it enters the log.
        case write(logged: Bytes, SpaceDemand)
        /// The writes contradict each other. Only callers with the permission for them get this error.
        indirect case conflict(EtcdError)
    }

    let request: TxnRequest
    let effect: Effect
    /// The size of the encoded request.
    let requestBytes: Int
    /// The number of comparisons and operations, including those of nested transactions.
    let operationCount: Int

    init(_ message: Bytes, operationsMax: Int) throws(EtcdError) {
        let request = try decode(message, TxnRequest.init(decoding:))
        try RequestChecks.check(request, operationsMax: operationsMax)
        self.request = request
        effect = Self.effect(of: request, message)
        requestBytes = message.count
        operationCount = request.operationCount
    }

    private static func effect(of request: TxnRequest, _ message: Bytes) -> Effect {
        if ReadOnlyTxn.isReadOnly(request) { return .read(isSerializable: ReadOnlyTxn.isSerializable(request)) }
        do throws(EtcdError) { try WriteOverlap.check(request) } catch { return .conflict(error) }
        return .write(logged: LoggedRequest.make(from: message, request), SpaceDemand(request))
    }

    var isReadOnly: Bool { if case .read = effect { true } else { false } }
    /// The memory that the transaction needs while it waits, in bytes. Decoded operations are much larger than encoded ones.
    var memoryBytes: Int { requestBytes + operationCount * MemoryLayout<RequestOp>.stride }
}

extension TxnRequest {
    fileprivate var operationCount: Int {
        var count = compare.count + success.count + failure.count
        for case .txn(let nested) in success { count += nested.operationCount }
        for case .txn(let nested) in failure { count += nested.operationCount }
        return count
    }
}

extension WatchRequest {
    /// A request may repeat a filter a million times.
    fileprivate var withoutRepeatedFilters: WatchRequest {
        guard case .create(var create) = self, create.filters.count > 2 else { return self }
        create.filters = [.noPut, .noDelete].filter(create.filters.contains)
        return .create(create)
    }
}
