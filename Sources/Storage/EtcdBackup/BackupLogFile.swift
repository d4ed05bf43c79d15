// What a catalog knows of a log file. Three members upload 360,000 in a week, and most begin where the one before ends. So such files
// share one description, and each adds only its own end.

import EtcdBase

/// The whole description of one file.
struct LogSummary: Sendable, Equatable {
    var file: BackupFile
    var start: BackupPosition
    var end: BackupPosition
    var firstTime: Int64?
}

/// A log file with the positions at its beginning and end.
package struct BackupLogFile: Sendable {
    private let shared: SharedRun
    private let number: Int32
    /// Whether some entries in the file cannot be read. `start` and `end` are known anyway.
    package var isDamaged: Bool = false

    private final class SharedRun: Sendable {
        let run: LogRun
        init(_ run: LogRun) { self.run = run }
    }

    static func files(of runs: [LogRun]) -> [BackupLogFile] {
        var files: [BackupLogFile] = []
        files.reserveCapacity(runs.reduce(0) { $0 + $1.count })
        for shared in runs.map(SharedRun.init) {
            for number in 0..<shared.run.count { files.append(BackupLogFile(shared: shared, number: Int32(number))) }
        }
        return files
    }

    package var file: BackupFile { shared.run.file(Int(number)) }
    package var start: BackupPosition { shared.run.start(Int(number)) }
    package var end: BackupPosition { shared.run.end(Int(number)) }
    /// The time of the file's first mark; nil if it has none.
    package var firstTime: Int64? { shared.run.firstTime(Int(number)) }
    /// False if a member is writing the file, or was writing it when the member crashed.
    package var isFinished: Bool { shared.run.first.file.name.isFinished }

    // Parts of `file`, `start` and `end`, which are quicker to get for a pass over all files.
    var tag: UInt64? { shared.run.tag(Int(number)) }
    var sequence: UInt64 { shared.run.sequence(Int(number)) }
    var isOfCorruptMember: Bool { shared.run.first.start.isCorrupt }
    var marks: (start: BackupMark, end: BackupMark) { (shared.run.mark(after: Int(number)), shared.run.mark(after: Int(number) + 1)) }
    private var bounds: (start: LogIndex, end: LogIndex) {
        (shared.run.index(after: Int(number)), shared.run.index(after: Int(number) + 1))
    }

    /// The indexes of the entries.
    var indexes: Range<LogIndex> { bounds.start + 1..<max(bounds.start, bounds.end) + 1 }

    /// Orders the files of a chain.
    var rank: (LogIndex, LogIndex, UInt64, Int64, Int64) { (bounds.start, bounds.end, sequence, marks.end.time, marks.start.time) }

    /// Whether one writer can have written this file after the other one. Files between them may be missing.
    func canFollow(_ other: BackupLogFile) -> Bool {
        if sequence != 0, sequence <= other.sequence { return false }
        return bounds.start > other.bounds.end || bounds.start == other.bounds.end && (other.isDamaged || start.digest == other.end.digest)
    }

    func beginsAtEnd(of other: BackupLogFile) -> Bool {
        marks.start == other.marks.end && bounds.start == other.bounds.end && canFollow(other)
    }
}

/// Successive files of a chain, with 72 bytes for each but the first.
struct LogRun: Sendable {
    /// An index of a bucket fills three runs.
    private static let followersMax: Int = BucketIndex.filesMax / 3 - 1
    /// A run of this length will probably be filled. Arrays that grow by themselves would waste a quarter of their room.
    private static let followersOfLongRun: Int = 8

    /// Indexes and revisions count from the end of the first file.
    private struct Follower {
        let tag: UInt64, time: Int64, firstTime: Int64
        let sizeBytes: UInt32, index: UInt32, markIndex: UInt32, revision: UInt32
    }

    fileprivate let first: LogSummary
    private var followers: [Follower] = []
    private var digests: [UInt8] = []

    init(_ first: LogSummary) { self.first = first }

    var count: Int { followers.count + 1 }

    /// - Returns: false unless the run gives the file back exactly.
    mutating func append(_ log: LogSummary) -> Bool {
        guard followers.count < Self.followersMax, first.file.name.isFinished, log.end.digest.bytes.count == BackupDigest.byteCount else {
            return false
        }
        if followers.count == Self.followersOfLongRun {
            followers.reserveCapacity(Self.followersMax)
            digests.reserveCapacity(Self.followersMax * BackupDigest.byteCount)
        }
        followers.append(
            Follower(
                tag: log.file.name.tag ?? 0, time: log.end.mark.time, firstTime: log.firstTime ?? 0,
                sizeBytes: UInt32(truncatingIfNeeded: log.file.sizeBytes),
                index: UInt32(truncatingIfNeeded: log.end.index &- first.end.index),
                markIndex: UInt32(truncatingIfNeeded: log.end.mark.index &- first.end.mark.index),
                revision: UInt32(truncatingIfNeeded: log.end.mark.revision &- first.end.mark.revision)))
        digests += log.end.digest.bytes.array
        let last = followers.count
        if log == LogSummary(file: file(last), start: start(last), end: end(last), firstTime: firstTime(last)) { return true }
        followers.removeLast()
        digests.removeLast(BackupDigest.byteCount)
        return false
    }

    fileprivate func index(after files: Int) -> LogIndex {
        files == 0 ? first.start.index : first.end.index + (files == 1 ? 0 : UInt64(followers[files - 2].index))
    }

    fileprivate func mark(after files: Int) -> BackupMark {
        guard files > 1 else { return files == 0 ? first.start.mark : first.end.mark }
        let own = followers[files - 2]
        return BackupMark(
            time: own.time, index: first.end.mark.index + UInt64(own.markIndex), revision: first.end.mark.revision &+ Int64(own.revision))
    }

    /// The files of earlier releases all have 0.
    fileprivate func sequence(_ number: Int) -> UInt64 { first.start.sequence == 0 ? 0 : first.start.sequence + UInt64(number) }

    fileprivate func tag(_ number: Int) -> UInt64? { number == 0 ? first.file.name.tag : followers[number - 1].tag.nonzero }
    fileprivate func firstTime(_ number: Int) -> Int64? { number == 0 ? first.firstTime : followers[number - 1].firstTime.nonzero }

    fileprivate func start(_ number: Int) -> BackupPosition {
        if number == 0 { return first.start }
        var start = end(number - 1)
        start.sequence = sequence(number)
        return start
    }

    fileprivate func end(_ number: Int) -> BackupPosition {
        var end = first.end
        if number == 0 { return end }
        end.digest = BackupDigest(Bytes(digests)[(number - 1) * BackupDigest.byteCount..<number * BackupDigest.byteCount])
        end.index = index(after: number + 1)
        end.mark = mark(after: number + 1)
        end.sequence = sequence(number) + 1
        return end
    }

    fileprivate func file(_ number: Int) -> BackupFile {
        if number == 0 { return first.file }
        let name = BackupFileName.log(
            first: index(after: number) + 1, last: index(after: number + 1), previous: start(number).digest.number,
            isSealed: first.file.name.isSealed, tag: tag(number))
        return BackupFile(
            folder: first.file.folder, name: name, sizeBytes: UInt64(followers[number - 1].sizeBytes),
            mayBeArchived: first.file.mayBeArchived)
    }
}

extension BinaryInteger {
    var nonzero: Self? { self == 0 ? nil : self }
}
