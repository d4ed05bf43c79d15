// Damages the database of one member, and carries the questions with which members compare their keys and ask for copies.

import EtcdBase
import EtcdCondition
import EtcdFileIO
import EtcdMVCC
import EtcdMember
import EtcdMembership
import EtcdMessages
import EtcdReplica
import EtcdSimulatedDisk

/// What happens to a database.
package enum DatabaseDamage: String, Sendable, CaseIterable {
    /// Bits flip in values.
    case flippedValues
    /// Bits flip anywhere in pages with rows.
    case flippedBits
    /// Pages with rows become zeroes, and so does any other page.
    case lostPages
    /// The member stops, and its file is removed or overwritten.
    case lostFile
    /// The member stops, values change, and their checksums are lost. Only a comparison shows this.
    case lostChecksums
    /// The same for authentication, users and roles.
    case flippedUsers
}

/// A query on its way to another member, and later its answer on the way back.
struct QueryInTransit {
    let source: Int
    let incarnation: Int
    let query: AddressedQuery
    var answer: PeerAnswer?
}

extension Simulation {
    private static let databasePath = "d/member/snap/db"
    /// The tokens of requests for copies are above those of the simulator's other requests.
    private static let firstQueryToken: UInt64 = 1 << 32

    // MARK: Damage

    /// Damages the same member each time. In half of the runs, it leads at first.
    func damageDatabase() {
        guard let damage = settings.damage, now < faultsEnd else { return }
        let victim = victimSlot.map { members[$0] } ?? members.first { $0.isRunning && $0.isLeader == (settings.seed % 2 == 0) }
        guard let victim, victim.isRunning, !victim.disk.powerIsOff, !valueOffsets(victim).isEmpty else {
            return scheduler.schedule(.damageDatabase, after: .milliseconds(200))
        }
        // Without a snapshot, a member that has lost its file only repeats its log.
        if damage == .lostFile, (try? victim.disk.list("d/member/snap"))?.contains(where: { $0.hasSuffix(".snap") }) != true {
            victim.state?.replica.triggerSnapshot()
            return scheduler.schedule(.damageDatabase, after: .milliseconds(200))
        }
        record("\(victim.name) is damaged: \(damage)")
        victimSlot = victim.slot
        noteDamage(of: victim)
        if counts.damages == 1 { scheduler.schedule(.damageDatabase, after: .milliseconds(.random(in: 300...4000, using: &rng))) }
        if [.lostFile, .lostChecksums, .flippedUsers].contains(damage) {
            shutDown(victim)
            // After a long time, it would get the leader's snapshot instead of a copy.
            if settings.seed % 4 != 0 { scheduler.schedule(.restart(slot: victim.slot), after: .milliseconds(1)) }
        }
        let offsets = valueOffsets(victim).shuffled(using: &rng)
        let pages = offsets.prefix(3).map { $0 - $0 % Self.pageBytes }
        switch damage {
        case .flippedValues: for offset in offsets.prefix(8) { flip(offset + .random(in: 0..<40, using: &rng), victim) }
        case .flippedBits: for page in pages { flip(page + .random(in: 0..<Self.pageBytes, using: &rng), victim) }
        case .lostPages:
            let other = Int.random(in: 2...max(2, (offsets.max() ?? 0) / Self.pageBytes), using: &rng) * Self.pageBytes
            for page in pages + [other] { erase(page..<page + Self.pageBytes, victim) }
        case .lostFile:
            if Bool.random(using: &rng) { erase(0..<2 * Self.pageBytes, victim) } else { try? victim.disk.remove(Self.databasePath) }
        case .lostChecksums:
            try? victim.disk.remove("d/member/key-index")
            for offset in offsets { flip(offset, victim) }
        case .flippedUsers:
            try? victim.disk.remove("d/member/key-index")
            // The last byte of a setting, or a letter in the name of a user or a role.
            let marks: [(text: String, offset: Int)] = [("authEnabled", 11), ("authRevision", 19), ("\u{1a}\u{4}root", 3)]
            guard let mark = marks.filter({ !self.offsets(of: $0.text, victim).isEmpty }).randomElement(using: &rng) else { return }
            for offset in self.offsets(of: mark.text, victim) {
                _ = victim.disk.flipBit(of: Self.databasePath, at: UInt64(offset + mark.offset), bit: 0)
            }
        }
    }

    /// Follows the manual in the two disputes that no member can settle: about another revision, and between two voters. Any other one
    /// is a fault.
    func settleDispute(of member: SimulatedMember) {
        guard member.slot == victimSlot, let state = member.state else { return }
        let hasOtherRevision = state.finding?.code == .dataDisputed && state.condition.corruption?.hasOtherRevision == true
        let isTie = isHealed && state.membership.voters.count == 2 && state.mismatch?.remedy.action == .compare
        if hasOtherRevision || isTie { moveDatabaseAway(of: member) }
    }

