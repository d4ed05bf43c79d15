// Log lines of requests that took long, as etcd writes them: operators search for them, and programs count them.

import EtcdAdmission
import EtcdBase
import EtcdClientListener
import EtcdGoCompatibility
import EtcdMember
import EtcdMessages
import EtcdReplica
import EtcdServerConfiguration
import EtcdServerLog
import EtcdStateMachine
import EtcdWireFormat
import FoundationEssentials

extension MemberLog {
    private var slowNanoseconds: UInt64 { configuration.requests.slowApplyNanoseconds }

    func write(_ metrics: ServiceMetrics) {
        for delay in metrics.readIndexDelays { write(delay) }
        for slow in metrics.slowReadIndexes { write(RequestTrace(slow)) }
        for (number, slow) in metrics.slowReads.enumerated() { write(slow, withSteps: number < ServiceMetrics.slowMax) }
        for slow in metrics.slowWrites { write(RequestTrace(slow)) }
    }

    func write(_ warning: RefusalWarnings.Warning) {
        logger.warn(
            "refused calls because a limit was reached",
            [
                .string("queue", warning.queue.name), .uint("calls", warning.calls),
                .string("last-user", warning.lastCaller?.user ?? ""), .string("last-address", warning.lastCaller?.address ?? ""),
            ])
    }

    func write(_ applied: ReportedApply) {
        let request = RequestText.entry(encoded: applied.data)
        var response = ""
        if case .success(let reply) = applied.outcome, !reply.isLong {
            let header = (reply.revision ?? 0) > 0 ? 3 + varintSize(reply.revision ?? 0) : 0
            response = "size:\(header + reply.body.count)"
        }
        let error = applied.outcome.failure
        if applied.nanoseconds > slowNanoseconds {
            writeSlow(applied.nanoseconds, prefix: "", request: request, response: response, error)
        }
        guard let error, error != .compacted else { return }
        logger.warn(
            "failed to apply request",
            [
                .duration("took", .nanoseconds(Int64(clamping: applied.nanoseconds))), .string("request", request),
                .string("response", response), .error(error.logText),
            ])
    }

    private func write(_ slow: SlowRead, withSteps: Bool) {
        if slow.nanoseconds > slowNanoseconds { warn(slow) }
        if withSteps, slow.nanoseconds > RequestTrace.threshold { write(RequestTrace(slow)) }
    }

    private func write(_ delay: ReadIndexDelay) {
        switch delay {
        case .unconfirmed(let id):
            logger.warn(
                "waiting for ReadIndex response took too long, retrying",
                [.uint("sent-request-id", id.value), .duration("retry-timeout", ReadIndexDelay.retryTimeout)])
        case .timedOut:
            logger.warn(
                "timed out waiting for read index response (local node might have slow network)",
                [.duration("timeout", configuration.raft.requestTimeout)])
        }
    }

    private func write(_ trace: @autoclosure () -> RequestTrace) {
        guard logger.isEnabled(.info) else { return }
        logger.info("trace", trace().fields(number: .random(in: 0...Int32.max), unixOffset: state.unixOffset))
    }

    private func warn(_ slow: SlowRead) {
        var response = ""
        switch slow.request {
        case .range(let request):
            if case .success(let reply) = slow.outcome {
                response = "range_response_count:\(reply.pairCounts.first ?? 0) size:\(reply.sizeBytes)"
            }
            writeSlow(
                slow.nanoseconds, prefix: "read-only range ", request: RequestText.range(request), response: response,
                slow.outcome.failure)
        case .txn(let request):
            if case .success(let reply) = slow.outcome {
                let counts = reply.pairCounts.map { "range_response_count:\($0)" }
                response = "responses:<\(counts.joined(separator: " "))> size:\(reply.sizeBytes)"
            }
            writeSlow(
                slow.nanoseconds, prefix: "read-only txn ", request: RequestText.txn(request), response: response,
                slow.outcome.failure)
        }
    }

    private func writeSlow(
        _ nanoseconds: UInt64, prefix: String, request: String, response: String, _ error: EtcdError?
    ) {
        var fields: [LogField] = [
            .duration("took", .nanoseconds(Int64(clamping: nanoseconds))),
            .duration("expected-duration", configuration.requests.warningApplyDuration),
            .string("prefix", prefix), .string("request", request), .string("response", response),
        ]
        if let error { fields.append(.error(error.logText)) }
        logger.warn("apply request took too long", fields)
    }
}

