// What the log and the status page say about refusals.

import EtcdAdmission
import EtcdBase
import Testing

@testable import EtcdServer
@testable import EtcdStatusPage

@Suite struct RefusalWarningsTests {
    private let first = CallerName(user: "a", address: "1")
    private let second = CallerName(user: nil, address: "2")

    @Test("each queue is named at once and then every ten seconds, with all refusals since and the newest client")
    func pauses() {
        let meters = [AdmissionMeter(), AdmissionMeter()]
        var warnings = RefusalWarnings()
        func due(_ seconds: UInt64) -> [RefusalWarnings.Warning] {
            warnings.due(meters.map(\.counts), now: Instant(nanoseconds: seconds * 1_000_000_000))
        }
        meters[1].refuse(first, for: .log)
        #expect(due(1) == [RefusalWarnings.Warning(queue: .log, calls: 1, lastCaller: first)])
        meters[0].refuse(second, for: .log)
        meters[0].refuse(second, for: .json)
        #expect(due(10) == [RefusalWarnings.Warning(queue: .json, calls: 1, lastCaller: second)])
        meters[0].refuse(second, for: .log)
        #expect(due(11) == [RefusalWarnings.Warning(queue: .log, calls: 2, lastCaller: second)])
        #expect(due(30).isEmpty)
    }

    @Test("the page forgets a refusal after two periods")
    func page() {
        let meter = AdmissionMeter()
        meter.refuse(first, for: .log)
        var queues = RecentQueues()
        queues.update([meter.counts, meter.counts])
        queues.endPeriod()
        #expect(queues.rows == [UsageRates(name: "log", values: [0, 0, 2])])
        queues.endPeriod()
        #expect(queues.rows.isEmpty)
    }
}
