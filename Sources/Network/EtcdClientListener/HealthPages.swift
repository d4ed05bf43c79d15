// The pages `/health`, `/livez` and `/readyz`, for load balancers and orchestrators.

import EtcdBase
import EtcdMember
import EtcdMembership
package import EtcdMessages
import EtcdRaft
import EtcdStateMachine

/// A named check, of `/livez` or of `/readyz`.
package struct HealthCheck: Hashable, Sendable {
    package let group: String
    package let name: String
}

/// The results of a check so far.
package struct HealthRecord: Sendable {
    package fileprivate(set) var isPassed = false
    fileprivate var checkedAt = Instant(nanoseconds: 0)
    package fileprivate(set) var successes: UInt64 = 0
    package fileprivate(set) var failures: UInt64 = 0
}

/// Events of the health pages that belong in the log.
package enum HealthEvent: Sendable {
    /// `/health` was requested with a method other than GET.
    case wrongMethod
    case alarm(AlarmMember)
    case noLeader
    case rangeFailed(String)
    /// `/health` responded that the member is unhealthy, with this text.
    case unhealthy(String)
    /// `/livez` or `/readyz` was requested with a method other than GET.
    case wrongMethodOfChecks(path: String)
    case checksFailed(path: String, reason: String)
    /// The request excluded checks that do not exist.
    case unknownChecks([String])
}

struct HealthPage {
    private let listener: ClientListener

    init(_ listener: ClientListener) {
        self.listener = listener
    }

    func respond(_ request: HTTPRequest, _ responder: any HTTPResponder) {
        guard request.method == "GET" else {
            listener.healthEvent(.wrongMethod)
            return responder.text(405, "Method Not Allowed\n", [("Allow", "GET")])
        }
        let excluded = request.query("exclude")
        let isSerializable = request.query("serializable").first == "true"
        listener.calls.status { status in
            for alarm in status.alarms.members where !excluded.contains(alarm.alarm.name) {
                listener.healthEvent(.alarm(alarm))
                return respond(responder, "ALARM \(alarm.alarm.name)")
            }
            if !isSerializable, status.raft.lead == 0 {
                listener.healthEvent(.noLeader)
                return respond(responder, "RAFT NO LEADER")
            }
            listener.calls.probe(isSerializable: isSerializable) { error in
                guard let error else {
                    // The member stays healthy, so that load balancers still pass on the requests that free space.
                    let isFull = status.refusesWrites && !excluded.contains(AlarmType.noSpace.name)
                    return respond(responder, isFull ? QuotaMonitor.refusalText : status.databaseDamage ?? "", isHealthy: true)
                }
                listener.healthEvent(.rangeFailed(error.message))
                respond(responder, "RANGE ERROR:\(error.message)")
            }
        }
    }

    /// - Parameter reason: why the member is unhealthy, or what a healthy member lacks.
    private func respond(_ responder: any HTTPResponder, _ reason: String, isHealthy: Bool = false) {
        if isHealthy { listener.healthSuccesses += 1 } else { listener.healthFailures += 1 }
        let json = JSONValue.object(["health": .string(isHealthy ? "true" : "false"), "reason": .string(reason)]).encoded
        guard !isHealthy else {
            return responder.respond(200, [("Content-Type", "text/plain; charset=utf-8")], Bytes(json))
        }
        let text = String(decoding: json, as: UTF8.self)
        listener.healthEvent(.unhealthy(text))
        responder.text(503, text + "\n")
    }
}

/// The checks of `/livez` or `/readyz`, or the single check that the path names.
struct HealthChecks {
    private static let names = [
        "livez": ["serializable_read"],
        "readyz": ["data_corruption", "serializable_read", "linearizable_read", "non_learner"],
    ]

    private let path: String
    private let group: String
    private let names: [String]
    private let isWholePage: Bool

    /// Returns nil if there are no checks at this path.
    init?(path: String) {
        let parts = path.dropFirst().split(separator: "/", omittingEmptySubsequences: false)
        guard path.hasPrefix("/"), (1...2).contains(parts.count), let all = Self.names[String(parts[0])] else { return nil }
        self.path = path
        group = String(parts[0])
        isWholePage = parts.count == 1
        names = isWholePage ? all : all.filter { $0 == parts[1] }
        if names.isEmpty { return nil }
    }

