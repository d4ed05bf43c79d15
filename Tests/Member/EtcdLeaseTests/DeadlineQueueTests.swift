import EtcdBase
import Testing

@testable import EtcdLease

@Suite("Queue of deadlines")
struct DeadlineQueueTests {
    @Test("deadlines come out in order, also from a queue of several chunks that was empty before")
    func order() {
        var (rng, queue) = (SeededRandom(seed: 1), DeadlineQueue())
        for count in [1, 4096, 9000] {
            let times = (0..<count).map { _ in UInt64.random(in: 0..<5000, using: &rng) }
            for (id, time) in times.enumerated() { queue.insert(Instant(nanoseconds: time), LeaseID(id)) }
            var ids: [Int] = []
            while let first = queue.first {
                ids.append(Int(first.id))
                queue.removeFirst()
            }
            #expect(ids == times.indices.sorted { (times[$0], $0) < (times[$1], $1) })
            #expect(queue.count == 0)
        }
    }
}
