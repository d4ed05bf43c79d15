// The points of the status page's charts, and the lines through them.

import EtcdBase
import EtcdMetrics
import Testing

@testable import EtcdServer
@testable import EtcdStatusPage

@Suite("Status history")
struct StatusHistoryTests {
    private let empty = StatusReading(
        requests: Histogram(bounds: [1, 2]), logSyncs: Histogram(bounds: [1, 2]), commits: Histogram(bounds: [1, 2]))

    private func at(_ seconds: UInt64) -> Instant { Instant(nanoseconds: seconds * 1_000_000_000) }

    @Test("a point has the rates and durations since the previous one")
    func rates() {
        var history = StatusHistory()
        var reading = empty
        reading.requests.observe(2, times: 1000)
        history.record(reading, at: at(1), time: 100)
        reading.requests.observe(0.5, times: 40)
        reading.sizeBytes = 7
        history.record(reading, at: at(11), time: 110)
        history.record(reading, at: at(21), time: 120)
        #expect(history.samples.map(\.requestsPerSecond) == [nil, 4, 0])
        #expect(history.samples.map(\.medianRequest) == [nil, 0.5, nil], "earlier requests don't count")
        #expect(history.samples.map(\.sizeBytes) == [0, 7, 7] && history.samples.map(\.time) == [100, 110, 120])
    }

    @Test("only the points of the last hour are kept")
    func bounded() {
        var history = StatusHistory()
        for number in 0..<500 { history.record(empty, at: at(UInt64(number)), time: Int64(number)) }
        #expect(history.samples.count == 360 && history.samples.first?.time == 140 && history.samples.last?.time == 499)
    }
}

@Suite("Usage sampler")
struct UsageSamplerTests {
    private func counts(_ seconds: UInt64, _ names: [String: [UInt64]]) -> UsageCounts {
        UsageCounts(nanoseconds: seconds * 1_000_000_000, names: names)
    }

    @Test("rates cover at least five seconds, however many people look at the page")
    func rates() {
        var sampler = UsageSampler(weights: [1, 1])
        #expect(sampler.busiest(counts(0, [:])) == [])
        #expect(sampler.busiest(counts(10, ["a": [100, 0]])) == [UsageRates(name: "a", values: [10, 0])])
        #expect(sampler.busiest(counts(11, ["a": [210, 0]])) == [UsageRates(name: "a", values: [210 / 11, 0])])
        #expect(sampler.busiest(counts(20, ["a": [300, 50]])) == [UsageRates(name: "a", values: [20, 5])])
        #expect(sampler.busiest(counts(5, ["a": [5, 0]])) == [UsageRates(name: "a", values: [1, 0])], "counted anew")
    }

    @Test("the busiest five names come first, and idle ones are left out")
    func order() {
        var sampler = UsageSampler(weights: [1, 0.5])
        let names: [String: [UInt64]] = [
            "a": [10, 0], "b": [0, 30], "c": [10, 0], "d": [0, 0], "e": [1, 0], "f": [2, 0], "g": [3, 0],
        ]
        #expect(sampler.busiest(counts(10, names)).map(\.name) == ["b", "a", "c", "g", "f"])
    }
}

@Suite("Line chart")
struct LineChartTests {
    private func path(_ values: [Double?], times: [Int64]) -> String {
        let line = LineChart.Line(name: "a", values: values)
        return LineChart(title: "t", lines: [line], times: times, text: shortNumber).path(line)
    }

    @Test("the line leaves gaps, and a single point is visible")
    func gaps() {
        #expect(path([0, 5, nil, 10], times: [0, 600, 900, 1200]) == "M0 400L900 200M1792 0h16")
        #expect(path([], times: []) == "" && path([nil], times: [7]) == "")
    }

    @Test("a member that has just started does not seem to jump")
    func start() {
        #expect(path([1, 1], times: [1000, 1010]) == "M1770 0L1800 0", "the drawing covers ten minutes")
    }

    @Test("a limit is drawn as soon as a line has half of it")
    func limit() {
        func chart(_ value: Double) -> String {
            let line = LineChart.Line(name: "a", values: [value])
            return LineChart(title: "t", lines: [line], times: [0], limit: (name: "Quota", value: 100), text: shortNumber).html.text
        }
        #expect(!chart(49).contains("class=\"limit\" d=\"M0 "))
        #expect(chart(50).contains("class=\"limit\" d=\"M0 0H1800\""))
    }

    @Test(
        "the scale ends at a number with few digits",
        arguments: [(0, 1), (0.45, 0.5), (1, 1), (1.1, 1.5), (21, 25), (801, 1000)] as [(Double, Double)])
    func scale(highest: Double, top: Double) {
        #expect(LineChart.roundedUp(highest) == top)
    }
}
