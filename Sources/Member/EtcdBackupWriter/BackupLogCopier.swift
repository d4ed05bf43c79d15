// Copies the entries that the member has applied from its WAL into the log of the backup.

import EtcdBackup
import EtcdBase
import EtcdFileIO
import EtcdRaftMessages
import EtcdWAL

/// The member's WAL lacks entries that the backup needs next, or the chain has to end for another reason.
package struct BackupGap: Error, CustomStringConvertible {
    package let description: String
    package var followsRepair = false
}

struct BackupLogCopier {
    /// Without new entries, a mark is written only this often, to spare the disk.
    static let idleMarkInterval = Duration.seconds(60)
    /// If applied entries are still missing in the WAL after this many calls, the backup has a gap. Before that, the member may
    /// still be writing them.
    private static let incompleteCallsMax = 5

    var log: BackupLogWriter
    /// Whether to mark the time without waiting for a write or for the end of the minute.
    var isMarkUrgent: Bool = false
    private let directory: BackupDirectory
    private var follower: WALFollower
    private var incompleteCalls = 0
    /// The last time at which nothing had changed since the last mark; nil if that time has a mark.
    private var unwritten: BackupMark?
    /// When a copy first left something in the current file.
    private var filledAt: Int64?

    /// - Parameters:
    ///   - position: where the log of the backup continues.
    ///   - wal: the directory of the member's WAL.
    init(_ directory: BackupDirectory, after position: BackupPosition, wal: String, in fileSystem: any FileSystem) throws {
        self.directory = directory
        log = try directory.beginLog(after: position)
        follower = WALFollower(fileSystem, wal, from: position.index + 1)
    }

    /// Copies the entries that the member had applied before the call, and then its mark. All of them are durable afterwards.
    /// - Parameters:
    ///   - isLast: whether the member stops. The time is then marked even if nothing has changed.
    ///   - uploadDelay: for a bucket: after this time a file is finished, even if it has only a mark, or only entries.
    ///   - finished: gets the files that are complete.
    /// - Returns: whether the backup has everything that was committed.
    /// - Throws: `BackupGap` if the WAL lacks the next entry.
    mutating func copy(upTo position: MemberPosition, isLast: Bool, uploadDelay: Duration? = nil, finished: inout [BackupFile]) throws
        -> Bool
    {
        let mark = position.mark
        if let changed = withFlags(of: position) {
            // A restore has to know at once, and only finished files are copied.
            finished.append(try finishFile(flags: changed))
            finished.append(try finishFile())
        }
        if mark.time < (unwritten ?? log.position.mark).time {
            // A file's ends must tell its times.
            if let idle = unwritten.take() { try log.mark(idle) }
            if log.hasMarks { finished.append(try finishFile()) }
        }
        var hasNewEntries = false
        while true {
            let entries = try nextEntries(upTo: mark.index)
            if entries.isEmpty { break }
            hasNewEntries = true
            try log.append(entries)
            if log.sizeBytes >= BackupLogWriter.sizeBytesMax { finished.append(try finishFile()) }
        }
        // Without the newest changes, the mark of the current time would be wrong: a restore to this time would lack them. After a
        // restart, the backup can have entries that the member has not applied again yet.
        let isComplete = position.isCurrent && log.position.index == mark.index
        let isMarked = isComplete && (isLast || isMarkUrgent || wants(mark))
        if isMarked {
            isMarkUrgent = false
            // The end of an idle time is marked, so that a restore can tell it from a pause of the backup.
            if let unwritten, unwritten.index != mark.index || mark.time - unwritten.time >= Self.idleMarkInterval.wholeNanoseconds {
                try log.mark(unwritten)
            }
            try log.mark(mark)
        }
        if isComplete { unwritten = isMarked ? nil : mark }
        if isMarked || hasNewEntries { try log.sync() }
        if log.position.index < mark.index {
            incompleteCalls += 1
            if incompleteCalls >= Self.incompleteCallsMax { throw BackupGap(description: "the WAL ends with entry \(log.position.index)") }
            return false
        }
        incompleteCalls = 0
        filledAt = log.hasEntries || log.hasMarks ? filledAt ?? mark.time : nil
        // The clock may have been set back.
        let isAwaited: Bool = if let uploadDelay, let filledAt { abs(mark.time - filledAt) >= uploadDelay.wholeNanoseconds } else { false }
        if isAwaited || log.isDue(at: mark.time) { finished.append(try finishFile()) }
        return position.isCurrent
    }

    private func wants(_ mark: BackupMark) -> Bool {
        let last = log.position.mark
        return mark.index != last.index || !(0..<Self.idleMarkInterval.wholeNanoseconds).contains(mark.time - last.time)
    }

    /// - Returns: nil if the current file has the right flags.
    private func withFlags(of member: MemberPosition) -> BackupPosition? {
        var position = log.position
        if member.isCorrupt { position.isCorrupt = true }
        if !member.isBehindGate { position.isBehindGate = false }
        if member.hasUsersOrLeases { position.hasUsersOrLeases = true }
        return position == log.position ? nil : position
    }

    private mutating func nextEntries(upTo index: LogIndex) throws -> [EncodedEntry] {
        do throws(WALError) {
            return try follower.next(upTo: index)
        } catch {
            if case .file = error { throw error }
            throw BackupGap(description: "\(error)")
        }
    }

    /// Completes the current file and begins the next one.
    mutating func finishFile(flags: BackupPosition? = nil) throws -> BackupFile {
        let file = try log.finish()
        filledAt = nil
        var position = flags ?? log.position
        position.digest = log.position.digest
        position.sequence = log.position.sequence
        log = try directory.beginLog(after: position)
        return file
    }
}
