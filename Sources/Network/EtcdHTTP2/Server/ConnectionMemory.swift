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

    package init(_ sizes: PoolSizes = PoolSizes()) {
        let total = sizes.incompleteRequests
        requests = SharedPool(MemoryLimit(total: total, ceiling: total + total / 4), least: Limits.smallRequestBytes, most: total / 2)
        responses = SharedPool(
            MemoryLimit(total: sizes.reads, ceiling: sizes.reads), least: Limits.smallUnreadBytes, most: Limits.connectionUnreadBytes)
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
        package var isOverloaded: Bool {
            bytes > pool.least && (bytes > pool.most || !pool.limit.admitsConnection(used: pool.used.load(ordering: .relaxed), own: bytes))
        }
    }

    private let limit: MemoryLimit
    /// What a connection may keep when the pool is full, and when it is empty.
    private let least, most: Int
    private let used = Atomic(0)

    fileprivate init(_ limit: MemoryLimit, least: Int, most: Int) {
        self.limit = limit
        self.least = least
        self.most = most
    }

    package func account() -> Account { Account(self) }
}
