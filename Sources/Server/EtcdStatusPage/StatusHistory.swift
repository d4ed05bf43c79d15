// The last hour of a member, for the charts of the status page.

package import EtcdBase
package import EtcdMetrics

/// The sizes and counters of a member at one moment.
package struct StatusReading: Sendable {
    var sizeBytes: UInt64 = 0
    var sizeInUseBytes: UInt64 = 0
    /// The durations of all requests, syncs and commits since the start, in seconds.
    var requests: Histogram
    var logSyncs: Histogram
    var commits: Histogram

    package init(sizeBytes: UInt64 = 0, sizeInUseBytes: UInt64 = 0, requests: Histogram, logSyncs: Histogram, commits: Histogram) {
        self.sizeBytes = sizeBytes
        self.sizeInUseBytes = sizeInUseBytes
        self.requests = requests
        self.logSyncs = logSyncs
        self.commits = commits
    }
}

/// One point of the charts: the sizes at a moment, and what happened since the previous point.
package struct StatusSample: Sendable, Equatable {
    /// Seconds since 1970.
    let time: Int64
    let sizeBytes: UInt64
    let sizeInUseBytes: UInt64
    /// Nil for the first point, which has no previous one.
    let requestsPerSecond: Double?
    // The durations are in seconds, and nil if there was nothing to measure.
    let medianRequest: Double?
    let slowRequest: Double?
    let slowLogSync: Double?
    let slowCommit: Double?
}

/// The points of the last hour. The oldest one is dropped for each new one.
package struct StatusHistory: Sendable {
    package static let intervalSeconds: Int64 = 10
    static let samplesMax = 360
    /// A duration counts as slow if at least this share of all durations is shorter.
    static let slowShare = 0.99

    package private(set) var samples: [StatusSample] = []
    private var previous: (reading: StatusReading, at: Instant)?

    package init() {}

    /// - Parameter time: seconds since 1970.
    package mutating func record(_ reading: StatusReading, at now: Instant, time: Int64) {
        let earlier = previous?.reading ?? reading
        let seconds = previous.map { Double(now.nanoseconds &- $0.at.nanoseconds) / 1e9 } ?? 0
        let requests = reading.requests.since(earlier.requests)
        if samples.count == Self.samplesMax { samples.removeFirst() }
        samples.append(
            StatusSample(
                time: time, sizeBytes: reading.sizeBytes, sizeInUseBytes: reading.sizeInUseBytes,
                requestsPerSecond: seconds > 0 ? Double(requests.count) / seconds : nil,
                medianRequest: requests.quantile(0.5), slowRequest: requests.quantile(Self.slowShare),
                slowLogSync: reading.logSyncs.since(earlier.logSyncs).quantile(Self.slowShare),
                slowCommit: reading.commits.since(earlier.commits).quantile(Self.slowShare)))
        previous = (reading, now)
    }
}
