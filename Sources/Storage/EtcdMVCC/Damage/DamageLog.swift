// Where all reads of a store report damage. They run on many threads, and some of their callers ignore errors.

import Synchronization

/// The first damage that was found in a store's file. The store and all its views share it.
final class DamageLog: Sendable {
    private let error = Mutex<MVCCError?>(nil)
    /// Set after `error`. The member asks in every iteration.
    private let isDamaged: Atomic<Bool> = Atomic(false)

    var first: MVCCError? { isDamaged.load(ordering: .acquiring) ? error.withLock { $0 } : nil }

    /// Keeps the error if it shows damage, and returns it.
    @discardableResult
    func record(_ found: MVCCError) -> MVCCError {
        guard found.isDamage else { return found }
        error.withLock { $0 = $0 ?? found }
        isDamaged.store(true, ordering: .releasing)
        return found
    }
}

extension Store {
    /// The first damage that a read or a check has found in the file, on any thread; nil if there is none, as far as is known.
    package var damage: MVCCError? { damageLog.first }

    /// Forgets the damage, and whatever existing views will find.
    package mutating func forgetDamage() { damageLog = DamageLog() }
}
