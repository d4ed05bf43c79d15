// The life of a site, drawn from a seed: what happens to its clusters and their backups in about half an hour. `SiteJudge` has the promises.

import EtcdBackup
import EtcdBackupWriter
import EtcdBase
import EtcdMessages
import EtcdSimulatedDisk
import Synchronization

package final class SiteLife {
    package enum Tally: String, CaseIterable, Sendable {
        case checkedRestore, checkedTime, checkedForesight, question, namedTail, pruning, fork, abandonment
        case checkedRevision, checkedDrill, sameFile
        /// An exemption: nothing tells such a clone from the cluster that was restored from another backup.
        case cloneInSeparateBackup
    }

    static let nanoseconds: Int64 = 1_000_000_000
    private static let eventsPerLife: Int = 10
    /// A first snapshot takes less.
    private static let findingSecondsMax: Int = 10

    package private(set) var tallies: [Tally: Int] = [:]
    /// Whether it has only writes, losses, automatic restores and pruning.
    let isPlain: Bool
    /// Whether its buckets move old objects to an archive, in place of deleting them.
    let archives: Bool
    let snapshots: (interval: Duration, kept: Int)
    var rng: SeededRandom
    private(set) var second: Int = 1
    /// All that have ever run.
    private(set) var clusters: [SiteCluster] = []
    /// By their numbers.
    private(set) var writes: [(cluster: ClusterID, second: Int)] = []
    private(set) var destinations: [SiteDestination] = []
    private var clockReadings: Int64 = 0
    private var lastNumber: UInt64 = 0
    private var findingSeconds: Int = 0
    private let trace: (@Sendable (String) -> Void)?

    package init(seed: UInt64, trace: (@Sendable (String) -> Void)? = nil) {
        rng = SeededRandom(seed: seed)
        self.trace = trace
        isPlain = seed % 8 == 0
        archives = seed % 8 == 4
        snapshots = (.seconds(Bool.random(using: &rng) ? 86_400 : Int.random(in: 40...300, using: &rng)), .random(in: 1...3, using: &rng))
    }

    var judge: SiteJudge { SiteJudge(life: self) }

    /// - Returns: the broken promise; nil if there is none.
    package func run() -> String? {
        do {
            let (count, isBucket, isShared) = (roll(0.5) ? 1 : 3, roll(0.6), roll(0.7))
            let first = try SiteDestination(isBucket: isBucket)
            destinations = try [first] + (1..<count).map { _ in isShared ? first : try SiteDestination(isBucket: isBucket) }
            record("\(count) members, bucket \(isBucket), shared \(isShared), snapshots \(snapshots)")
            let events = try SiteEvents(self)
            for _ in 0..<Self.eventsPerLife {
                try pass(pick([isPlain ? 12 : 3, 12, 40, 90, 200, 200]))
                try tryRestores(events.production)
                try events.drawOne()
            }
            try pass(200)
            try tryRestores(events.production)
            return nil
        } catch {
            showBackups()
            return "at second \(second): \(error)"
        }
    }

    // MARK: Time

    var time: Int64 { SimulatedBackup.epoch + Int64(second) * Self.nanoseconds }

    /// The clock of a first leader, for raising revisions. `time` lies before the epoch of that rule.
    var leadersTime: Int64 { RevisionRaise.epoch + Int64(365 * 86_400 + second) * Self.nanoseconds }

    /// No two readings are equal, as with a real clock.
    func readClock() -> Int64 {
        clockReadings += 1
        return time + clockReadings * 1000
    }

    func pass(_ seconds: Int) throws {
        for cluster in clusters where roll(0.5) { cluster.writeChance = pick([0, 0, 0.03, 0.4]) }
        for _ in 0..<seconds {
            second += 1
            clockReadings = 0
            for bucket in destinations.compactMap(\.bucket) { bucket.state.withLock { $0.now = .milliseconds(1000) * VirtualTime(second) } }
            let living = clusters.filter { !$0.running.isEmpty }
            for cluster in living { try run(cluster, isAlone: living.count == 1) }
        }
    }

    private func run(_ cluster: SiteCluster, isAlone: Bool) throws {
        if cluster.opensAt == nil, cluster.running.contains(where: \.isRestorable) { cluster.opensAt = second }
        if cluster.hasQuorum, second >= cluster.opensAt ?? .max, roll(cluster.writeChance) { write(to: cluster) }
        for machine in cluster.machines.shuffled(using: &rng) where machine.process != nil {
            let reading = (time + machine.clockErrorSeconds * Self.nanoseconds, cluster.data.state.writeCount)
            cluster.data.clocks[machine.id, default: []].append(reading)
            try machine.process?.run()
        }
        let finding = cluster.running.compactMap(\.finding).first
        let isServing = cluster.hasQuorum && second >= cluster.opensAt ?? .max
        if finding != nil || !isServing || !isAlone || destinations.contains(where: \.isAway) { cluster.troubledAt = second }
        findingSeconds = finding == nil ? 0 : findingSeconds + 1
        if isPlain, let finding, findingSeconds > Self.findingSecondsMax { throw Violation(checker: "plain life", text: finding) }
    }

    func write(to cluster: SiteCluster) {
        cluster.data.append("\(writes.count)")
        writes.append((cluster.data.clusterID, second))
    }

    // MARK: Clusters

    func start(_ kind: String, _ data: SiteData, on machines: [SiteMachine], isForced: Bool = false) throws -> SiteCluster {
        let cluster = SiteCluster("\(kind) \(clusters.count)", data, now: second)
        record("\(cluster.name) starts with the ID \(data.clusterID), \(machines.count) members, after entry \(data.index)")
        clusters.append(cluster)
        cluster.machines = machines
        cluster.data.append("")
        for machine in machines { try start(machine, of: cluster, isForced: isForced) }
        return cluster
    }

    func start(_ machine: SiteMachine, of cluster: SiteCluster, isForced: Bool = false) throws {
        if cluster.hasQuorum { cluster.data.append("published \(newNumber())") }
        machine.process = nil
        machine.disk = machine.disk.copy()
        machine.process = try SiteProcess(self, cluster, machine, isForced: isForced)
    }

    // MARK: Restores that nobody starts

    func drawTarget(_ reading: BackupReading) -> RestoreTarget {
        let revisions = reading.histories.map { Int64.random(in: $0.firstRevision...$0.lastRevision, using: &rng) }
        let secondsAgo = Int64.random(in: 0...pick([30, 300, Int64(second)]), using: &rng)
        return pick([.newest, .revision(pick(revisions + [2])), .time(time - secondsAgo * Self.nanoseconds - Self.nanoseconds / 2)])
    }

    private func tryRestores(_ production: SiteCluster) throws {
        try judge.checkForesight(of: production)
        let machine = pick(production.machines)
        if machine.destination.isAway { return }
        let reading = try machine.destination.open(machine.key).reading()
        if reading.histories.contains(where: { $0.chains.contains(where: \.isForked) }) { count(.fork) }
        _ = try judge.automaticRestore(reading.backup, machine.destination)
        for named in [nil, nil, nil, nil] + reading.histories {
            _ = try judge.restore(drawTarget(reading), named: named, reading, machine.destination)
        }
    }

    // MARK: Chance and the trace

    func roll(_ chance: Double) -> Bool { Double.random(in: 0..<1, using: &rng) < chance }
    func pick<Value>(_ values: [Value]) -> Value { values[Int.random(in: values.indices, using: &rng)] }
    func count(_ tally: Tally) { tallies[tally, default: 0] += 1 }
    func record(_ text: @autoclosure () -> String) { trace?("\(second): \(text())") }

    func newNumber() -> UInt64 {
        lastNumber += 1
        return lastNumber
    }

    private func showBackups() {
        guard trace != nil, let machine = clusters.last?.machines.first else { return }
        for (number, destination) in destinations.enumerated() where number == 0 || destination !== destinations[0] {
            for history in (try? destination.open(machine.key).reading().histories) ?? [] {
                let ancestors = history.ancestors.map { "\($0.name) \($0.doubt?.rawValue ?? "continued") less \($0.entriesLeftOut)" }
                record("backup \(number): \(history.name) of cluster \(history.clusterID), abandoned \(history.isAbandoned), \(ancestors)")
                for chain in history.chains {
                    let (start, end) = (chain.files[0].start, chain.end)
                    let seconds = [start, end].map { ($0.mark.time - SimulatedBackup.epoch) / Self.nanoseconds }
                    record(
                        "  member \(chain.source.memberID) chain \(chain.id) as \(hexadecimal(chain.lineage?.id ?? 0)), entries \(start.index) to \(end.index), "
                            + "seconds \(seconds), snapshots \(chain.snapshots.map(\.mark.index)), forked \(chain.isForked)")
                }
            }
        }
    }
}
