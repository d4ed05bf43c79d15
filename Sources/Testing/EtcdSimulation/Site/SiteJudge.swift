// What must hold for every restore in the life of a site. It reads the files one by one, and knows what the clusters really had.

import EtcdBBolt
import EtcdBackend
import EtcdBackup
import EtcdBackupWriter
import EtcdBase
import EtcdFileIO
import EtcdRaftMessages
import EtcdSimulatedDisk

struct SiteRestore {
    let state: SiteState
    let index: LogIndex
    /// Those that have had this state. A clone shares its past.
    let clusters: [SiteCluster]
    var note: HistoryNote
    let knownRevision: Int64
    let source: SiteDestination

    var writes: [Int] { Array(clusters[0].data.writes.prefix(state.writeCount)) }
}

struct SiteJudge {
    /// See "Restores" in Guarantees.md. Marks are a second apart.
    private static let tailSecondsMax: Int = 31
    private static let quietSeconds: Int = 180
    /// A write waits so long for its upload.
    private static let uploadSeconds: Int = 8

    unowned let life: SiteLife

    /// - Returns: nil if `--auto-restore` waits.
    func automaticRestore(_ backup: BackupDirectory, _ destination: SiteDestination) throws -> SiteRestore? {
        do {
            guard let newest = try backup.newestRestore(after: backup.survey()) else { return nil }
            let restore = try replay(newest.plan, backup, newest.note, known: newest.knownRevision, destination)
            try checkWrites(restore, newest.history, backup, destination)
            return restore
        } catch let doubt as RestoreDoubt {
            life.record("--auto-restore waits: \(doubt)")
            life.count(.question)
            if life.isPlain { throw Violation(checker: "plain life", text: "a restore asks: \(doubt)") }
            return nil
        }
    }

    /// - Returns: nil if the restore asks or fails.
    func restore(_ target: RestoreTarget, named: BackupHistory?, _ reading: BackupReading, _ destination: SiteDestination) throws
        -> SiteRestore?
    {
        var catalog = reading.catalog
        guard let history = named ?? (try? reading.choice(for: target)),
            let found = try? reading.backup.checkedPlan(for: target, in: history, &catalog), (try? found.requireAllEntries()) != nil
        else { return nil }
        life.record("restore to \(target) of \(history.name), named \(named != nil): entry \(found.plan.lastIndex)")
        let note = HistoryNote(continuing: history, among: reading.histories, to: target)
        let restore = try replay(found.plan, reading.backup, note, known: reading.lastRevision, destination)
        let hasWarned = found.isBeyondEnd || found.endOfPause != nil || found.contradiction != nil
        switch target {
        case .revision(let revision): return restore.state.revision == revision ? restore : nil
        case .newest where named == nil && !hasWarned: try checkWrites(restore, history, reading.backup, destination)
        case .time(let time) where !hasWarned: try check(restore, at: time)
        case .newest, .time: break
        }
        return restore
    }

    private func replay(_ plan: RestorePlan, _ backup: BackupDirectory, _ given: HistoryNote, known: Int64, _ source: SiteDestination)
        throws -> SiteRestore
    {
        let disk = SimulatedDisk(seed: 1)
        try backup.snapshot(plan.snapshot).copy(to: disk.open("db", .createOrTruncate))
        let database = try Database.open("db", fileSystem: disk)
        defer { database.close() }
        let row = try database.beginRead().rows(of: .meta).first { $0.key == SiteProcess.hashKey }?.value.array ?? []
        let numbers = String(decoding: row, as: UTF8.self).split(separator: " ").compactMap { UInt64($0) }
        var state = SiteState(hash: numbers[0], revision: Int64(numbers[1]), writeCount: Int(numbers[2]))
        var index = plan.snapshot.name.lastIndex
        for entry in try plan.logs.flatMap({ try backup.contents(of: $0).entries })
        where entry.index > index && entry.index <= plan.lastIndex && state.revision != plan.revision {
            state.apply(entry)
            index = entry.index
        }
        let clusters = life.clusters.filter { index <= $0.data.index && $0.data.states[Int(index)].hash == state.hash }
        if clusters.isEmpty { throw Violation(checker: "real state", text: "no cluster had the restored state at entry \(index)") }
        life.count(.checkedRestore)
        var note = given
        note.restored(upTo: index)
        return SiteRestore(state: state, index: index, clusters: clusters, note: note, knownRevision: known, source: source)
    }

