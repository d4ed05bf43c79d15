// A `FileSystem` in memory that loses data as a real disk does, for the simulator and the crash tests.
//
// Writes are visible at once. A file's bytes and size are durable after `synchronizeData`, and names after `syncDirectory`.
// `crash()` decides at random about everything else: each unsynchronized sector of 512 bytes is kept, lost or torn; a file has
// its old size, its new one or one between; in each directory, only the first changes of names survive, none or all of them.
// The same seed and the same calls give the same disk.

import EtcdBase
import EtcdFileIO
import Synchronization

/// A seeded disk in memory.
package final class SimulatedDisk: FileSystem {
    let state: Mutex<DiskState>

    package convenience init(seed: UInt64, faults: DiskFaults = DiskFaults()) {
        self.init(DiskState(random: SeededRandom(seed: seed), faults: faults))
    }

    private init(_ state: sending DiskState) {
        self.state = Mutex(state)
    }

    /// Cuts the power for good: every later call on this disk throws. Returns the disk as the machine finds it when the power
    /// is back. Another `seed` gives another possible result of the same crash.
    package func crash(seed: UInt64? = nil) -> SimulatedDisk {
        SimulatedDisk(
            state.withLock { state in
                state.powerIsOff = true
                if let seed { state.random = SeededRandom(seed: seed) }
                return state.afterPowerFailure()
            }
        )
    }

    /// A disk as it could be found if the power failed now. This disk continues to work.
    package func possibleCrash(seed: UInt64) -> SimulatedDisk {
        SimulatedDisk(
            state.withLock { state in
                var failing = state
                failing.random = SeededRandom(seed: seed)
                return failing.afterPowerFailure()
            }
        )
    }

    /// An independent disk with the same visible files, all of them durable and none open.
    package func copy() -> SimulatedDisk {
        SimulatedDisk(state.withLock { $0.copied() })
    }

    /// The number of changing operations so far: opens that create a file, writes, synchronizations, truncations,
    /// preallocations, renames, removals, new directories.
    package var operationCount: Int { state.withLock { $0.operationCount } }

    /// Whether the power is off. Then every call throws, and the process that uses this disk must be treated as dead, until
    /// `crash` returns the disk after the restart.
    package var powerIsOff: Bool { state.withLock { $0.powerIsOff } }

    package var synchronizationCount: Int { state.withLock { $0.synchronizationCount } }

    package var writeCount: Int { state.withLock { $0.writeCount } }

    /// The names of the changing operations since `startTrace`, such as "write member/wal/0.tmp".
    package var trace: [String] { state.withLock { $0.trace ?? [] } }

    /// The parts of mapped files that were read ahead since `startTrace`. On a real disk, each part would take one or a few
    /// requests.
    package var pagesReadAhead: [(path: String, range: Range<Int>)] { state.withLock { $0.pagesReadAhead ?? [] } }

    package func startTrace() {
        state.withLock { state in
            state.trace = []
            state.pagesReadAhead = []
        }
    }

    /// From now on, reports this percentage of the pages of mapped files as not in memory. The pages are chosen at random for every
    /// query. On a real disk, readers of such pages would have to wait.
    package func reportMissingPages(percent: Int) { state.withLock { $0.missingPagesPercent = percent } }

    package var faults: DiskFaults { state.withLock { $0.faults } }

    /// Replaces the planned faults. Their numbers count from the disk's first operation, not from now.
    package func plan(_ faults: DiskFaults) {
        state.withLock { $0.faults = faults }
    }

    /// Flips one bit (0 to 7) of a file, both in the visible and in the durable state. Returns false if there is no such byte.
    package func flipBit(of path: String, at offset: UInt64, bit: Int) -> Bool {
        state.withLock { state in
            guard let number = state.node(at: path), var node = state.files[number], Int(offset) < node.visible.size
            else {
                return false
            }
            var byte: UInt8 = 0
            _ = withUnsafeMutableBytes(of: &byte) { node.visible.read(into: $0, at: Int(offset)) }
            byte ^= 1 << UInt8(bit)
            withUnsafeBytes(of: byte) { node.write($0, at: Int(offset)) }
            node.durable.setSector(
                Int(offset) / FileContents.sectorSize,
                node.visible.sector(Int(offset) / FileContents.sectorSize)
            )
            state.files[number] = node
            return true
        }
    }

    /// Replaces bytes as a failing disk does: at once, for good, and without counting as an operation. The file keeps its size.
    package func overwrite(_ path: String, at offset: Int, with bytes: [UInt8]) {
        state.withLock { state in
            guard let number = state.node(at: path), var node = state.files[number], offset < node.visible.size, !bytes.isEmpty else {
                return
            }
            let count: Int = min(bytes.count, node.visible.size - offset)
            bytes.prefix(count).withUnsafeBytes { node.write($0, at: offset) }
            for sector in offset / FileContents.sectorSize...(offset + count - 1) / FileContents.sectorSize {
                node.durable.setSector(sector, node.visible.sector(sector))
            }
            state.files[number] = node
        }
    }

    /// Lets reads of this byte's sector fail. A mapping still shows it, so its user has to ask `hasUnreadableSector`.
    package func makeUnreadable(_ path: String, at offset: Int) {
        state.withLock { state in
            guard let number = state.node(at: path), offset < state.files[number]?.visible.size ?? 0 else { return }
            state.files[number]?.unreadableSectors.insert(offset / FileContents.sectorSize)
        }
    }

    package func hasUnreadableSector(_ path: String) -> Bool {
        state.withLock { state in state.node(at: path).flatMap { state.files[$0] }?.unreadableSectors.isEmpty == false }
    }

    /// Empties or removes a file, at once and for good.
    package func lose(_ path: String, keepsName: Bool) {
        state.withLock { state in
            guard let number = state.node(at: path), let (directory, name) = try? state.parent(of: path, "remove") else { return }
            if keepsName {
                state.files[number]?.resize(to: 0)
                state.files[number]?.synchronize()
            } else {
                state.unlink(name, in: directory)
                state.synchronizeNames(of: directory)
            }
        }
    }
}