    func respond(_ request: HTTPRequest, _ responder: any HTTPResponder, _ listener: ClientListener) {
        guard request.method == "GET" else {
            listener.healthEvent(.wrongMethodOfChecks(path: path))
            return responder.text(405, "Method Not Allowed\n", [("Allow", "GET")])
        }
        var wanted = names
        if isWholePage {
            let excluded = Set(request.query("exclude").filter { !$0.isEmpty })
            wanted.removeAll { excluded.contains($0) }
            let unknown = excluded.subtracting(names).sorted()
            if !unknown.isEmpty { listener.healthEvent(.unknownChecks(unknown)) }
        }
        let isVerbose = !request.query("verbose").isEmpty
        run(wanted, listener) { report in
            if report.isPassed { return responder.text(200, (isVerbose ? report.lines : report.remarks) + "ok\n") }
            listener.healthEvent(.checksFailed(path: path, reason: report.lines))
            // As in Go, the text of an error response ends with an additional line break.
            responder.text(503, report.lines + "\n")
        }
    }

    /// Runs the checks side by side, because each hand-over to the member's thread costs more than a check.
    private func run(_ names: [String], _ listener: ClientListener, _ finish: @escaping (HealthReport) -> Void) {
        if names.isEmpty { return finish(HealthReport()) }
        var results: [(reason: String?, remark: String?)?] = names.map { _ in nil }
        for (position, name) in names.enumerated() {
            check(name, listener) { reason, remark in
                listener.healthChecks[HealthCheck(group: group, name: name), default: HealthRecord()]
                    .record(isPassed: reason == nil, at: listener.clock())
                results[position] = (reason, remark)
                guard results.allSatisfy({ $0 != nil }) else { return }
                var report = HealthReport()
                for (name, result) in zip(names, results) {
                    if let remark = result?.remark { report.remark(remark) }
                    report.add(name, result?.reason)
                }
                finish(report)
            }
        }
    }

    /// - Parameter finish: gets why the check failed, and what the member lacks in any case.
    private func check(_ name: String, _ listener: ClientListener, _ finish: @escaping (_ reason: String?, _ remark: String?) -> Void) {
        switch name {
        case "data_corruption":
            // The check passes with a damaged file: if it failed, a balancer would stop using a cluster in which all members have one.
            listener.calls.status { finish($0.alarms.contains(.corrupt) ? "alarm activated: CORRUPT" : $0.readRefusal, $0.databaseDamage) }
        case "non_learner": listener.calls.status { finish($0.isLearner ? "not supported for learner" : nil, nil) }
        default: listener.calls.probe(isSerializable: name == "serializable_read") { finish($0?.message, nil) }
        }
    }
}

/// The results of the checks in the form of the response.
private struct HealthReport {
    /// A line for each check, and the remarks.
    private(set) var lines = ""
    /// What the member lacks although it is ready.
    private(set) var remarks = ""
    private(set) var isPassed = true

    /// - Parameter reason: why the check failed; nil if it passed.
    mutating func add(_ name: String, _ reason: String?) {
        lines += reason.map { "[-]\(name) failed: \($0)\n" } ?? "[+]\(name) ok\n"
        if reason != nil { isPassed = false }
    }

    mutating func remark(_ text: String) {
        lines += text + "\n"
        remarks += text + "\n"
    }
}

extension HealthRecord {
    /// Adds the counts of two records of the same check. `isPassed` is taken from the record of the later run.
    func adding(_ other: HealthRecord) -> HealthRecord {
        var sum = checkedAt < other.checkedAt ? other : self
        sum.successes = successes + other.successes
        sum.failures = failures + other.failures
        return sum
    }

    fileprivate mutating func record(isPassed: Bool, at now: Instant) {
        self.isPassed = isPassed
        checkedAt = now
        if isPassed { successes += 1 } else { failures += 1 }
    }
}
