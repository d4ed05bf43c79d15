import EtcdAdmission
import Testing

@testable import EtcdHTTP2

@Suite("Limits of unfinished requests")
struct ConnectionMemoryTests {
    private static let piece = 100 << 10

    /// Adds a piece, unless that is refused.
    private func add(_ connection: inout SharedPool.Account) {
        connection.record(Self.piece)
        if connection.isOverloaded { connection.record(-Self.piece) }
    }

    @Test("the total has a limit, whatever the number of connections", arguments: [100, 2000])
    func total(count: Int) {
        let all = ConnectionMemory()
        var connections = (0..<count).map { _ in all.requests.account() }
        for _ in 0..<40 {
            for index in connections.indices { add(&connections[index]) }
        }
        let total = connections.reduce(0) { $0 + $1.bytes }
        if count == 100 { #expect(total == count * 40 * Self.piece, "four megabytes for each") }
        #expect(total <= 640 << 20)
    }

    @Test("twenty connections that take all they get leave room for a large request")
    func greedy() {
        let all = ConnectionMemory()
        for _ in 0..<20 {
            var connection = all.requests.account()
            for _ in 0..<3000 { add(&connection) }
        }
        var late = all.requests.account()
        late.record(2 << 20)
        #expect(!late.isOverloaded)
    }

    @Test("when unread responses fill their pool, each connection may still have a megabyte")
    func responses() {
        let all = ConnectionMemory()
        var (others, own) = (all.responses.account(), all.responses.account())
        own.record(2 << 20)
        #expect(!own.isOverloaded)
        others.record(256 << 20)
        #expect(own.isOverloaded)
        own.record(-(1 << 20))
        #expect(!own.isOverloaded)
    }

    @Test("the pool for requests shrinks with what the store leaves")
    func shrinking() {
        let all = ConnectionMemory(PoolSizes(memoryBytes: 128 << 20, messageBytes: 2 << 20))
        func admitted() -> Int {
            var connections = (0..<100).map { _ in all.requests.account() }
            for index in connections.indices {
                connections[index].record(1 << 20)
                if connections[index].isOverloaded { connections[index].record(-(1 << 20)) }
            }
            let count = connections.count { $0.bytes > 0 }
            for index in connections.indices { connections[index].record(-connections[index].bytes) }
            return count
        }
        #expect(admitted() == 19)
        all.resizeRequests(PoolSizes(memoryBytes: 50 << 20, messageBytes: 2 << 20))
        #expect(admitted() == 4)
    }

    @Test("the JSON of the largest request fits into the smallest pool")
    func smallest() {
        var connection = ConnectionMemory(PoolSizes(memoryBytes: 1, messageBytes: 2 << 20)).requests.account()
        connection.record(16 << 20 + ServerStream.ownBytes)
        #expect(!connection.isOverloaded)
        connection.record(2 << 20)
        #expect(connection.isOverloaded)
    }

    @Test("near the limit, connections that keep little may still send a request")
    func reserve() {
        let all = ConnectionMemory()
        var (first, second, third, small) = (all.requests.account(), all.requests.account(), all.requests.account(), all.requests.account())
        first.record(200 << 20)
        second.record(200 << 20)
        third.record(160 << 20)
        #expect(first.isOverloaded && third.isOverloaded)
        small.record(2 << 20)
        #expect(!small.isOverloaded)
        first.record(-(200 << 20))
        #expect(!third.isOverloaded)
    }

    @Test("requests on their way to the member borrow what incomplete ones leave")
    func borrowing() {
        var sizes = PoolSizes()
        (sizes.requests, sizes.incompleteRequests) = (8 << 20, 20 << 20)
        let all = ConnectionMemory(sizes)
        var (other, own) = (all.requests.account(), all.requests.account())
        other.record(10 << 20)
        own.record(2 << 20)
        #expect(!own.isOverloaded)
        while all.handed.hasRoom(for: 1 << 20) { all.handed.record(1 << 20) }
        #expect(all.handed.bytes == 12 << 20 && all.handed.hasRoom(for: 10_000))
        own.record(4 << 20)
        #expect(own.isOverloaded)
        all.handed.record(-(12 << 20))
        #expect(!own.isOverloaded)
    }
}
