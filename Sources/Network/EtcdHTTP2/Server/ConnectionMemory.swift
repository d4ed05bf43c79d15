// The memory that connections keep for their clients. Event loops share nothing but a counter for each pool.

package import EtcdAdmission
import Synchronization

package struct ConnectionMemory: Sendable {
    /// Requests that are incomplete or wait. Beyond the limit they are refused: waiting for the rest of each could last for ever.
    package let requests: SharedPool
    /// Complete responses over HTTP/2 that clients have not read. Beyond the limit, their further requests wait.
    ///
    /// The member counts its large responses as well, to hold back the calls that it has already. It knows nothing of small responses,
    /// of pages, or of the size of JSON, and a proxy has no member.
    let responses: SharedPool
    package let handed: HandedRequests
    /// For `LargeRequests`. The member takes this much without borrowing.
    let largeRequests: PoolCounter

    /// Whether a limit of memory has shrunk the pools. Otherwise they hold a burst, and large requests save a round trip.
    package var slowsBursts: Bool { largeRequests.total < Limits.requestMemoryBytes / 2 }

    package init(_ sizes: PoolSizes = PoolSizes()) {
        let incomplete: PoolCounter = PoolCounter(total: sizes.incompleteRequests)
        largeRequests = PoolCounter(total: sizes.requests / 2)
        handed = HandedRequests(PoolCounter(total: sizes.requests), lender: incomplete)
        requests = SharedPool(
            incomplete, hasSurplus: true, least: Limits.smallRequestBytes, most: sizes.incompleteRequestsOfOne, borrower: handed)
        responses = SharedPool(
            PoolCounter(total: sizes.reads), hasSurplus: false, least: Limits.smallUnreadBytes, most: Limits.connectionUnreadBytes)
    }

    /// Follows a growing store, or a new limit of memory.
    package func resizeRequests(_ sizes: PoolSizes) {
        requests.counter.total = sizes.incompleteRequests
        requests.most.store(sizes.incompleteRequestsOfOne, ordering: .relaxed)
        handed.resize(sizes.requests)
        largeRequests.total = sizes.requests / 2
    }

    /// The requests that the member has not seen yet.
    package var requestBytes: Int { requests.counter.used + handed.bytes }
}

/// The size of a pool, and what all event loops use of it.
final class PoolCounter: Sendable {
    private let totalBytes: Atomic<Int>
    private let usedBytes: Atomic<Int> = Atomic(0)

    init(total: Int) { totalBytes = Atomic(total) }

    var total: Int {
        get { totalBytes.load(ordering: .relaxed) }
        set { totalBytes.store(newValue, ordering: .relaxed) }
    }

    var used: Int { usedBytes.load(ordering: .relaxed) }

    func add(_ change: Int) { usedBytes.add(change, ordering: .relaxed) }
}

package final class SharedPool: Sendable {
    /// One connection's part of the pool. Its owner has to free all bytes before it ends.
    package struct Account {
        private let pool: SharedPool
        package private(set) var bytes = 0
        /// What the pool knows of `bytes`. Small changes are collected, because every call causes some, and a shared counter is slow.
        private var reported = 0

        fileprivate init(_ pool: SharedPool) { self.pool = pool }

        /// A negative number frees memory.
        package mutating func record(_ change: Int) {
            bytes += change
            let unreported = bytes - reported
            guard bytes == 0 ? unreported != 0 : abs(unreported) > Limits.smallRequestBytes else { return }
            reported = bytes
            pool.counter.add(unreported)
        }

        /// Whether the connection keeps more than it may.
        package var isOverloaded: Bool { bytes > pool.least && !pool.admits(own: bytes) }
    }

    fileprivate let counter: PoolCounter
    /// Whether connections that keep little get a quarter more than the total. While they keep no more, another one may keep `most`.
    private let hasSurplus: Bool
    /// What a connection may keep when the pool is full.
    private let least: Int
    /// What a connection may keep when the pool is empty.
    fileprivate let most: Atomic<Int>
    private let borrower: HandedRequests?

    fileprivate init(_ counter: PoolCounter, hasSurplus: Bool, least: Int, most: Int, borrower: HandedRequests? = nil) {
        self.counter = counter
        self.borrower = borrower
        self.hasSurplus = hasSurplus
        self.least = least
        self.most = Atomic(most)
    }

    private func admits(own: Int) -> Bool {
        guard own <= most.load(ordering: .relaxed) else { return false }
        let size: Int = counter.total
        let all: Int = counter.used + (borrower?.borrowedBytes ?? 0)
        let surplus: Int = hasSurplus ? size / 4 : 0
        if hasSurplus, all - own <= surplus { return true }
        return MemoryLimit(total: size, ceiling: size + surplus).admitsConnection(used: all, own: own)
    }

    package func account() -> Account { Account(self) }
}
