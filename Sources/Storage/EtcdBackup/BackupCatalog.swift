// The chains of log files in a backup, with their snapshots. The catalog reads only the beginning and the end of each finished
// file.

import EtcdBase
import EtcdFileIO

/// A log file with the positions at its beginning and end.
package struct BackupLogFile: Sendable {
    package var file: BackupFile
    package var start: BackupPosition
    /// What the end does not share with `start`. The catalog of a bucket has a hundred thousand files.
    private var last: (digest: BackupDigest, index: LogIndex, term: Term, mark: BackupMark)
    /// The time of the file's first mark; nil if it has none.
    package var firstTime: Int64?
    /// Whether the file is complete. False if a member is writing the file, or was writing it when the member crashed.
    package var isFinished: Bool
    /// Whether some entries in the file cannot be read. `start` and `end` are known anyway.
    package var isDamaged = false

    init(file: BackupFile, start: BackupPosition, end: BackupPosition, firstTime: Int64? = nil, isFinished: Bool, isDamaged: Bool = false) {
        (self.file, self.start, self.firstTime, self.isFinished, self.isDamaged) = (file, start, firstTime, isFinished, isDamaged)
        last = (end.digest, end.index, end.term, end.mark)
    }

    package var end: BackupPosition {
        var end: BackupPosition = start
        (end.digest, end.index, end.term, end.mark) = last
        return end
    }

    /// The indexes of the entries.
    var indexes: Range<LogIndex> { start.index + 1..<max(start.index, last.index) + 1 }

    /// Orders the files of a chain.
    fileprivate var rank: (LogIndex, LogIndex, Int64, Int64) { (start.index, last.index, last.mark.time, start.mark.time) }

    /// The same file, with the other one's memory for all digests that are equal.
    fileprivate func sharing(with other: BackupLogFile?) -> BackupLogFile {
        guard let other else { return self }
        var log: BackupLogFile = self
        if start.chain == other.start.chain { log.start.chain = other.start.chain }
        if start.digest == other.last.digest { log.start.digest = other.last.digest }
        if start.snapshot == other.start.snapshot { log.start.snapshot = other.start.snapshot }
        return log
    }
}

/// The consecutive log files of one member, and the full snapshots that they name. Files can be missing.
package struct BackupChain: Sendable {
    /// In the order of their first entries.
    package var files: [BackupLogFile]
    /// In the order of their indices. Snapshots whose files are missing are left out.
    package var snapshots: [BackupSnapshot] = []
    /// Replaces the identifier in the files if another history in the directory has it, too.
    var branchID: UInt64?

    package var source: BackupSource { files[0].start.source }
    /// The end of the last log file. Its `snapshot` is the newest one whose file exists.
    package var end: BackupPosition {
        var end = files[files.count - 1].end
        end.snapshot = snapshots.last
        end.lineage = lineage
        end.isCorrupt = files.contains(where: \.start.isCorrupt)
        return end
    }

    private var lineage: BackupLineage? { files.last { $0.start.lineage != nil }?.start.lineage }
    /// A chain that began in version 1 is named after itself.
    var historyID: UInt64 { branchID ?? lineage?.id ?? id.number }
    var id: BackupDigest { files[0].start.chain }
    var beginsInVersion1: Bool { files[0].start.lineage == nil }

    /// Whether the chain has ended while its cluster still waited for a first snapshot, so that no client can miss its entries.
    var hasServedNobody: Bool { snapshots.isEmpty && files.allSatisfy(\.start.isBehindGate) }

    /// Whether the first entries after the snapshot are older than all files.
    fileprivate func beginsAfter(_ snapshot: BackupSnapshot) -> Bool { files[0].start.index > snapshot.mark.index }

    /// The last file that has entries. A restarted member compares the last entry with its own log.
    var lastWithEntries: BackupLogFile? { files.last { $0.end.index > $0.start.index } }

    /// The time of the last mark or of the newest snapshot, whichever is later. A snapshot can be later if the member has applied
    /// nothing since the last mark.
    var lastTime: Int64 { max(end.mark.time, snapshots.last?.mark.time ?? 0) }

    /// The indexes from the first entry to the last one.
    var indexes: Range<LogIndex> { files[0].start.index + 1..<max(files[0].start.index, end.index) + 1 }

    var marks: [BackupMark] { files.flatMap { [$0.start.mark, $0.end.mark] } + snapshots.map(\.mark) }

    /// Whether this chain belongs to a newer cluster: it began after the other one had ended, but with lower indexes.
    private func replaces(_ other: BackupChain) -> Bool {
        files[0].start.mark.time > other.lastTime && files[0].start.index < other.end.index
    }

    /// Whether times, indexes and revisions allow that both chains are copies of one Raft log, although they have no entries in common.
    /// A restored cluster can have the identifiers of the old one, but its log begins anew, with the revisions of the old one.
    func canShareLog(with other: BackupChain) -> Bool {
        if replaces(other) || other.replaces(self) { return false }
        let marks = (marks + other.marks).sorted { ($0.index, $0.revision) < ($1.index, $1.revision) }
        return zip(marks, marks.dropFirst()).allSatisfy { earlier, later in
            // An entry adds at most one revision.
            later.revision >= earlier.revision && later.revision &- earlier.revision <= Int64(later.index - earlier.index)
                && earlier.isOfRestoredLog == later.isOfRestoredLog
        }
    }
}

