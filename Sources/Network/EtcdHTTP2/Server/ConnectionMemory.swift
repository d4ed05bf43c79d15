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

    package init(_ sizes: PoolSizes = PoolSizes()) {
        requests = SharedPool(
            total: sizes.incompleteRequests, hasSurplus: true, least: Limits.smallRequestBytes, most: sizes.incompleteRequestsOfOne)
        responses = SharedPool(total: sizes.reads, hasSurplus: false, least: Limits.smallUnreadBytes, most: Limits.connectionUnreadBytes)
        handed = HandedRequests(total: sizes.requests)
    }

    /// Follows a growing store, or a new limit of memory.
    package func resizeRequests(_ sizes: PoolSizes) {
        requests.total.store(sizes.incompleteRequests, ordering: .relaxed)
        requests.most.store(sizes.incompleteRequestsOfOne, ordering: .relaxed)
        handed.total.store(sizes.requests, ordering: .relaxed)
    }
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
            pool.used.add(unreported, ordering: .relaxed)
        }

        /// Whether the connection keeps more than it may.
        package var isOverloaded: Bool { bytes > pool.least && !pool.admits(own: bytes) }
    }

    fileprivate let total: Atomic<Int>
    /// Whether connections that keep little get a quarter more than the total. While they keep no more, another one may keep `most`.
    private let hasSurplus: Bool
    /// What a connection may keep when the pool is full.
    private let least: Int
    /// What a connection may keep when the pool is empty.
    fileprivate let most: Atomic<Int>
    private let used = Atomic(0)

    fileprivate init(total: Int, hasSurplus: Bool, least: Int, most: Int) {
        self.total = Atomic(total)
        self.hasSurplus = hasSurplus
        self.least = least
        self.most = Atomic(most)
    }

    private func admits(own: Int) -> Bool {
        guard own <= most.load(ordering: .relaxed) else { return false }
        let size: Int = total.load(ordering: .relaxed)
        let all: Int = used.load(ordering: .relaxed)
        let surplus: Int = hasSurplus ? size / 4 : 0
        if hasSurplus, all - own <= surplus { return true }
        return MemoryLimit(total: size, ceiling: size + surplus).admitsConnection(used: all, own: own)
    }

    package func account() -> Account { Account(self) }
}