    /// Where the values of clients begin in the file, in used and in free pages.
    private func valueOffsets(_ member: SimulatedMember) -> [Int] { offsets(of: "value-", member) }

    func offsets(of text: String, _ member: SimulatedMember) -> [Int] {
        let (file, mark) = ((try? member.disk.contents(of: Self.databasePath))?.array ?? [], Array(text.utf8))
        return file.indices.filter { file[$0] == mark[0] && file[$0...].starts(with: mark) }
    }

    private func flip(_ offset: Int, _ member: SimulatedMember) {
        _ = member.disk.flipBit(of: Self.databasePath, at: UInt64(offset), bit: .random(in: 0..<8, using: &rng))
    }

    func erase(_ range: Range<Int>, of path: String = databasePath, _ member: SimulatedMember) {
        member.disk.overwrite(path, at: range.lowerBound, with: range.map { _ in 0 })
    }

    func handle(_ event: RepairEvent, of member: SimulatedMember) throws(Violation) {
        record("\(member.name) repair: \(event)")
        switch event {
        case .began:
            guard member.hasDamage else { throw Violation(checker: "repair", text: "\(member.name) replaces a sound database") }
            if member.isLeader, member.state?.membership.voters.count != 1 {
                throw Violation(checker: "repair", text: "\(member.name) stops applying while it leads")
            }
            // The power often fails in the middle of a repair.
            guard !isHealed, settings.hasFaults, Bool.random(using: &rng) else { return }
            member.disk.plan(DiskFaults(powerFailsAtOperation: member.disk.operationCount + Int.random(in: 1...40, using: &rng)))
        case .finished(_, _, _, let oldFile):
            counts.repairs += 1
            if oldFile != nil { counts.keptDatabases += 1 }
        case .failed, .impossible, .copyRequested: break
        }
    }

    /// No member is left with damage, known or not, and each has had its data confirmed.
    func checkRepaired(_ member: SimulatedMember) throws(Violation) {
        guard settings.hasDamage, let state = member.state else { return }
        let problem = state.condition.cause ?? state.mismatch?.cause
        guard problem == nil, !state.replica.hasStoppedApplying, state.condition.isConfirmed else {
            let status = member.running?.services.repairStatus.state ?? .none
            throw Violation(checker: "repair", text: "at the end \(member.name) has \(problem ?? "unconfirmed data"): \(status)")
        }
    }

    // MARK: Queries

    func send(_ query: AddressedQuery, from source: SimulatedMember) {
        let number = Self.firstQueryToken + newNumber()
        queries[number] = QueryInTransit(source: source.slot, incarnation: source.incarnation, query: query)
        scheduler.schedule(.queryArrives(number), after: network.delay())
        scheduler.schedule(.queryEnds(number), after: .milliseconds(1000))
    }

    func queryArrives(_ number: UInt64) {
        guard let transit = queries[number], let target = members.first(where: { $0.id == transit.query.target }),
            let state = target.state, target.pausedUntil <= now, !network.isCut(transit.source, target.slot),
            !network.isCut(target.slot, transit.source)
        else { return }
        switch transit.query.query {
        case .digest where !settings.knowsDigests(slot: target.slot): answer(number, .digest(.refused(.unsupported)))
        case .digest(let request): target.post(.request(number, .digest(request)))
        case .hash where !state.condition.allows(.showState): answer(number, .none)
        case .hash(let revision, _): target.post(.request(number, .hash(state.view, revision: revision)))
        case .copy(let request): target.post(.request(number, .sendCopy(request)))
        }
        scheduleIteration(target)
    }

    /// Does nothing unless the response is for a query.
    func answer(_ number: UInt64, _ response: HostResponse, of member: SimulatedMember) {
        switch response {
        case .copy(let copy): answer(number, .copy(copy))
        case .digest(let digest): answer(number, .digest(digest))
        case .hash(let outcome):
            answer(number, .hash(DataSummary(revision: member.state?.view.latestRevision ?? 0, hash: try? outcome.get())))
        default: break
        }
    }

    func answer(_ number: UInt64, _ answer: PeerAnswer) {
        queries[number]?.answer = answer
        scheduler.schedule(.queryEnds(number), after: network.delay())
    }

    func queryEnds(_ number: UInt64) {
        guard let transit = queries.removeValue(forKey: number), members[transit.source].incarnation == transit.incarnation else { return }
        members[transit.source].post(.peerAnswered(transit.query, transit.answer ?? .none))
        scheduleIteration(members[transit.source])
    }
}
