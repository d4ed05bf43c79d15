// The chains of log files in a backup, with their snapshots. The catalog reads only the beginning and the end of each finished
// file.

package import EtcdBase
import EtcdFileIO

package struct BackupCatalog: Sendable {
    /// What a reading has learned of the files that no index describes. It spares the next reading a request for each.
    package struct Memory: Sendable {
        fileprivate var ends: [BackupFileName: LogEnds] = [:]
        fileprivate var otherKey: Set<BackupFileName> = []
        fileprivate var oddities: Set<BackupFileName> = []

        package init() {}

        package init(_ catalog: BackupCatalog) {
            ends = Dictionary(catalog.unindexed.map { ($0.name, $0) }) { first, _ in first }
            otherKey = Set(catalog.filesOfOtherKey.map(\.name))
            oddities = catalog.oddities
        }
    }

    /// In the order of their last times, so that the newest chain is the last one.
    package private(set) var chains: [BackupChain] = []
    /// The files of finished snapshots, by their names.
    package private(set) var snapshotFiles: [BackupFileName: BackupFile] = [:]
    /// The files that cannot be read, and why.
    package private(set) var damaged: [(file: BackupFile, error: BackupError)] = []
    package private(set) var abandonments: [BackupFile] = []
    /// Whether all chains are known to be copies of one Raft log.
    private(set) var isOneHistory = false
    /// The finished log files that no index describes.
    package private(set) var unindexed: [LogEnds] = []
    /// The names of a bucket's indexes whose files are all gone.
    private(set) var obsoleteIndexes: [String] = []

    /// Changes whenever a file is added, removed or extended. Only one process can compare it.
    private(set) var listingHash: Int = 0

    /// The logs that were listed, but gone when they were read.
    private var vanished: Set<BackupFileName> = []

    /// What a pruning or an upload during the reading would explain.
    fileprivate var oddities: Set<BackupFileName> { vanished.union(keyError == nil ? separateSnapshots.map(\.name) : []) }

    /// - Parameter part: the files to read, if not all.
    init(_ directory: BackupDirectory, _ memory: Memory, of part: [BackupFile]? = nil) throws(BackupError) {
        var runs: [BackupDigest: [LogRun]] = [:]
        func add(_ log: LogSummary) {
            if let last = runs[log.start.chain]?.indices.last, runs[log.start.chain]?[last].append(log) == true { return }
            runs[log.start.chain, default: []].append(LogRun(log))
        }
        let rest: [BackupFile]
        if let part {
            rest = part
        } else {
            let listing: BackupListing = try directory.listing()
            listingHash = listing.hashValue
            (rest, obsoleteIndexes) = try directory.readIndexes(of: listing, found: add)
        }
        let unknown = rest.filter { memory.ends[$0.name] == nil && !memory.otherKey.contains($0.name) }
        directory.bucket?.expect(unknown.filter { !$0.name.isSnapshot && !$0.name.isAbandonment }.map(\.object), endsOnly: true)
        for file in rest {
            switch file.name {
            case .snapshot: snapshotFiles[file.name] = file
            case .abandonment: abandonments.append(file)
            case .partialSnapshot: continue
            case .log, .partialLog:
                do throws(BackupError) {
                    add(try summary(of: file, in: directory, memory))
                } catch {
                    switch (file.name, error) {
                    // Without the key or without an answer, there is no catalog.
                    case (_, .missingKey), (_, .bucket): throw error
                    // The writer has just begun or removed the file, or has crashed before the header was written.
                    case (.partialLog, .incompleteBeginning): break
                    case (.partialLog, _) where error.isAbsence: break
                    case (_, _) where error.isAbsence && !memory.oddities.contains(file.name): vanished.insert(file.name)
                    default: damaged.append((file, error))
                    }
                }
            }
        }
        var logs = runs.mapValues(BackupLogFile.files)
        let wanted = Set(damaged.compactMap { if case .log(_, _, let previous, _, _) = $0.file.name { previous } else { nil } })
        let ends = wanted.isEmpty ? [] : logs.values.joined().filter { wanted.contains($0.end.digest.number) }.map(\.end)
        for (file, _) in damaged {
            if let log = Self.unreadable(file, after: ends) { logs[log.start.chain, default: []].append(log) }
        }
        for id in logs.keys.sorted(by: { $0.number < $1.number }) {
            let branches = directory.branches(of: logs.removeValue(forKey: id) ?? []).map(withSnapshots)
            chains += branches
        }
        try directory.requireAnswers()
        forgetPrunedSnapshots()
        chains.sort { ($0.lastTime, $0.end.index) < ($1.lastTime, $1.end.index) }
    }

    private mutating func summary(of file: BackupFile, in directory: BackupDirectory, _ memory: Memory) throws(BackupError) -> LogSummary {
        if case .partialLog = file.name {
            let contents = try directory.contents(of: file)
            return LogSummary(file: file, start: contents.start, end: contents.end, firstTime: contents.marks.first?.time)
        }
        if memory.otherKey.contains(file.name) { throw .otherKey(path: file.path) }
        let ends: LogEnds =
            if let known = memory.ends[file.name], known.sizeBytes == file.sizeBytes, !file.mayBeArchived { known } else {
                try directory.ends(of: file)
            }
        let log: LogSummary = try LogSummary(file, ends)
        unindexed.append(ends)
        return log
    }

    /// Describes a file that cannot be read. Its name tells which entries it has, and which file it follows.
    private static func unreadable(_ file: BackupFile, after ends: some Sequence<BackupPosition>) -> BackupLogFile? {
        guard case .log(let first, let last, let previous, _, _) = file.name, last >= first, last <= LogFormat.indexMax,
            var start = ends.first(where: { $0.index + 1 == first && $0.digest.number == previous })
        else { return nil }
        start.sequence = 0
        var end = start
        end.index = last
        end.sequence = 1
        var log = BackupLogFile.files(of: [LogRun(LogSummary(file: file, start: start, end: end))])[0]
        log.isDamaged = true
        return log
    }

    /// Records that a log file or a snapshot is damaged. Another snapshot then takes the place of a damaged one.
    mutating func noteDamage(of file: BackupFile, _ error: BackupError) {
        damaged.append((file, error))
        snapshotFiles[file.name] = nil
        for chain in chains.indices {
            chains[chain].snapshots.removeAll { $0.name == file.name }
            for position in chains[chain].files.indices where chains[chain].files[position].tag == file.name.tag {
                if chains[chain].files[position].file == file { chains[chain].files[position].isDamaged = true }
            }
        }
    }

    /// A catalog reads no snapshot by itself.
    package mutating func noteWithheldSnapshots(in directory: BackupDirectory) throws(BackupError) {
        let names = snapshotFiles.values.filter { $0.sizeBytes > 0 }.inOrder.map(\.name)
        for (name, error) in try directory.bucket?.withheld(among: names) ?? [] {
            if let file = snapshotFiles[name] { noteDamage(of: file, .withheld(error)) }
        }
    }

    private func withSnapshots(_ branch: BackupChain) -> BackupChain {
        var chain = branch
        var seen: Set<BackupSnapshot> = []
        for file in chain.files {
            guard let named = file.start.snapshot, seen.insert(named).inserted, snapshotFiles[named.name] != nil else { continue }
            chain.snapshots.append(named)
        }
        // After the loss of a snapshot, a restarted member names an earlier one again.
        chain.snapshots.sort { $0.mark.index < $1.mark.index }
        return chain
    }

    /// The oldest file that pruning keeps may name a pruned snapshot. Equal databases are one file, as those of two empty starts, so that
    /// snapshot can exist for another chain. It is then no sign that this chain has lost the entries after it.
    private mutating func forgetPrunedSnapshots() {
        var users: [BackupFileName: Set<UInt64>] = [:]
        for chain in chains {
            for snapshot in chain.snapshots where !chain.beginsAfter(snapshot) { users[snapshot.name, default: []].insert(chain.id.number) }
        }
        // Pruning keeps at least one snapshot with its log.
        for (position, chain) in chains.enumerated() where !chain.snapshots.allSatisfy(chain.beginsAfter) {
            chains[position].snapshots.removeAll { chain.beginsAfter($0) && !users[$0.name, default: []].isSubset(of: [chain.id.number]) }
        }
    }

    /// The catalog with only these chains, which belong to one history.
    func restricted(to kept: [BackupChain]) -> BackupCatalog {
        var part = self
        part.chains.removeAll { !kept.contains(where: $0.isSame) }
        part.isOneHistory = true
        // A snapshot without a log could belong to the chains that are left out.
        if part.chains.count < chains.count {
            let named = Set(part.chains.flatMap(\.snapshots).map(\.name))
            part.snapshotFiles = snapshotFiles.filter { named.contains($0.key) }
        }
        return part
    }

    package var filesOfOtherKey: [BackupFile] { damaged.filter { $0.error == .otherKey(path: $0.file.path) }.map(\.file) }

    /// Names a file that the key does not open; nil if there is none.
    package var keyError: BackupError? { filesOfOtherKey.first.map { .otherKey(path: $0.path) } }

    /// Why the bucket does not hand out a log that has one of these entries; nil if it has refused none.
    package func withheld(among entries: ClosedRange<LogIndex>) -> BackupError? {
        damaged.first { file, error in
            guard error.isWithheld, case .log(let first, let last, _, _, _) = file.name else { return false }
            return first <= entries.upperBound && last >= entries.lowerBound
        }?.error
    }

    /// One line for all the files that the bucket has refused; nil if there are none.
    package var withheldText: String? {
        let all = damaged.filter(\.error.isWithheld)
        return all.last.map { "files that the bucket withholds, number: \(all.count), such as \($0.error)" }
    }

    /// Pruning never takes the newest entries of a history.
    package func reaches(endsOf earlier: BackupCatalog) -> Bool {
        let ends = Dictionary(chains.map { ($0.historyID, $0.lastIndex) }, uniquingKeysWith: max)
        return earlier.chains.allSatisfy { ends[$0.historyID] ?? 0 >= $0.lastIndex }
    }

    package var logs: some Sequence<BackupFile> {
        let others = chains.flatMap(\.duplicates).map(\.file) + damaged.map(\.file)
        return [AnySequence(chains.lazy.flatMap(\.files).map(\.file)), AnySequence(others)].joined()
    }

    /// The snapshots that no log file names. Each can be restored, but without later changes.
    package var separateSnapshots: [BackupFile] {
        let named = Set(chains.flatMap { $0.snapshots.map(\.name) })
        return snapshotFiles.values.filter { !named.contains($0.name) }.inOrder
    }
}

extension BackupDirectory {
    package func catalog(_ memory: BackupCatalog.Memory = .init()) throws(BackupError) -> BackupCatalog {
        let first: BackupCatalog.Memory
        do {
            let catalog = try BackupCatalog(self, memory)
            if catalog.oddities.isSubset(of: memory.oddities) { return catalog }
            first = .init(catalog)
        }
        // No listing shows one moment, so only a second one tells a lasting oddity from the work of a member.
        return try BackupCatalog(self, first)
    }

    /// A new catalog, with which work that has failed can begin again.
    /// - Returns: nil unless a snapshot is gone, and each history reaches as far as before.
    package func catalog(afterPruning old: BackupCatalog) throws(BackupError) -> BackupCatalog? {
        if Set(try glance(near: []).files.map(\.name)).isSuperset(of: old.snapshotFiles.keys) { return nil }
        let new = try catalog(.init(old))
        return new.reaches(endsOf: old) ? new : nil
    }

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

extension LogSummary {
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
        end.sequence += 1
        self.init(file: file, start: start, end: end, firstTime: summary.firstTime.nonzero)
    }
}
