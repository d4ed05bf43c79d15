// The allocator keeps what a thread has freed for that thread, and three threads read catalogs in turn.

import CEtcdSystem
import EtcdBackupWriter

extension RestoreWatch {
    /// Returns free memory to the system if a large catalog was read during `body`.
    func returningMemory<Value>(after body: () throws -> Value) rethrows -> Value {
        let before = largeReadingCount
        defer { if largeReadingCount != before { allocator_trim() } }
        return try body()
    }
}
