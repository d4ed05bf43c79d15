import EtcdBase
import Testing

@testable import EtcdAdmission

@Suite("The queue of waiting work")
struct WorkQueueTests {
    private let meter = AdmissionMeter()

    /// Removes the next requests. Each costs 1, unless `cost` says otherwise.
    private func take(_ count: Int, from queue: WorkQueue<String, Int>, cost: (String) -> Int = { _ in 1 }) -> [String] {
        (0..<count).compactMap { _ in
            guard let (caller, element) = queue.popFirst() else { return nil }
            queue.charge(cost(caller))
            return "\(caller)\(element)"
        }
    }

    private func fill(_ queue: WorkQueue<String, Int>, _ caller: String, _ count: Int) {
        for number in 0..<count { queue.append(number, for: caller) }
    }

    @Test("callers take turns, and each gets its requests in order")
    func turns() {
        let queue = WorkQueue<String, Int>(.log, meter)
        fill(queue, "a", 5)
        fill(queue, "b", 2)
        fill(queue, "c", 1)
        #expect(take(8, from: queue) == ["a0", "b0", "c0", "a1", "b1", "a2", "a3", "a4"])
        #expect(queue.isEmpty && queue.popFirst() == nil)
    }

    @Test("a caller with expensive requests gets fewer turns")
    func costs() {
        let queue = WorkQueue<String, Int>(.log, meter)
        fill(queue, "dear", 10)
        fill(queue, "cheap", 10)
        let order = take(10, from: queue) { $0 == "dear" ? 4 : 1 }
        #expect(order == ["dear0", "cheap0", "cheap1", "cheap2", "cheap3", "dear1", "cheap4", "cheap5", "cheap6", "cheap7"])
    }

    @Test("a caller pays for an expensive request even if it sends the next one only after that")
    func debts() {
        let queue = WorkQueue<String, Int>(.log, meter)
        fill(queue, "many", 10)
        queue.append(0, for: "dear")
        #expect(take(2, from: queue) { $0 == "dear" ? 4 : 1 } == ["many0", "dear0"])
        queue.append(1, for: "dear")
        #expect(take(5, from: queue) == ["many1", "many2", "many3", "many4", "dear1"])
    }

    @Test("a new caller goes before those with many requests, and idle time gives no advantage")
    func newcomers() {
        let queue = WorkQueue<String, Int>(.log, meter)
        fill(queue, "many", 100)
        _ = take(50, from: queue)
        fill(queue, "new", 3)
        #expect(take(4, from: queue) == ["new0", "many50", "new1", "many51"])
    }

    @Test("ever new callers neither stop an older one nor pile up")
    func endlessNewcomers() {
        let queue = WorkQueue<String, Int>(.log, meter)
        fill(queue, "old", 1000)
        var served = 0
        for number in 0..<300 {
            fill(queue, "new \(number)", 1)
            while take(1, from: queue).first?.hasPrefix("old") == true { served += 1 }
        }
        #expect(served > 20 && queue.shares.count < 20)
    }

    @Test("a caller's connections take turns, and one that cannot go on is skipped")
    func connections() {
        let queue = WorkQueue<String, Int>(.log, meter)
        let connections = [ObjectIdentifier(Int.self), ObjectIdentifier(String.self), ObjectIdentifier(Bool.self)]
        for number in [0, 1, 10, 11, 20, 21] { queue.append(number, for: "a", connection: connections[number / 10]) }
        #expect(Array(AnyIterator { queue.popFirst { $1 != 0 }?.element }) == [10, 20, 11, 21])
        #expect(take(3, from: queue) == ["a0", "a1"])
    }

    @Test("a caller saves up nothing while it is skipped")
    func skipped() {
        let queue = WorkQueue<String, Int>(.log, meter)
        for caller in ["a", "b"] { fill(queue, caller, 100) }
        for _ in 0..<50 { _ = queue.popFirst { caller, _ in caller == "b" } }
        #expect(take(5, from: queue) == ["a0", "a1", "b50", "a2", "b51"])
    }

    @Test("the meter has the length and the sum of all waits, however work leaves")
    func metering() {
        do {
            let queue = WorkQueue<String, Int>(.log, meter)
            fill(queue, "a", 5)
            meter.advance(to: Instant(nanoseconds: 1_000_000_000))
            #expect(take(1, from: queue) == ["a0"] && queue.removeAll { $0 % 2 == 1 } == [1, 3])
            meter.advance(to: Instant(nanoseconds: 3_000_000_000))
            #expect(meter.counts[.log].waiting == 2 && take(1, from: queue) == ["a2"])
        }
        #expect(meter.counts[.log].waiting == 0 && meter.counts[.log].waitedSeconds == 9)
    }

    @Test("urgent requests go before the others of their caller only")
    func urgent() {
        let queue = WorkQueue<String, Int>(.log, meter)
        fill(queue, "a", 3)
        fill(queue, "b", 2)
        queue.append(9, for: "a", isUrgent: true)
        #expect(take(6, from: queue) == ["a9", "b0", "a0", "b1", "a1", "a2"])
    }

    @Test("nothing is kept of callers that do not wait, and sizes are those of waiting requests")
    func memory() {
        let queue = WorkQueue<Int, Int>(.log, meter)
        for caller in 0..<10_000 { queue.append(0, for: caller, size: 7) }
        queue.append(1, for: 5, size: 3)
        #expect(queue.waiting(of: 5).size == 10)
        var order: [Int] = []
        while let (caller, _) = queue.popFirst() {
            queue.charge(1)
            order.append(caller)
        }
        #expect(order == Array(0..<10_000) + [5])
        #expect(queue.waiting(of: 5).size == 0 && queue.shares.isEmpty)
    }

    @Test("in the long run, callers with requests all the time get equal shares", arguments: 1...5)
    func shares(seed: UInt64) {
        let queue = WorkQueue<Int, Int>(.log, meter)
        var rng = SeededRandom(seed: seed)
        let costs = (0..<8).map { _ in Int.random(in: 1...50, using: &rng) }
        for caller in costs.indices { for number in 0..<2 { queue.append(number, for: caller) } }
        var used = costs.map { _ in 0 }
        for number in 0..<20_000 {
            guard let (caller, _) = queue.popFirst() else { break }
            queue.append(number, for: caller)
            queue.charge(costs[caller])
            used[caller] += costs[caller]
        }
        // Nobody is ahead by more than one request.
        #expect((used.max() ?? 0) - (used.min() ?? 0) <= 50)
    }
}
