// Returns freed memory to the system. The C library does not do this for free memory that lies between blocks in use. A member
// that once had gigabytes of large values in its log would therefore stay that large.

import CEtcdSystem
import EtcdAdmission
import EtcdProfiling

enum FreeMemory {
    /// Less free memory than this is not returned to the system: the scan of the heap would cost more than it gains.
    private static let surplusBytesMin: UInt64 = 64 << 20
    /// While the member is busy, free memory is returned only up to this size. Returning it locks the allocator, for up to a tenth
    /// of a second for two gigabytes, so larger amounts wait until the member is idle.
    private static let busySurplusBytesMax: UInt64 = 512 << 20
    /// Memory is short if less than this is left of the limit.
    static let shortBytes: Int = 128 << 20

    /// Makes the allocator return blocks of 4 MiB or more to the system as soon as they are freed, such as long lists. Single large
    /// values reuse their memory, because fresh pages cost more than filling them.
    ///
    /// A small limit gets fewer heaps, which keep less free memory. It also returns smaller blocks, because each heap would
    /// otherwise keep the most that a flood of large values has ever needed of it.
    static func configure(memoryBytes: Int) {
        let blockBytes: Int = min(max(memoryBytes / 512, 128 << 10), 4 << 20)
        allocator_map_large_blocks(Int32(blockBytes), Int32(min(max(memoryBytes / 128, 1 << 20), 8 << 20)))
        if memoryBytes < .max { allocator_limit_arenas(Int32(min(max(memoryBytes / Limits.loopMemoryBytes * 2, 4), 64))) }
    }

    static func giveBackAll() { allocator_trim() }

    /// Large blocks cannot reuse what a delete or a compaction has freed. Near the limit, that must not wait for the next cleaning step.
    static func isShort(ownBytes: Int, limitBytes: Int) -> Bool { limitBytes - ownBytes < min(shortBytes, limitBytes / 2) }

    /// Returns free memory to the system if there is much of it.
    static func giveBack(isIdle: Bool, memoryBytes: Int) {
        guard let unused = ProcessMemory.unused() else { return }
        guard unused.bytes >= min(max(surplusBytesMin, unused.used / 4), UInt64(memoryBytes / 16)) else { return }
        if isIdle || unused.bytes <= busySurplusBytesMax { allocator_trim() }
    }
}