extension BackupMark {
    /// Whether there are more revisions than entries. Only restored clusters have more, usually as long as they exist.
    var isOfRestoredLog: Bool { revision > Int64(index) + 1 }
}

package struct BackupCatalog: Sendable {
    /// Another member counts as stopped if it has written nothing for this time. A running member writes a mark at least each
    /// minute.
    private static let stoppedAfter = Duration.seconds(3600)

    /// In the order of their last times, so that the newest chain is the last one.
    package private(set) var chains: [BackupChain] = []
    /// The files of finished snapshots, by their names.
    package private(set) var snapshotFiles: [BackupFileName: BackupFile] = [:]
    /// The files that cannot be read, and why.
    package private(set) var damaged: [(file: BackupFile, error: BackupError)] = []
    /// Whether all chains are known to be copies of one Raft log.
    private(set) var isOneHistory = false
    /// The finished log files of a bucket that no index describes.
    package private(set) var unindexed: [LogEnds] = []
    /// The names of a bucket's indexes whose files are all gone.
    private(set) var obsoleteIndexes: [String] = []

    /// Changes whenever a file is added, removed or extended. Only one process can compare it.
    private(set) var listingHash: Int = 0

    /// Linux's ENOENT.
    private static let notFound: Int32 = 2

    init(_ directory: BackupDirectory) throws(BackupError) {
        var logs: [BackupDigest: [BackupLogFile]] = [:]
        func add(_ log: BackupLogFile) {
            let shared: BackupLogFile = log.sharing(with: logs[log.start.chain]?.last)
            logs[log.start.chain, default: []].append(shared)
        }
        let rest: [BackupFile]
        do {
            let files: [BackupFile] = try directory.files()
            listingHash = files.hashValue
            (rest, obsoleteIndexes) = try directory.readIndexes(of: files, found: add)
        }
        directory.bucket?.expect(rest.filter { !$0.name.isSnapshot }.map(\.object), endsOnly: true)
        for file in rest {
            switch file.name {
            case .snapshot: snapshotFiles[file.name] = file
            case .partialSnapshot: continue
            case .log, .partialLog:
                do throws(BackupError) {
                    add(try summary(of: file, in: directory))
                } catch {
                    switch (file.name, error) {
                    // Without the key or without an answer, there is no catalog.
                    case (_, .missingKey), (_, .bucket): throw error
                    // The writer has just begun or removed the file, or has crashed before the header was written.
                    case (.partialLog, .incompleteBeginning): break
                    case (.partialLog, .file(let cause)) where cause.number == Self.notFound: break
                    default: damaged.append((file, error))
                    }
                }
            }
        }
        for (file, _) in damaged {
            if let log = Self.unreadable(file, after: logs.values.joined().lazy.map(\.end)) {
                logs[log.start.chain, default: []].append(log)
            }
        }
        for id in Array(logs.keys) { chains.append(chain(logs.removeValue(forKey: id) ?? [])) }
        forgetPrunedSnapshots()
        chains.sort { ($0.lastTime, $0.end.index) < ($1.lastTime, $1.end.index) }
    }

    private mutating func summary(of file: BackupFile, in directory: BackupDirectory) throws(BackupError) -> BackupLogFile {
        if case .partialLog = file.name {
            let contents = try directory.contents(of: file)
            return BackupLogFile(
                file: file, start: contents.start, end: contents.end, firstTime: contents.marks.first?.time, isFinished: false)
        }
        let ends: LogEnds = try directory.ends(of: file)
        let log: BackupLogFile = try BackupLogFile(file, ends)
        if directory.isBucket { unindexed.append(ends) }
        return log
    }

    /// Describes a file that cannot be read. Its name tells which entries it has, and which file it follows.
    private static func unreadable(_ file: BackupFile, after ends: some Sequence<BackupPosition>) -> BackupLogFile? {
        guard case .log(let first, let last, let previous, _, _) = file.name, last >= first, last <= LogFormat.indexMax,
            let start = ends.first(where: { $0.index + 1 == first && $0.digest.description == previous })
        else { return nil }
        var end = start
        end.index = last
        return BackupLogFile(file: file, start: start, end: end, isFinished: true, isDamaged: true)
    }

    /// Records that a log file or a snapshot is damaged. Another snapshot then takes the place of a damaged one.
    mutating func noteDamage(of file: BackupFile, _ error: BackupError) {
        damaged.append((file, error))
        snapshotFiles[file.name] = nil
        for chain in chains.indices {
            chains[chain].snapshots.removeAll { $0.name == file.name }
            for position in chains[chain].files.indices where chains[chain].files[position].file == file {
                chains[chain].files[position].isDamaged = true
            }
        }
    }

    private func chain(_ files: consuming [BackupLogFile]) -> BackupChain {
        var chain = BackupChain(files: files)
        chain.files.sort { $0.rank < $1.rank }
        let named = Set(chain.files.lazy.compactMap(\.start.snapshot)).filter { snapshotFiles[$0.name] != nil }
        chain.snapshots = named.sorted { ($0.mark.index, $0.mark.time) < ($1.mark.index, $1.mark.time) }
        return chain
    }

    /// The oldest file that pruning keeps may name a pruned snapshot. Equal databases are one file, as those of two empty starts, so that
    /// snapshot can exist for another history. It is then no sign that this chain has lost the entries after it.
    private mutating func forgetPrunedSnapshots() {
        var users: [BackupFileName: Set<UInt64>] = [:]
        for chain in chains {
            for snapshot in chain.snapshots where !chain.beginsAfter(snapshot) { users[snapshot.name, default: []].insert(chain.historyID) }
        }
        // Pruning keeps at least one snapshot with its log.
        for (position, chain) in chains.enumerated() where !chain.snapshots.allSatisfy(chain.beginsAfter) {
            chains[position].snapshots.removeAll { chain.beginsAfter($0) && !users[$0.name, default: []].isSubset(of: [chain.historyID]) }
        }
    }

    /// The catalog with only these chains, which belong to one history.
    func restricted(to kept: [BackupChain]) -> BackupCatalog {
        var part = self
        let ids = Set(kept.map(\.id))
        part.chains.removeAll { !ids.contains($0.id) }
        part.isOneHistory = true
        // A snapshot without a log could belong to the chains that are left out.
        if part.chains.count < chains.count {
            let named = Set(part.chains.flatMap(\.snapshots).map(\.name))
            part.snapshotFiles = snapshotFiles.filter { named.contains($0.key) }
        }
        return part
    }

    /// Names a file that the key does not open; nil if there is none.
    package var keyError: BackupError? { damaged.map(\.error).first { if case .otherKey = $0 { true } else { false } } }

    /// The snapshots that no log file names. Each can be restored, but without later changes.
    package var separateSnapshots: [BackupFile] {
        let named = Set(chains.flatMap { $0.snapshots.map(\.name) })
        return snapshotFiles.values.filter { !named.contains($0.name) }.sorted { $0.path < $1.path }
    }

    /// Why `plan` may not lead to the newest state: a snapshot with later entries has lost its log, and with it the name of its history.
    package func doubt(about plan: RestorePlan) -> String? {
        let later = separateSnapshots.last { plan.source != nil && $0.name.lastIndex > plan.lastIndex }
        let lack: String = keyError == nil ? "no log" : "no log that this --backup-key-file opens"
        return later.map { "\($0.path) has \(lack), and may be newer than the history that has one" }
    }

    /// The files that `BackupDirectory.prune` removes.
    /// - Parameter current: the chain that is being written, in `history`.
    func unneeded(keeping count: Int, of current: BackupChain, in history: BackupHistory) -> [BackupFile] {
        let source = current.source
        let foreign = self.chains.filter { !history.has($0) }
        let chains = history.chains
        let taken = chains.filter { $0.source == source }.flatMap(\.snapshots).sorted { $0.mark.time < $1.mark.time }
        guard taken.count >= count else { return [] }
        let oldest = taken[taken.count - count].mark
        // Successive snapshots of an idle member are one file, because their contents and thus their names are the same.
        let needed = Set(chains.flatMap(\.snapshots).filter { $0.mark.time >= oldest.time }.map(\.name))
            .union((foreign.flatMap(\.snapshots) + current.snapshots.suffix(1)).map(\.name))
        let old: [BackupFile] = chains.flatMap { chain in
            let margin = chain.source == source ? 0 : Self.stoppedAfter.wholeNanoseconds
            // With a wrong clock, a chain can seem to be old although it is the current one, or has later entries.
            if chain.lastTime < oldest.time - margin, chain.end.index <= oldest.index, chain.id != current.id {
                return chain.snapshots.compactMap { snapshotFiles[$0.name] } + chain.files.map(\.file)
            }
            guard chain.source == source, let first = chain.snapshots.first(where: { $0.mark.time >= oldest.time })?.mark else {
                return []
            }
            let snapshots = chain.snapshots.filter { $0.mark.time < first.time }.compactMap { snapshotFiles[$0.name] }
            // Comparing the times is not enough: a file can have entries after its last mark, and these can follow the snapshot.
            // A snapshot also needs the files that name it.
            let logs = chain.files.filter { $0.isFinished && $0.end.index <= first.index && $0.end.mark.time < first.time }
                .filter { $0.start.snapshot?.mark.time ?? .min < first.time }.map(\.file)
            return snapshots + logs.filter { $0 != chain.lastWithEntries?.file }
        }
        var seen = needed
        return old.filter { seen.insert($0.name).inserted }
    }
}