    static func writes(in files: [BackupFile], _ backup: BackupDirectory) -> Set<Int> {
        Set(files.filter { !$0.name.isSnapshot }.flatMap { (try? backup.contents(of: $0).entries.compactMap(\.write)) ?? [] })
    }

    /// Guarantees.md states the two kinds of writes that may be missing.
    private func checkWrites(_ restore: SiteRestore, _ history: BackupHistory, _ backup: BackupDirectory, _ destination: SiteDestination)
        throws
    {
        let data = restore.clusters[0].data
        let lacking = Self.writes(in: try backup.files(), backup).subtracting(restore.writes).subtracting(data.givenUp).subtracting(
            destination.abandoned)
        for (cluster, writes) in Dictionary(grouping: lacking.sorted(), by: { life.writes[$0].cluster }).sorted(by: { $0.key < $1.key }) {
            if data.twins.contains(where: { $0.source !== destination && $0.writes.isSuperset(of: writes) }) {
                life.count(.cloneInSeparateBackup)
                continue
            }
            let seconds = life.writes[writes[writes.count - 1]].second - life.writes[writes[0]].second
            let isNamed = history.ancestors.contains { $0.entriesLeftOut >= writes.count }
            let isLate = data.foreseen.allSatisfy { $0.backup !== destination || $0.writes.isDisjoint(with: writes) }
            if data.ancestors.contains(cluster), isLate, seconds <= Self.tailSecondsMax, isNamed {
                life.count(.namedTail)
                continue
            }
            throw Violation(
                checker: "backed-up writes",
                text: "a restore gives \(restore.clusters[0].name), and is silent about \(writes) of cluster \(cluster)")
        }
    }

    /// The state must be one of the three seconds before a member's clock has passed the time.
    private func check(_ restore: SiteRestore, at time: Int64) throws {
        life.count(.checkedTime)
        for clock in restore.clusters.flatMap(\.data.clocks.values) {
            for next in clock.indices.dropFirst() where clock[next - 1].time <= time && time < clock[next].time {
                if (clock[max(0, next - 4)].writeCount...clock[next - 1].writeCount).contains(restore.state.writeCount) { return }
            }
        }
        throw Violation(
            checker: "target", text: "\(restore.clusters[0].name) did not have entry \(restore.index) at \(time), and nothing warns")
    }

    /// The new cluster must begin above what the clients of the lost one have seen. An empty store cannot be told from a new one.
    func checkRevision(of new: SiteData, after lost: SiteCluster) throws {
        let seen: Int64 = lost.data.state.revision
        if new.state.revision > seen { return life.count(.checkedRevision) }
        if new.state.revision == 1 { return }
        throw Violation(checker: "revisions", text: "clients of \(lost.name) have seen \(seen), and \(new.state.revision) follows")
    }

    /// To be called after a short test restore. Production may not have marked the time meanwhile, and may be lost at any moment.
    func checkDrill(_ drill: SiteCluster, beside production: SiteCluster) throws {
        let machine: SiteMachine = drill.machines[0]
        let reading: BackupReading = try machine.destination.open(machine.key).reading()
        let own: [BackupHistory] = reading.histories.filter { $0.clusterID == production.data.clusterID && $0.isUsed && !$0.isAbandoned }
        guard !own.isEmpty else { return }
        life.count(.checkedDrill)
        guard (try? reading.choice(for: .newest))?.clusterID == drill.data.clusterID else { return }
        throw Violation(checker: "test restore", text: "a restore takes \(drill.name) in place of \(production.name)")
    }

    func checkForesight(of cluster: SiteCluster) throws {
        guard life.second - cluster.troubledAt >= Self.quietSeconds else { return }
        life.count(.checkedForesight)
        let due = cluster.data.writes.count { life.writes[$0].second <= life.second - Self.uploadSeconds }
        let machine = cluster.machines[0]
        if cluster.running.contains(where: { $0.watch.verdict == nil }) {
            throw Violation(
                checker: "foresight", text: "a member of \(cluster.name) has no finding, and does not know what a restore gives")
        }
        let restore = try automaticRestore(machine.destination.open(machine.key), machine.destination)
        if let restore, restore.clusters.contains(where: { $0 === cluster }), restore.state.writeCount >= due { return }
        let result = restore.map { "gives \($0.clusters[0].name) at entry \($0.index)" } ?? "waits"
        throw Violation(
            checker: "foresight", text: "\(cluster.name) has no finding at entry \(cluster.data.index), but --auto-restore \(result)")
    }
}
