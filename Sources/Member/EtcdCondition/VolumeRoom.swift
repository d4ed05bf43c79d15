// What a member's volumes can still hold, and the finding about it.

package struct VolumeRoom: Sendable, Equatable {
    /// For the writes between two measurements, for the pages above changed rows, and for Raft's snapshot files.
    package static let reservedBytes: Int = 8 << 20
    /// With less room than this, a put of the default maximal size does not fit.
    package static let fullBytes: Int = 5 << 20

    /// What growing writes may still take; negative if the reserve is in use.
    package let bytes: Int
    /// Whether the volume will be full long before the quota is reached.
    package let isFilling: Bool
    /// The size of the files that count towards a limit of memory, because they are in a tmpfs.
    package let memoryBytes: Int
    private let detail: String

    /// - Parameters:
    ///   - freeBytes: on the volume of the database.
    ///   - totalBytes: the size of that volume. A tiny one has a smaller reserve, so that it is below those of logs and backups.
    ///   - logFreeBytes: on that of the WAL; nil if it is the same one.
    ///   - logBytes: what the WAL's files take, with a prepared segment. All but the last segment count as `segmentBytes`.
    ///   - keptSegments: how many segments a purge leaves on a nearly full volume.
    ///   - needsSegment: whether the WAL will soon need a segment that is not allocated.
    ///   - quotaBytes: 0 if there is none.
    package init(
        freeBytes: Int, totalBytes: Int, logFreeBytes: Int?, databaseBytes: Int, logBytes: Int, segmentBytes: Int, keptSegments: Int,
        needsSegment: Bool, quotaBytes: Int, memoryBytes: Int = 0
    ) {
        self.memoryBytes = memoryBytes
        let next: Int = needsSegment ? segmentBytes : 0
        let reserve: Int = min(Self.reservedBytes, totalBytes / 50)
        // Writes need a new segment from time to time, before an old one is purged.
        let cycle: Int = segmentBytes + Self.reservedBytes
        let logNeeds: Int
        let forLog: Int
        let spare: Int
        if let logFreeBytes {
            logNeeds = next
            forLog = logFreeBytes
            spare = freeBytes - Self.reservedBytes
            bytes = min(freeBytes - reserve, needsSegment ? logFreeBytes - cycle : .max)
        } else {
            // Members allocate and purge segments at different moments. If that changed their room, a quorum could take writes for which
            // another member has no space. So the kept segments and the next one always count, unless the volume can never hold them.
            let share: Int = min(keptSegments + 1, (totalBytes - 2 * Self.reservedBytes) / segmentBytes) * segmentBytes
            let restOfLast: Int = (segmentBytes - logBytes % segmentBytes) % segmentBytes
            logNeeds = max(share - logBytes, restOfLast + next)
            forLog = freeBytes - logNeeds
            spare = forLog - cycle
            bytes = forLog - reserve
        }
        let fillsBeforeQuota: Bool = quotaBytes == 0 || spare < quotaBytes - databaseBytes
        isFilling = bytes < Self.fullBytes || forLog < cycle || fillsBeforeQuota && spare < databaseBytes / 4
        let log: String = logFreeBytes.map { ", \($0 >> 20) MiB free for the WAL" } ?? ""
        let kept: String = logNeeds >> 20 > 0 ? ", and the WAL needs another \(logNeeds >> 20) MiB" : ""
        let memory: String = memoryBytes > 0 ? "; a tmpfs has only the room that the memory limit leaves" : ""
        detail = "\(freeBytes >> 20) MiB free\(log)\(kept); database \(databaseBytes >> 20) MiB, WAL \(logBytes >> 20) MiB\(memory)"
    }

    package var isFull: Bool { bytes < Self.fullBytes }

    /// - Parameters:
    ///   - refusesWrites: whether too few voters have room.
    ///   - revision: nil if a compaction has nothing to remove.
    package func finding(refusesWrites: Bool, revision: Int64?) -> Finding? {
        guard isFilling else { return nil }
        let circumstances: Circumstances = Circumstances(revision: revision)
        if refusesWrites, isFull {
            return Finding(.volumeFull, cause: "its volume is full, so writes that need room are refused", detail: detail, circumstances)
        }
        return Finding(.volumeFilling, cause: "its volume is nearly full", detail: detail, circumstances)
    }
}
