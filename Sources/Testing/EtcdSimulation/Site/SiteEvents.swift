// What happens to a site, and what its operator does.

import EtcdBackup
import EtcdBackupWriter
import EtcdBase
import EtcdMessages
import EtcdRaftMessages
import EtcdRestore
import EtcdSimulatedDisk
import Synchronization

final class SiteEvents {
    private enum Event: CaseIterable {
        case automaticRestore, manualRestore, fileRestore, recovery, drill, clone, oldDisk, returningMachine, secondCluster
        case newKey, wrongClock, outage, expiry, restart, downtime, settlement
    }

    private final class Salts: Sendable {
        let rng: Mutex<SeededRandom> = Mutex(SeededRandom(seed: 1))
    }

    private unowned let life: SiteLife
    private(set) var production: SiteCluster
    private let salts: Salts = Salts()
    private var key: BackupKey?
    /// A copy of production's disks from the last event.
    private var image: (data: SiteData, machines: [SiteMachine])?
    /// The last production whose machines only lost their power.
    private var lost: SiteCluster?
    /// The snapshot file of the last restore from one.
    private var file: SiteData?

    init(_ life: SiteLife) throws {
        self.life = life
        production = SiteCluster("none", SiteData(clusterID: 0, note: HistoryNote(), states: []), now: 0)
        if life.roll(0.4) { try drawKey() }
        production = try found("production", on: machines())
        life.write(to: production)
    }

    func drawOne() throws {
        let hasFinding = production.running.contains { $0.finding != nil }
        let event: Event =
            life.isPlain ? .automaticRestore : hasFinding && life.roll(0.5) ? .settlement : life.pick(Event.allCases.filter(isPossible))
        life.record(
            "EVENT \(event) at entry \(production.data.index), write \(life.writes.count), \(production.running.compactMap(\.finding))")
        let earlier = exchange(&image, with: (production.data, production.machines.map { $0.copy() }))
        switch event {
        case .automaticRestore: try restoreAutomatically()
        case .manualRestore:
            try loseAll(for: life.pick([2, 130]))
            try restoreByHand()
        case .fileRestore:
            try loseAll(for: 5)
            try restoreFile(orElse: earlier?.data ?? production.data)
        case .recovery: try recover(life.roll(0.5) ? production.data : earlier?.data ?? production.data)
        case .drill: try drill()
        case .clone:
            guard let (data, disks) = life.roll(0.5) ? image : earlier else { return }
            let chosen = (life.roll(0.5) ? disks : [life.pick(disks)]).map { $0.copy() }
            try visit(life.start("clone", data, on: withKey(chosen), isForced: chosen.count < disks.count))
        case .oldDisk:
            guard let (data, disks) = earlier else { return }
            try loseAll(for: 5)
            production = try life.start("old disk", data, on: withKey(disks))
        case .returningMachine:
            guard let lost = lost.take() else { return }
            lost.hasQuorum = lost.machines.count == 1
            try life.start(life.pick(lost.machines), of: lost)
            try visit(lost)
        case .secondCluster: try visit(found("second", on: Array(machines().prefix(1))))
        case .newKey: try replaceKey()
        case .wrongClock: try setClock()
        case .outage: setOutage(true)
        case .expiry: expire()
        case .restart: try life.start(life.pick(production.machines), of: production)
        case .downtime: production.machines[2].process = nil
        case .settlement: try settle()
        }
        if event != .outage, life.roll(0.7) { setOutage(false) }
    }

    private func isPossible(_ event: Event) -> Bool {
        switch event {
        case .returningMachine: lost != nil
        case .newKey: key != nil
        case .outage, .expiry: life.destinations[0].bucket != nil
        case .downtime: production.machines.count > 1
        default: true
        }
    }

    // MARK: Clusters

    private func machines() -> [SiteMachine] {
        life.destinations.map { destination in
            let machine = SiteMachine(id: life.newNumber(), destination, key: key)
            if !life.isPlain, life.roll(0.05) { machine.clockErrorSeconds = drawClockError() }
            return machine
        }
    }

    private func withKey(_ machines: [SiteMachine]) -> [SiteMachine] {
        for machine in machines { machine.key = key }
        return machines
    }

    private func found(_ kind: String, on machines: [SiteMachine]) throws -> SiteCluster {
        try life.start(kind, SiteData(clusterID: life.newNumber(), note: HistoryNote(), states: [SiteState()]), on: machines)
    }

