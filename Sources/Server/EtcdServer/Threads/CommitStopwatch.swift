// Measures how long the phases of database commits take. Used on the commit thread only.

import Dispatch
import EtcdBBolt

/// The duration of each phase of one commit, in seconds.
struct CommitTimes: Sendable {
    var rebalance = 0.0
    var spill = 0.0
    var write = 0.0

    var total: Double { rebalance + spill + write }
}

final class CommitStopwatch {
    private(set) var commits: [CommitTimes] = []
    private var current = CommitTimes()
    private var last: UInt64 = 0

    func reached(_ phase: CommitPhase) {
        let now = DispatchTime.now().uptimeNanoseconds
        let seconds = Double(now &- last) / 1e9
        last = now
        switch phase {
        case .begun: current = CommitTimes()
        case .rebalanced: current.rebalance = seconds
        case .spilled: current.spill = seconds
        case .durable:
            current.write = seconds
            commits.append(current)
        }
    }
}
