// The median of the durations of the last five seconds. A single burst has none, so it makes no member slow.

import EtcdBase

struct RecentMedian {
    static let window: Duration = .seconds(5)
    private static let samplesMin: Int = 3

    private var samples: [(time: Instant, value: Duration)] = []

    /// - Parameter value: nil if only time has passed.
    mutating func record(_ value: Duration?, now: Instant) {
        samples.removeAll { now - $0.time > Self.window }
        if let value { samples.append((now, value)) }
    }

    var median: Duration? {
        guard samples.count >= Self.samplesMin, samples[samples.count - 1].time - samples[0].time >= Self.window / 2 else { return nil }
        return samples.map(\.value).sorted()[(samples.count - 1) / 2]
    }
}
