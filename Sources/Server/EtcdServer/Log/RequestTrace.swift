// The steps of a slow request, for etcd's log line `trace`. The steps have etcd's names. If one step of this server corresponds
// to several steps of etcd, it has the name of the last one.

import EtcdBase
import EtcdGoCompatibility
import EtcdMember
import EtcdMessages
import EtcdReplica
import EtcdServerLog
import EtcdStateMachine
import EtcdWireFormat

struct RequestTrace {
    /// Requests that take longer than this, in nanoseconds, are logged with their steps. As in etcd, no flag changes the value.
    static let threshold: UInt64 = 100_000_000

    /// A wait for other reads is logged as a step only if it is longer than this, because an iteration can take that long anyway.
    private static let iteration: Duration = .milliseconds(1)

    struct Step {
        let name: String
        /// The time at which the step ended.
        let at: Instant
    }

    let operation: String
    var details: [(key: String, value: String)] = []
    let begun: Instant
    let ended: Instant
    var steps: [Step] = []
    /// Whether short steps are logged, too.
    var logsAll = false

    /// The fields of the log line.
    /// - Parameters:
    ///   - number: an identifier for the line.
    ///   - unixOffset: the difference between Unix time and the clock of `Instant`, in nanoseconds.
    func fields(number: Int32, unixOffset: Int64) -> [LogField] {
        let logged = loggedSteps
        func timestamp(_ instant: Instant) -> String {
            CivilTime.timestamp(nanoseconds: Int64(clamping: instant.nanoseconds) &+ unixOffset)
        }
        return [
            .int("trace_id", number), .string("operation", operation), .string("detail", detail),
            .duration("duration", ended - begun), .string("start", timestamp(begun)), .string("end", timestamp(ended)),
            .strings("steps", logged), .int("step_count", logged.count),
        ]
    }

    private var detail: String {
        if details.isEmpty { return "" }
        return "{" + details.map { "\($0.key):\($0.value); " }.joined() + "}"
    }

    private var loggedSteps: [String] {
        let shortest: Duration = .nanoseconds(Int64(Self.threshold) / Int64(steps.count + 1))
        var (logged, last) = ([String](), begun)
        for step in steps {
            let took = step.at - last
            if logsAll || took > shortest {
                logged.append("'\(step.name)'  (duration: \(GoDuration(nanoseconds: took.wholeNanoseconds)))")
            }
            last = max(last, step.at)
        }
        return logged
    }
}

extension RequestTrace {
    init(_ slow: SlowRead) {
        begun = slow.times.arrived
        ended = slow.ended
        if let applied = slow.times.readIndexApplied {
            steps.append(Step(name: "agreement among raft nodes before linearized reading", at: applied))
        }
        if slow.times.begun - (slow.times.readIndexApplied ?? begun) > Self.iteration {
            steps.append(Step(name: "wait for other reads", at: slow.times.begun))
        }
        let response = try? slow.outcome.get()
        switch slow.request {
        case .range(let request):
            operation = "range"
            details = [("range_begin", Self.text(request.key)), ("range_end", Self.text(request.rangeEnd))]
            if let response {
                details.append(("response_count", String(response.pairCounts.first ?? 0)))
                details.append(("response_revision", String(response.revision)))
                steps.append(Step(name: "range keys from bolt db", at: ended))
            }
        case .txn:
            operation = "transaction"
            details = [("read_only", "true")]
            if let response {
                details.append(("number_of_response", String(response.pairCounts.count)))
                details.append(("response_revision", String(response.revision)))
                steps.append(Step(name: "range keys from bolt db", at: ended))
            }
        }
    }

    init(_ slow: SlowWrite) {
        begun = slow.arrived
        ended = slow.ended
        let applying = slow.compactionAppliedAt ?? min(max(slow.begunApplying, begun), ended)
        steps = [Step(name: "process raft request", at: applying)]
        switch slow.kind {
        case .compaction:
            operation = "compact"
            details = [("revision", String((try? CompactionRequest(decoding: slow.request))?.revision ?? 0))]
            steps.append(
                Step(
                    name: slow.compactionAppliedAt == nil ? "check and update compact revision" : "physically toApply compaction",
                    at: ended
                )
            )
        case .put:
            operation = "put"
            details = [
                ("key", Self.text((try? PutRequest(decoding: slow.request))?.key ?? Bytes())),
                ("req_size", String(slow.request.count)),
            ]
            steps.append(Step(name: "store kv pair into bolt db", at: ended))
        default:
            operation = "transaction"
            let responses = (try? TxnOutline(slow.reply.body)) ?? TxnOutline()
            details = [("read_only", "false")]
            if !slow.reply.isLong { details.append(("number_of_response", String(responses.count))) }
            steps.append(Step(name: "store kv pair into bolt db", at: ended))
            // If a transaction contains a put, etcd knows the revision early and logs it before the number of responses.
            if responses.hasPut {
                details.insert(("response_revision", String(slow.reply.revision ?? 0)), at: 1)
                return
            }
        }
        details.append(("response_revision", String(slow.reply.revision ?? 0)))
    }

    init(_ slow: SlowReadIndex) {
        operation = "linearizableReadLoop"
        begun = slow.begun
        ended = slow.ended
        details = [("readStateIndex", String(slow.read.index)), ("appliedIndex", String(slow.read.applied))]
        logsAll = true
        steps = [
            Step(name: "read index received", at: max(begun, slow.read.receivedAt)),
            Step(name: "applied index is now lower than readState.Index", at: ended),
        ]
    }

    /// A key, or the beginning and the size of a long one.
    static func text(_ key: Bytes) -> String { RequestText.excerpt(key, \.description) }
}

/// What the log needs of a transaction's response. Decoding all of it could delay Raft.
struct TxnOutline: Equatable {
    /// The number of responses, without nested ones.
    var count = 0
    var hasPut = false
}

extension TxnOutline {
    /// - Parameter response: an encoded `TxnResponse` of this member.
    init(_ response: Bytes) throws(WireError) {
        let (responses, put, txn) = (3, 2, 4)
        var reader = WireReader(response)
        while let field = try reader.next() {
            guard field.number == responses else {
                try reader.skip(field)
                continue
            }
            count += 1
            var operation = WireReader(try reader.bytes(field))
            guard !hasPut, let kind = try operation.next() else { continue }
            if kind.number == txn { hasPut = try TxnOutline(operation.bytes(kind)).hasPut } else { hasPut = kind.number == put }
        }
    }
}