    /// Its backups begin when its first leader has raised the revision.
    /// - Parameter known: the highest revision in the backup that the restore has read.
    private func successor(of parent: SiteData, _ note: HistoryNote, from restore: SiteRestore? = nil, known: Int64) -> SiteData {
        var state = restore?.state ?? parent.state
        state.revision += Int64(RevisionBump(knownRevision: known).amount(from: state.revision))
        if state.revision > 1 { state.revision = RevisionRaise(requestID: 0, unixTime: life.leadersTime).revision(after: state.revision) }
        var data = SiteData(clusterID: life.newNumber(), note: note, states: [state], writes: restore?.writes ?? parent.writes)
        data.givenUp = parent.givenUp
        data.foreseen = life.destinations.map { destination in
            let backup = destination.open(key)
            let writes = SiteJudge.writes(in: (try? backup.files()) ?? [], backup)
            return (writes.filter { life.writes[$0].cluster == parent.clusterID }, destination)
        }
        let copies = life.clusters.map(\.data).filter { $0.clusterID == parent.clusterID }
        let twins = Set(copies.flatMap { $0.entries.prefix(parent.entries.count).compactMap(\.write) }).subtracting(parent.writes)
        data.twins = parent.twins + [(twins, restore?.source ?? life.destinations[0])]
        data.ancestors = parent.ancestors.union([parent.clusterID])
        return data
    }

    /// Lets a cluster run beside production, for a while or until the operator notices.
    private func visit(_ cluster: SiteCluster) throws {
        try life.pass(life.pick([2, 8, 20, 80, 150]))
        if life.roll(0.85) { try stop(cluster, cleanly: life.roll(0.5)) }
    }

    private func stop(_ cluster: SiteCluster, cleanly: Bool) throws {
        if !cluster.running.isEmpty { life.record("\(cluster.name) ends at entry \(cluster.data.index), cleanly \(cleanly)") }
        for process in cluster.running where cleanly { try process.stop() }
        for machine in cluster.machines { machine.process = nil }
    }

    // MARK: Losses

    private func loseAll(for seconds: Int) throws {
        try stop(production, cleanly: false)
        lost = production
        setOutage(false)
        try life.pass(seconds)
    }

    private func restoreAutomatically() throws {
        // Otherwise the backup is never silent.
        for cluster in life.clusters { try stop(cluster, cleanly: false) }
        try loseAll(for: 1)
        for machine in production.machines where life.roll(0.3) {
            _ = try machine.destination.open(key).adding(spool: SiteMachine.spool, in: machine.disk).survey(sharingSpool: true)
        }
        try life.pass(125)
        // With separate backups, the members name the newest one.
        let ends = life.destinations.map { (try? $0.open(key).survey().newest.get())?.index ?? 0 }
        let destination = life.destinations[ends.firstIndex(of: ends.max() ?? 0) ?? 0]
        guard let restore = try life.judge.automaticRestore(destination.open(key), destination) else { return try restoreByHand() }
        let data: SiteData = successor(of: restore.clusters[0].data, restore.note, from: restore, known: restore.knownRevision)
        try life.judge.checkRevision(of: data, after: production)
        production = try life.start("automatic", data, on: machines())
        production.opensAt = nil
        if life.roll(0.2) {
            try life.pass(life.pick([0, 1, 2]))
            try restoreAutomatically()
        }
    }

    /// Whoever names a target or a history knows what else the backups have.
    private func drawRestore() throws -> SiteData? {
        let destination = life.pick(life.destinations)
        let reading = try destination.open(key).reading()
        for named in [nil] + reading.histories.shuffled(using: &life.rng) {
            let target = life.drawTarget(reading)
            guard let restore = try life.judge.restore(target, named: named, reading, destination) else { continue }
            var data = successor(of: restore.clusters[0].data, restore.note, from: restore, known: restore.knownRevision)
            if target != .newest { data.foreseen = [] }
            if target != .newest || named != nil {
                data.givenUp.formUnion(SiteJudge.writes(in: try reading.backup.files(), reading.backup))
            }
            return data
        }
        return nil
    }

    private func restoreByHand() throws {
        guard let data = try drawRestore() else { return production = try found("empty", on: machines()) }
        try life.judge.checkRevision(of: data, after: production)
        production = try life.start("manual", data, on: machines())
        production.opensAt = life.second + 3
    }