extension ServerLogger {
    /// Logs a slow call, or any call at the log level `debug`.
    func write(_ call: CallReport) {
        let counts = CallCounts(call)
        let begun = Date().timeIntervalSince1970 - Double(call.nanoseconds) / 1e9
        let fields: [LogField] = [
            .string("start time", CivilTime.timestamp(nanoseconds: Int64(begun * 1e9))),
            .duration("time spent", .nanoseconds(Int64(clamping: call.nanoseconds))),
            .string("remote", call.remote ?? "No remote client info."),
            .string("response type", call.rpc.definition.path),
            .int("request count", counts.requestCount), .int("request size", counts.requestSize),
            .int("response count", counts.responseCount), .int("response size", counts.responseSize),
            .string("request content", counts.content),
        ]
        if isEnabled(.debug) { debug("request stats", fields) } else { warn("request stats", fields) }
    }
}

/// The counts and sizes that etcd logs for a call; -1 for kinds of calls that it does not inspect.
private struct CallCounts {
    var requestCount = -1
    var requestSize = -1
    var responseCount = -1
    var responseSize = -1
    var content = ""

    init(_ call: CallReport) {
        let size = call.responseBytes
        switch call.rpc {
        case .range:
            guard let request = try? RangeRequest(decoding: call.request) else { return }
            set(0, call.request.count, Self.number(4, in: call.response), size, RequestText.range(request))
        case .put:
            guard let request = try? PutRequest(decoding: call.request) else { return }
            set(1, call.request.count, 0, size, RequestText.put(request))
        case .deleteRange:
            guard let request = try? DeleteRangeRequest(decoding: call.request) else { return }
            set(0, call.request.count, Self.number(2, in: call.response), size, RequestText.deleteRange(request))
        case .txn where FieldCount.exceeds(FieldCount.smallMax, in: call.request, .txn): content = RequestText.omitted(call.request)
        case .txn:
            guard let request = try? TxnRequest(decoding: call.request) else { return }
            // The operations in the branch that the transaction took.
            let branch = call.response == nil ? [] : Self.number(2, in: call.response) != 0 ? request.success : request.failure
            set(
                branch.count, branch.reduce(0) { $0 + $1.encodedSize }, 0, size, RequestText.txn(request))
        default: break
        }
    }

    /// Reads one number of a response. Skips the fields before it without decoding them, because the response may be large.
    private static func number(_ field: Int, in response: Bytes?) -> Int {
        guard let response else { return 0 }
        var reader = WireReader(response)
        do throws(WireError) {
            // This server encodes the fields of a response in the order of their numbers.
            while let next = try reader.next(), next.number <= field {
                if next.number == field { return Int(clamping: try reader.int64(next)) }
                try reader.skip(next)
            }
        } catch {}
        return 0
    }

    private mutating func set(_ requestCount: Int, _ requestSize: Int, _ responseCount: Int, _ responseSize: Int, _ content: String) {
        self.requestCount = requestCount
        self.requestSize = requestSize
        self.responseCount = responseCount
        self.responseSize = responseSize
        self.content = content
    }
}

extension EtcdError {
    /// The error as etcd logs it. Clients get other texts for many errors.
    var logText: String {
        let text = message.dropFirst("etcdserver: ".count)
        return switch self {
        case .noSpace: "etcdserver: no space"
        case .leaseNotFound: "lease not found"
        case .leaseExist: "lease already exists"
        case .leaseTTLTooLarge: "too large lease TTL"
        case .userAlreadyExist: "auth: user already exists"
        case .userNotFound: "auth: user not found"
        case .roleAlreadyExist: "auth: role already exists"
        case .roleNotFound: "auth: role not found"
        case .authOldRevision: "auth: revision in header is old"
        case .rootUserNotExist, .rootRoleNotExist, .userEmpty, .roleEmpty, .authFailed, .authNotEnabled, .invalidAuthToken,
            .invalidAuthMgmt, .permissionNotGiven, .permissionDenied, .permissionNotGranted, .roleNotGranted:
            "auth: \(text)"
        default: message.hasPrefix("etcdserver: mvcc: ") ? String(text) : message
        }
    }
}

extension Result {
    fileprivate var failure: Failure? {
        if case .failure(let error) = self { error } else { nil }
    }
}
