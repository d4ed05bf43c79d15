// Memory that callers share, with one rule: above the total, only those below an equal share go on.

package import EtcdBase

/// The sizes of a pool, and its rule. It has no state, so threads that share only counters can use it, too.
package struct MemoryLimit: Sendable {
    /// Up to this, anybody may use any amount.
    package var total: Int
    /// No request of a known size is admitted beyond this. Work of an unknown size goes on only for callers that use nothing, so that
    /// clients which do not read cannot stop the others for ever.
    package var ceiling: Int
    /// Requests up to `Limits.smallRequestBytes` may exceed both by this much, so that a flood of large ones does not block them.
    package var reserve: Int

    package init(total: Int, ceiling: Int = .max, reserve: Int = 0) {
        self.total = total
        self.ceiling = ceiling
        self.reserve = reserve
    }

    /// An empty pool admits one request of any size, because the configuration may allow requests that are larger than the pool.
    /// - Parameters:
    ///   - bytes: 0 if the size is not known yet.
    ///   - own: the caller's part of `used`.
    ///   - weights: the sum for all callers that use memory. One more share is kept for a caller that has yet to come.
    package func admits(_ bytes: Int, used: Int, own: Int, weight: Int = 1, weights: Int) -> Bool {
        let needed = used + bytes - (bytes <= Limits.smallRequestBytes ? reserve : 0)
        if used == 0 || needed <= total { return true }
        return own + bytes <= (needed > ceiling ? 0 : total / (weights + (own == 0 ? weight : 1)) * weight)
    }

    /// Whether a connection may keep what it has. A client can open any number of them, and with equal shares three would reach the
    /// ceiling. So ever more shares are kept for connections that have yet to come, the less is left.
    package func admitsConnection(used: Int, own: Int) -> Bool {
        admits(0, used: used, own: own, weights: Limits.connectionShares * min(used, total) / max(1, ceiling - used))
    }
}

/// Confined to one thread.
package final class MemoryPool {
    /// One caller's part of the pool. It exists as long as anything holds it, so that connections need not look it up for each call.
    package final class Account {
        package let caller: CallerName
        package private(set) var bytes = 0
        fileprivate let pool: MemoryPool
        fileprivate var weight: Int {
            didSet { if bytes > 0 { pool.weights += weight - oldValue } }
        }

        fileprivate init(_ caller: CallerName, _ pool: MemoryPool) {
            self.caller = caller
            self.pool = pool
            weight = pool.rules.weight(of: caller)
        }

        deinit {
            add(-bytes)
            pool.accounts[caller] = nil
        }

        /// Whether the caller may use further memory, whose size is not known yet.
        package var hasRoom: Bool { admits(0) }

        fileprivate func admits(_ added: Int) -> Bool {
            pool.limit.admits(added, used: pool.bytes, own: bytes, weight: weight, weights: pool.weights)
        }

        /// Counts memory that exists already. A negative number frees it.
        package func add(_ change: Int) {
            if (bytes > 0) != (bytes + change > 0) { pool.weights += change > 0 ? weight : -weight }
            bytes += change
            pool.bytes += change
        }

        /// - Returns: nil if the request is refused. The meter has then counted it.
        package func reserve(_ requestBytes: Int, mayRefuse: Bool = true) -> Reservation? {
            let bytes = requestBytes + pool.overhead
            if !mayRefuse || admits(bytes) { return Reservation(self, bytes: bytes) }
            pool.meter.refuse(caller, for: pool.resource)
            return nil
        }
    }

    /// Memory that is freed with this value, and therefore exactly once.
    package struct Reservation: ~Copyable {
        private let account: Account
        private let bytes: Int

        fileprivate init(_ account: Account, bytes: Int) {
            account.add(bytes)
            self.account = account
            self.bytes = bytes
        }

        deinit { account.add(-bytes) }
    }

    /// Keeps a reservation for a value in a collection, which must be copyable.
    package final class Holder {
        private let reservation: Reservation

        package init?(_ reservation: consuming Reservation?) {
            guard let reservation else { return nil }
            self.reservation = reservation
        }
    }

    /// An account removes its entry when it ends.
    private struct Entry { unowned let account: Account }

    package private(set) var bytes = 0
    /// The source of the callers' weights.
    package var rules = ClientLimits() {
        didSet { for (caller, entry) in accounts { entry.account.weight = rules.weight(of: caller) } }
    }
    package var limit: MemoryLimit
    private let overhead: Int
    private let resource: Resource
    private let meter: AdmissionMeter
    private var weights = 0
    private var accounts: [CallerName: Entry] = [:]

    /// - Parameter overhead: the memory that each reservation needs besides its request.
    package init(_ resource: Resource, _ meter: AdmissionMeter, _ limit: MemoryLimit, overhead: Int = Limits.callBytes) {
        self.resource = resource
        self.meter = meter
        self.limit = limit
        self.overhead = overhead
    }

    package func checkInvariants() throws(BrokenInvariant) {
        var (usedBytes, usedWeights) = (0, 0)
        for entry in accounts.values where entry.account.bytes != 0 {
            try invariant("No caller frees more than it has used.", entry.account.bytes > 0)
            usedBytes += entry.account.bytes
            usedWeights += entry.account.weight
        }
        try invariant("A pool's bytes are those of its callers.", bytes == usedBytes)
        try invariant("Only callers that use memory have a share of a pool.", weights == usedWeights)
    }

    /// Whether any caller may lack room.
    package var isFull: Bool { bytes > limit.total }

    package func account(of caller: CallerName) -> Account {
        if let entry = accounts[caller] { return entry.account }
        let account = Account(caller, self)
        accounts[caller] = Entry(account: account)
        return account
    }

    /// - Returns: nil if the request is refused.
    package func hold(_ requestBytes: Int, for caller: CallerName) -> Holder? { Holder(account(of: caller).reserve(requestBytes)) }
}

extension ClientLimits {
    package func weight(of caller: CallerName) -> Int { max(1, rule(for: caller)?.weight ?? 1) }
}