    private func restoreFile(orElse newer: SiteData) throws {
        // These choices draw no numbers, which would change the lives of the seeds with rare forks.
        let (takesSameFile, hasSettings): (Bool, Bool) = (life.writes.count.isMultiple(of: 2), life.second.isMultiple(of: 2))
        if takesSameFile, file != nil { life.count(.sameFile) }
        let saved: SiteData = (takesSameFile ? file : nil) ?? newer
        file = saved
        let known: Int64 = hasSettings ? try life.destinations[0].open(key).reading().lastRevision : 0
        let data: SiteData = successor(of: saved, HistoryNote(), known: known)
        try life.judge.checkRevision(of: data, after: production)
        production = try life.start("file", data, on: machines())
    }

    private func drill() throws {
        setOutage(false)
        guard let data = try drawRestore() else { return }
        let cluster = try life.start("drill", data, on: Array(machines().prefix(1)))
        if life.roll(0.3) { cluster.opensAt = .max }
        let begun: Int = life.second
        try visit(cluster)
        if life.second - begun < 60 { try life.judge.checkDrill(cluster, beside: production) }
    }

    private func recover(_ survivor: SiteData) throws {
        try loseAll(for: 5)
        let reading = try life.destinations[0].open(key).reading()
        let note = reading.note(continuing: survivor.note, at: survivor.index, entry: survivor.entry)
        if reading.omissions(of: note).isEmpty, let newest = try life.judge.restore(.newest, named: nil, reading, life.destinations[0]),
            !Set(newest.writes).subtracting(survivor.givenUp).isSubset(of: survivor.writes)
        {
            throw Violation(checker: "backed-up writes", text: "recover is silent about the newer state of \(newest.clusters[0].name)")
        }
        let data: SiteData = successor(of: survivor, note, known: reading.lastRevision)
        try life.judge.checkRevision(of: data, after: production)
        production = try life.start("recovered", data, on: machines())
    }

    // MARK: The backup's surroundings

    private func drawKey() throws {
        key = try BackupKey(contents: (0..<32).map { _ in .random(in: 0...255, using: &life.rng) }, path: "key") { [salts] in
            salts.rng.withLock { rng in (0..<32).map { _ in .random(in: 0...255, using: &rng) } }
        }
    }

    private func replaceKey() throws {
        try drawKey()
        for machine in production.machines.shuffled(using: &life.rng) {
            machine.key = key
            if life.roll(0.2) { try life.start(machine, of: production) }
            try life.pass(life.pick([1, 1, 70]))
        }
    }

    private func drawClockError() -> Int64 {
        let error: Int64 = life.pick([-1, 1]) * life.pick([10, 90, 365 * 86_400])
        life.record("a clock is off by \(error)")
        return error
    }

    private func setClock() throws {
        let machine = life.pick(production.machines)
        machine.clockErrorSeconds = drawClockError()
        try life.pass(life.pick([5, 100]))
        if life.roll(0.7) { machine.clockErrorSeconds = 0 }
    }

    private func setOutage(_ isAway: Bool) {
        for bucket in life.destinations.compactMap(\.bucket) { bucket.state.withLock { $0.isAway = isAway } }
    }

    private func expire() {
        let age = VirtualTime(.seconds(Int.random(in: 100...800, using: &life.rng)))
        for bucket in life.destinations.compactMap(\.bucket) {
            bucket.state.withLock { state in
                if life.archives {
                    state.archivedBefore = max(state.archivedBefore, state.now - min(state.now, age))
                } else {
                    state.objects = state.objects.filter { [now = state.now] in $0.value.time + age > now }
                }
            }
        }
        production.troubledAt = life.second
    }

    /// Follows the findings of production, which must then name no history any more.
    private func settle() throws {
        setOutage(false)
        for cluster in life.clusters where cluster !== production { try stop(cluster, cleanly: true) }
        try life.pass(180)
        for machine in production.machines {
            let reading = try machine.destination.open(key).reading()
            for history in reading.histories where machine.process?.watch.verdict?.rivals.contains(history.name) == true {
                life.record("the operator abandons \(history.name)")
                life.count(.abandonment)
                _ = try reading.backup.abandon(history)
                machine.destination.abandoned.formUnion(SiteJudge.writes(in: history.chains.flatMap(\.files).map(\.file), reading.backup))
                // Some are only in its snapshots, until a returning machine brings their log.
                let state = try life.judge.restore(.newest, named: history, reading, machine.destination)?.writes ?? []
                let own = Set(state).subtracting(production.data.writes).filter { life.writes[$0].cluster == history.clusterID }
                machine.destination.abandoned.formUnion(own)
            }
        }
        try life.pass(65)
        guard let verdict = production.running.compactMap(\.watch.verdict).first(where: { !$0.rivals.isEmpty }) else { return }
        throw Violation(checker: "remedy", text: "after its command, \(verdict.problem ?? "") \(verdict.rivals)")
    }
}
