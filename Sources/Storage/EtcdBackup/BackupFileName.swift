// The names of the files in a backup. Each name contains the indices of the entries in the file, so that programs can copy and list
// files without reading them. All numbers are sixteen hexadecimal digits.
//
// No name has two contents, because a bucket may refuse to overwrite a file. So the name of a log, or of an encrypted snapshot, ends
// with a further number, its tag. Earlier releases wrote fewer tags.

import Crypto
package import EtcdBase

package enum BackupFileName: Sendable, Hashable {
    /// `snapshot-<applied index>-<digest>.db`. An encrypted one has a tag.
    case snapshot(index: LogIndex, digest: String, isSealed: Bool, tag: UInt64? = nil)
    /// `log-<first index>-<last index>-<digest of the file before it>.entries`. If a file has no entries, its last index is below
    /// its first index.
    case log(first: LogIndex, last: LogIndex, previous: UInt64, isSealed: Bool, tag: UInt64? = nil)
    /// `log-<first index>-<member>-<digest of the file before it>.partial`, while the member writes the file.
    case partialLog(first: LogIndex, member: MemberID, previous: UInt64, isSealed: Bool)
    /// `snapshot-<applied index>-<member>.partial`, while the member writes the file.
    case partialSnapshot(index: LogIndex, member: MemberID, isSealed: Bool)
    /// `abandoned-<history>-<its last index>-<its last time>.note`. The name says everything, so it needs no key.
    case abandonment(history: UInt64, index: LogIndex, time: Int64)

    private static let sealedSuffix = ".sealed"
    /// A tag ends with the first five digits of its history, which places a file that cannot be read.
    private static let historyBits: UInt64 = 20

    /// - Returns: nil for files that do not belong to a backup.
    package init?(_ name: String) {
        func split(_ text: Substring, at separator: Unicode.Scalar) -> [Substring] {
            text.utf8.split(separator: UInt8(ascii: separator), omittingEmptySubsequences: false).map(Substring.init)
        }
        // A file has only one spelling.
        if name.utf8.contains(where: (UInt8(ascii: "A")...UInt8(ascii: "Z")).contains) { return nil }
        let isSealed = name.hasSuffix(Self.sealedSuffix)
        let parts = split(isSealed ? name.dropLast(Self.sealedSuffix.count) : name[...], at: ".")
        let fields = split(parts[0], at: "-")
        let numbers = fields.dropFirst().compactMap { parsePaddedHexadecimal($0) }
        guard parts.count == 2, let kind = fields.first, numbers.count == fields.count - 1 else { return nil }
        switch (kind, parts[1], numbers.count) {
        case ("snapshot", "db", 2...3):
            self = .snapshot(index: numbers[0], digest: String(fields[2]), isSealed: isSealed, tag: numbers.dropFirst(2).first)
        case ("snapshot", "partial", 2): self = .partialSnapshot(index: numbers[0], member: numbers[1], isSealed: isSealed)
        case ("log", "entries", 3...4):
            self = .log(
                first: numbers[0], last: numbers[1], previous: numbers[2], isSealed: isSealed, tag: numbers.dropFirst(3).first)
        case ("log", "partial", 3):
            self = .partialLog(first: numbers[0], member: numbers[1], previous: numbers[2], isSealed: isSealed)
        case ("abandoned", "note", 3) where !isSealed:
            self = .abandonment(history: numbers[0], index: numbers[1], time: Int64(bitPattern: numbers[2]))
        default: return nil
        }
    }

    /// The tag for a file that these bytes tell from all others.
    static func tag(of bytes: Bytes, history: UInt64? = nil) -> UInt64 {
        let hash = BackupDigest(Bytes(Array(SHA256.hash(data: bytes.array)))).number
        // The header of a log file cannot record a zero.
        return max(1, history.map { tag(hash, history: $0) } ?? hash)
    }

    private static func tag(_ hash: UInt64, history: UInt64) -> UInt64 {
        (hash >> historyBits) << historyBits | history >> (64 - historyBits)
    }

    var tag: UInt64? {
        switch self {
        case .snapshot(_, _, _, let tag), .log(_, _, _, _, let tag): tag
        case .partialLog, .partialSnapshot, .abandonment: nil
        }
    }

    /// What the name of a log has of its history, and the same part of a history's identifier.
    var historyPart: UInt64? { isSnapshot ? nil : tag.map { $0 & (1 << Self.historyBits - 1) } }
    static func part(of history: UInt64) -> UInt64 { tag(0, history: history) }

    package func isTagged(with history: UInt64) -> Bool { tag.map { $0 == Self.tag($0, history: history) } ?? false }

    package var isSealed: Bool {
        switch self {
        case .snapshot(_, _, let isSealed, _), .log(_, _, _, let isSealed, _), .partialLog(_, _, _, let isSealed),
            .partialSnapshot(_, _, let isSealed):
            isSealed
        case .abandonment: false
        }
    }

    /// Whether the file is complete and never changes any more.
    package var isFinished: Bool {
        switch self {
        case .snapshot, .log, .abandonment: true
        case .partialSnapshot, .partialLog: false
        }
    }

    package var isSnapshot: Bool { if case .snapshot = self { true } else { false } }

    package var isAbandonment: Bool { if case .abandonment = self { true } else { false } }

    /// The last entry that the file is known to have, or to follow.
    package var lastIndex: LogIndex {
        switch self {
        case .snapshot(let index, _, _, _), .log(_, let index, _, _, _), .partialSnapshot(let index, _, _), .abandonment(_, let index, _):
            index
        case .partialLog(let first, _, _, _): first - min(first, 1)
        }
    }
}

extension BackupFileName: CustomStringConvertible {
    package var description: String {
        func suffix(_ tag: UInt64?) -> String { tag.map { "-" + paddedHexadecimal($0) } ?? "" }
        let name =
            switch self {
            case .snapshot(let index, let digest, _, let tag): "snapshot-\(paddedHexadecimal(index))-\(digest)\(suffix(tag)).db"
            case .log(let first, let last, let previous, _, let tag):
                "log-\(paddedHexadecimal(first))-\(paddedHexadecimal(last))-\(paddedHexadecimal(previous))\(suffix(tag)).entries"
            case .partialLog(let first, let member, let previous, _):
                "log-\(paddedHexadecimal(first))-\(paddedHexadecimal(member))-\(paddedHexadecimal(previous)).partial"
            case .partialSnapshot(let index, let member, _):
                "snapshot-\(paddedHexadecimal(index))-\(paddedHexadecimal(member)).partial"
            case .abandonment(let history, let index, let time):
                "abandoned-\(paddedHexadecimal(history))-\(paddedHexadecimal(index))-\(paddedHexadecimal(UInt64(bitPattern: time))).note"
            }
        return isSealed ? name + Self.sealedSuffix : name
    }
}

/// A finished file of a backup. It never changes any more.
package struct BackupFile: Sendable, Hashable {
    /// A path or the URL of a bucket. All files share its memory.
    package var folder: String
    package var name: BackupFileName
    package var sizeBytes: UInt64
    /// See `StoredObject`. What a member has read of the file before is no longer known to a restore.
    package var mayBeArchived: Bool = false

    package var path: String { folder + "/" + name.description }
    var object: StoredObject { StoredObject(name: name.description, sizeBytes: sizeBytes) }
}
