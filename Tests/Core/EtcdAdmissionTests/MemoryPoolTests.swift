import EtcdAdmission
import EtcdBase
import Testing

@Suite("Pools of memory")
struct MemoryPoolTests {
    private let meter = AdmissionMeter()

    private func pool(ceiling: Int = .max, reserve: Int = 0) -> MemoryPool {
        MemoryPool(.requestMemory, meter, MemoryLimit(total: 120 << 20, ceiling: ceiling, reserve: reserve), overhead: 0)
    }

    private func fill(_ pool: MemoryPool, _ address: String, bytes: Int = 1 << 20) -> [MemoryPool.Holder] {
        Array(AnyIterator { pool.hold(bytes, for: CallerName(user: nil, address: address)) }.prefix(10_000))
    }

    @Test("one caller may use the total, and further ones their shares up to the ceiling")
    func shares() {
        let pool = pool(ceiling: 200 << 20)
        var held = ["a", "b", "c", "d", "e"].map { fill(pool, $0) }
        #expect(held.map(\.count) == [120, 40, 30, 10, 0])
        #expect(meter.counts[.requestMemory].refusals == 5 && meter.counts[.requestMemory].lastRefused?.address == "e")
        held = []
        #expect(pool.bytes == 0)
    }

    @Test("shares follow the weights, also after these have changed")
    func weights() {
        let pool = pool()
        var held = [fill(pool, "a"), fill(pool, "b")]
        var rule = ClientLimits.Rule()
        (rule.address, rule.weight) = ("b", 10)
        pool.rules = ClientLimits([rule])
        held += [fill(pool, "b"), fill(pool, "c")]
        #expect(held.map(\.count) == [120, 40, 60, 9])
    }

    @Test("large requests leave the reserve to small ones, and an empty pool admits any size")
    func sizes() {
        let pool = pool(reserve: 1 << 20)
        #expect(fill(pool, "a", bytes: 1 << 30).count == 1)
        #expect([fill(pool, "a"), fill(pool, "a", bytes: 1 << 10)].map(\.count) == [120, 1024])
    }

    @Test("above the ceiling, work of an unknown size goes on only for callers that use nothing")
    func unknownSizes() {
        let pool = pool(ceiling: 200 << 20)
        let accounts = ["a", "b", "c"].map { pool.account(of: CallerName(user: nil, address: $0)) }
        accounts[0].add(150 << 20)
        accounts[1].add(1)
        #expect(accounts.map(\.hasRoom) == [false, true, true])
        accounts[0].add(150 << 20)
        #expect(accounts.map(\.hasRoom) == [false, false, true])
    }
}
