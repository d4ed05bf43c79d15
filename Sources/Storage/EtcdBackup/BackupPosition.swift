// Positions in a backup: the log that a member writes into a backup is a chain of files, and each file names the end of the one
// before it.

import Crypto
package import EtcdBase

/// The member that writes a backup, and its cluster.
package struct BackupSource: Sendable, Hashable {
    package var clusterID: ClusterID
    package var memberID: MemberID

    package init(clusterID: ClusterID, memberID: MemberID) {
        self.clusterID = clusterID
        self.memberID = memberID
    }
}

/// A SHA-256 hash that identifies a file of a backup.
package struct BackupDigest: Sendable, Hashable, CustomStringConvertible {
    static let byteCount = 32

    package let bytes: Bytes

    package init(_ bytes: Bytes) {
        self.bytes = bytes
    }

    /// The first sixteen hexadecimal digits, as in the names of files.
    package var description: String { paddedHexadecimal(number) }

    /// The first eight bytes.
    var number: UInt64 { bytes.prefix(8).array.reduce(0) { $0 << 8 | UInt64($1) } }
}

/// A time, and what the member had applied by then.
package struct BackupMark: Sendable, Hashable {
    /// Nanoseconds since 1970. Within a file, times do not go back.
    package var time: Int64
    package var index: LogIndex
    /// The store's revision at `index`.
    package var revision: Int64

    package init(time: Int64, index: LogIndex, revision: Int64) {
        self.time = time
        self.index = index
        self.revision = revision
    }
}

/// A full snapshot, as described in the header of each log file that was begun after it.
package struct BackupSnapshot: Sendable, Hashable {
    /// When the snapshot was taken, and what it contains.
    package var mark: BackupMark
    package var digest: BackupDigest
    package var isSealed: Bool
    /// Tells encrypted files of the same database apart.
    package var tag: UInt64?

    package var name: BackupFileName { .snapshot(index: mark.index, digest: digest.description, isSealed: isSealed, tag: tag) }
}

/// The end of a log file, at which the next file of the chain continues.
package struct BackupPosition: Sendable, Hashable {
    package var source: BackupSource
    /// Identifies the chain. A member begins a new chain if its WAL lacks the next entry. The members of a restored cluster also
    /// begin new chains, although their IDs can be those of the old cluster.
    package var chain: BackupDigest
    /// The hash of the last file's entries, and of the digest of the file before it.
    package var digest: BackupDigest
    /// The index and term of the last entry.
    package var index: LogIndex
    package var term: Term
    /// The last mark in the file: a time, and what the member had applied then.
    package var mark: BackupMark
    /// The newest full snapshot of the chain; nil if none is finished yet.
    package var snapshot: BackupSnapshot?
    /// The history of the chain; nil in files of version 1.
    package var lineage: BackupLineage?
    /// Whether the member has found its own data corrupt, now or earlier in the chain.
    package var isCorrupt = false
    /// Whether the cluster had served no client yet when the file was begun.
    package var isBehindGate: Bool = false
    /// Whether the cluster has had users, roles or leases, which no revision shows.
    package var hasUsersOrLeases: Bool = false
    /// The number of the file that begins here, in its chain; 0 in the files of earlier releases.
    package var sequence: UInt64 = 0

    /// The beginning of a new chain, whose first entry follows the one at `mark.index`.
    /// - Parameter mark: the current time, and what the member has applied.
    package static func newChain(_ source: BackupSource, term: Term, mark: BackupMark) -> BackupPosition {
        var hash = SHA256()
        for number in [source.clusterID, source.memberID, mark.index, term, UInt64(bitPattern: mark.time)] {
            withUnsafeBytes(of: number.littleEndian) { hash.update(bufferPointer: $0) }
        }
        let digest = BackupDigest(Bytes(Array(hash.finalize())))
        return BackupPosition(source: source, chain: digest, digest: digest, index: mark.index, term: term, mark: mark, sequence: 1)
    }
}
