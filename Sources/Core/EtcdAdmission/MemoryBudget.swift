// Divides a limit of memory between the store, the pools and one large response.

/// `storeBytes` is what a member cannot free: its key index, leases, watchers and users. The pools share the rest.
package struct MemoryBudget: Sendable, Equatable {
    /// How full the store is. The order is that of growth.
    package enum Level: Sendable, Comparable {
        case low
        case filling
        case refusesNewKeys
        /// A start would soon be impossible.
        case refusesPuts
    }

    /// The process is killed above this. Without such a limit, nothing is refused for memory.
    package let limitBytes: Int?
    /// What the pools are sized for. The cgroup's `memory.high` can make it less than the limit.
    package let sizingBytes: Int
    private let messageBytes: Int
    private let readBytes: Int?

    /// - Parameters:
    ///   - messageBytes: the largest allowed request.
    ///   - readBytes: `--read-memory-budget`, if it is set.
    package init(limitBytes: Int? = nil, highBytes: Int? = nil, messageBytes: Int = 0, readBytes: Int? = nil) {
        self.limitBytes = limitBytes
        sizingBytes = min(limitBytes ?? .max, highBytes ?? .max)
        self.messageBytes = messageBytes
        self.readBytes = readBytes
    }

    package var isLimited: Bool { sizingBytes < .max }

    package func pools(storeBytes: Int = 0) -> PoolSizes {
        var pools = PoolSizes(memoryBytes: max(0, sizingBytes - storeBytes), messageBytes: messageBytes)
        pools.reads = readBytes ?? pools.reads
        return pools
    }

    /// The parts of responses and events, which a burst of requests may borrow. Unlike those pools, it has no least size.
    package func lentBytes(storeBytes: Int) -> Int {
        max(0, sizingBytes - Limits.programBytes - storeBytes) / (Limits.fullSizeMemoryBytes / (2 * Limits.readMemoryBytes))
    }

    /// What the program and the smallest pools leave.
    private var roomBytes: Int? { limitBytes.map { max($0 - Limits.programBytes, $0 / 2) } }

    /// The size of the store at which a level begins; nil without a limit.
    package func threshold(of level: Level) -> Int? {
        let percent: Int =
            switch level {
            case .low: 0
            case .filling: Limits.storeWarningPercent
            case .refusesNewKeys: Limits.storeNewKeysPercent
            case .refusesPuts: Limits.storePutsPercent
            }
        return roomBytes.map { $0 / 100 * percent }
    }

    package func level(storeBytes: Int) -> Level {
        func isReached(_ level: Level) -> Bool { storeBytes >= threshold(of: level) ?? .max }
        guard isReached(.filling) else { return .low }
        return isReached(.refusesPuts) ? .refusesPuts : isReached(.refusesNewKeys) ? .refusesNewKeys : .filling
    }

    /// Whether the store is well beyond the size at which all puts are refused.
    package func isOverfull(storeBytes: Int) -> Bool { roomBytes.map { storeBytes > $0 / 100 * Limits.storeOverfullPercent } ?? false }

    /// What has to be set aside for the end of a lease, beyond the memory that stays free beside a full store.
    /// - Parameter endBytes: what the end needs.
    package func reserve(forLeaseEnd endBytes: Int) -> Int {
        roomBytes.map { max(0, endBytes - $0 / 100 * (100 - Limits.storePutsPercent)) } ?? 0
    }

    /// What all watchers together may use; nil without a limit.
    /// - Parameter otherBytes: the rest of the store.
    package func watcherBytesMax(otherBytes: Int) -> Int? {
        guard let percent = roomBytes.map({ $0 / 100 }) else { return nil }
        return max(percent * Limits.storeWatchersPercent - otherBytes, percent * Limits.watcherReservePercent)
    }

    /// What files in a tmpfs may take. Like the store, they cannot be freed, so both together stop where new keys do.
    package func fileBytesMax(storeBytes: Int) -> Int { threshold(of: .refusesNewKeys).map { max(0, $0 - storeBytes) } ?? .max }

    /// The largest response that fits while the pools are empty; nil without a limit. The largest value can always be read.
    package func responseBytesMax(storeBytes: Int) -> Int? { roomBytes.map { max($0 - storeBytes, 4 * min(messageBytes, .max / 4)) } }
}
