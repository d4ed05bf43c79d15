// The file `member/history`: which history a member's log belongs to, and which one this history continues.
//
// A history is named after the first request in its log, because each request has a unique identifier. Every member notes this request
// before its WAL drops it, also one that writes no backups. A member that has joined with a snapshot learns it from the others.

import Crypto
package import EtcdBase
package import EtcdRaftMessages
import EtcdWireFormat

package struct HistoryNote: Sendable, Hashable {
    /// The earliest request that a member knows of. It is the first one, unless all WALs had dropped that before a member noted it.
    private var origin: RequestIdentity?
    /// The histories that the cluster comes from. The last one was restored. Empty if there is none, or if the restore did not know it.
    private(set) var continued: [BackupLineage.Predecessor] = []

    package init() {}

    /// The note of a member whose log has these entries.
    package init(entries: [Entry]) { origin = entries.lazy.compactMap(\.fingerprint).first }

    /// The note of a cluster that is restored from the backups of `history`.
    package init(
        continuing history: BackupHistory, among histories: [BackupHistory] = [], to target: RestoreTarget = .newest,
        isAutomatic: Bool = false
    ) {
        self.init(after: histories.inheritance(from: history), parent: history.id, at: history.lastIndex)
        // A time beyond the end asks for everything, also for what another member's backup has.
        let hadTarget = if case .time(let time) = target { time < history.lastTime } else { target != .newest }
        continued[continued.count - 1].hadTarget = hadTarget
        continued[continued.count - 1].time = history.lastTime
        continued[continued.count - 1].isByHand = !isAutomatic
    }

    /// The note of a cluster that is made from the log of a member, which ends at `index`.
    /// - Parameter history: that of the log, if the backup has told it.
    package init(continuing other: HistoryNote, as history: UInt64? = nil, at index: LogIndex) {
        self = (history ?? other.id).map { HistoryNote(after: other.continued, parent: $0, at: index) } ?? HistoryNote()
    }

    private init(after earlier: [BackupLineage.Predecessor], parent: UInt64, at index: LogIndex) {
        continued = earlier.suffix(BackupLineage.predecessorsMax - 1)
        continued.append(.init(id: parent, index: index, fork: .init(restored: index, seen: index), isByHand: true))
    }

    /// The entry of a revision is known only when the log has been applied.
    package mutating func restored(upTo index: LogIndex) {
        if !continued.isEmpty { continued[continued.count - 1].fork?.restored = index }
    }

    /// The identifier that follows from the origin; nil if that is unknown.
    package var id: UInt64? {
        guard let origin else { return nil }
        return BackupDigest(Bytes(Array(SHA256.hash(data: encodedPair(origin.index, origin.value).array)))).number
    }

    /// Adds what another member of the cluster, or this member's log, knows. The order of the calls does not matter.
    package mutating func merge(_ other: HistoryNote) {
        origin = [origin, other.origin].compactMap { $0 }.min { ($0.index, $0.value) < ($1.index, $1.value) }
        // An earlier release passes the note on without its fork.
        if continued.last?.fork == nil, !other.continued.isEmpty { continued = other.continued }
    }

    /// Takes the origin of a log that has all entries from the first on. A note with another origin is left over from an earlier log.
    package mutating func correct(by whole: HistoryNote) {
        if origin != whole.origin, origin != nil { continued = [] }
        origin = whole.origin
    }

    /// - Parameter others: the notes of the other members, which count only if the log lacks its beginning.
    package mutating func settle(by log: (note: HistoryNote, isWhole: Bool), others: [HistoryNote]) {
        if log.isWhole { correct(by: log.note) } else { for other in [log.note] + others { merge(other) } }
    }

    // MARK: The file

    private static let checksumBytes = 4

    package var encoded: Bytes {
        var writer = WireWriter()
        if let origin { writer.explicit(1, encodedPair(origin.index, origin.value)) }
        for predecessor in continued { writer.explicit(2, predecessor.encoded) }
        let checksum = CRC32C.checksum(writer.bytes)
        writer.array += (0..<Self.checksumBytes).map { UInt8(truncatingIfNeeded: checksum >> (8 * $0)) }
        return writer.bytes
    }

    /// - Returns: nil if the bytes are damaged.
    package init?(decoding bytes: Bytes) {
        let end = bytes.count - Self.checksumBytes
        guard end >= 0, CRC32C.checksum(bytes.prefix(end)) == bytes.littleEndian32(at: end) else { return nil }
        var reader = WireReader(bytes.prefix(end))
        do throws(WireError) {
            while let field = try reader.next() {
                switch field.number {
                case 1:
                    let (index, value) = try decodedPair(try reader.bytes(field))
                    origin = RequestIdentity(index: index, value: value)
                case 2: continued.append(try .init(decoding: try reader.bytes(field)))
                default: try reader.skip(field)
                }
            }
        } catch {
            return nil
        }
    }
}