extension BackupDirectory {
    package func catalog() throws(BackupError) -> BackupCatalog { try BackupCatalog(self) }

    /// Reads both ends of a finished log file.
    package func ends(of file: BackupFile) throws(BackupError) -> LogEnds {
        var input: BackupInput = try input(file)
        let head: Bytes = try input.head()
        var reader: LogRecordReader? = LogRecordReader(head)
        _ = reader?.next()
        return LogEnds(
            name: file.name, sizeBytes: file.sizeBytes, head: head.prefix(reader?.offset ?? 0).detached(),
            tail: try input.tail(LogFormat.endRecordBytes))
    }
}

extension BackupLogFile {
    init(_ file: BackupFile, _ ends: LogEnds) throws(BackupError) {
        guard let start = BackupLogContents.header(ends.head) else {
            throw .damaged(path: file.path, reason: "it does not begin like a backup's log of version 1 to \(LogFormat.version)")
        }
        guard let summary = LogEnd(record: ends.tail) else { throw .damaged(path: file.path, reason: "its end is missing") }
        var end = start
        end.digest = summary.digest
        end.index = summary.index
        end.term = summary.term
        end.mark = summary.mark
        self.init(file: file, start: start, end: end, firstTime: summary.firstTime == 0 ? nil : summary.firstTime, isFinished: true)
    }
}
