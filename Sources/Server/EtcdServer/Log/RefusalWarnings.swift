// Decides when the log names a queue that has refused calls. It compares counts, so that a refusal itself costs no work for the log.

import EtcdAdmission
import EtcdBase

struct RefusalWarnings {
    struct Warning: Equatable {
        let queue: Resource
        var calls: UInt64 = 0
        var lastCaller: CallerName?
    }

    /// A flood of calls must not become a flood of lines.
    private static let pause = Duration.seconds(10)

    private var previous: [AdmissionCounts] = []
    private var pending: [Resource: Warning] = [:]
    private var pauseEnds: [Resource: Instant] = [:]

    /// - Parameter threads: the counts of each thread, always in the same order. Their sum could name a client of long ago.
    mutating func due(_ threads: [AdmissionCounts], now: Instant) -> [Warning] {
        var due: [Warning] = []
        for queue in Resource.allCases {
            for (thread, counts) in threads.enumerated() {
                let before = thread < previous.count ? previous[thread][queue].refusals : 0
                guard counts[queue].refusals > before else { continue }
                pending[queue, default: Warning(queue: queue)].calls += counts[queue].refusals - before
                pending[queue]?.lastCaller = counts[queue].lastRefused
            }
            guard now >= pauseEnds[queue, default: now], let warning = pending.removeValue(forKey: queue) else { continue }
            pauseEnds[queue] = now + Self.pause
            due.append(warning)
        }
        previous = threads
        return due
    }
}
