// Kinds of harm that random blows rarely bring about.

import EtcdAuth
import EtcdBBolt
import EtcdBackend
import EtcdBase
import EtcdCondition
import EtcdFileIO
import EtcdMember
import EtcdMemberTasks
import EtcdMembership
import EtcdReplica
import EtcdSimulatedDisk
import EtcdStateMachine

extension HarmPlan {
    func outvoteSoundMember() throws(Violation) {
        try run(until: now + .milliseconds(3000))
        let sound: SimulatedMember = members[0]
        for member in members.dropFirst() {
            world.shutDown(member)
            member.disk.lose(SimulatedMember.directory.keyIndex, keepsName: false)
            flipValues(of: member)
        }
        // No later write may hide the wrong values.
        world.areClientsPaused = true
        try world.operating.operate()
        try run(until: now + .milliseconds(30_000))
        try require(
            "the sound member is disputed, and has its data", sound.state?.finding?.code == .dataDisputed && world.counts.repairs == 0)
    }

    func disputeCopy() throws(Violation) {
        let (sound, isOfPassword): (SimulatedMember, Bool) = (members[2], settings.seed % 2 == 1)
        func mark() -> [UInt8]? {
            guard isOfPassword, let auth = sound.state?.replica.stateMachine.auth else { return Array(members[0].peerURL.utf8) }
            return auth.userNames.compactMap(auth.user).map(\.password.array).first { !$0.isEmpty }
        }
        try wait("the log is compacted") { mark() != nil && members.allSatisfy { $0.state?.replica.consensus.window.first ?? 0 > 1 } }
        // No later write may mend the wrong bytes, and no member may need a snapshot.
        world.areClientsPaused = true
        try run(until: now + .milliseconds(3000))
        guard let mark = mark() else { throw Self.missed("a user has a password") }
        let wrong: [SimulatedMember] = Array(members.prefix(isOfPassword ? 2 : 1))
        for member in wrong {
            world.shutDown(member)
            member.disk.lose(SimulatedMember.directory.keyIndex, keepsName: false)
            noteDamage(of: member)
            for offset in offsets(of: mark, member) {
                _ = member.disk.flipBit(
                    of: SimulatedMember.directory.database, at: UInt64(offset + mark.count - 1), bit: .init(member.slot))
            }
        }
        try wait("all have started again") { members.allSatisfy { $0.state?.condition.isConfirmed == true } }
        try run(until: now + .milliseconds(2000))
        // Without a database, a member has no say. With a damaged one, it still tells its digest.
        if settings.seed % 4 < 2 {
            world.shutDown(sound)
            erase(0..<2 * Self.pageBytes, sound)
        }
        flipValues(of: sound)
        try run(until: now + .milliseconds(20_000))
        if isOfPassword {
            try require(
                "the repair waits for new passwords", world.counts.repairs == 0 && sound.state?.finding?.remedy.action == .setPasswords)
        } else {
            try require("the member is repaired", world.counts.repairs == 1 && wrong[0].state?.mismatch?.code == .membersDiffer)
        }
    }

    func misleadSource() throws(Violation) {
        try wait("the log is compacted") { members.allSatisfy { $0.state?.replica.consensus.window.first ?? 0 > 1 } }
        // No member may need a snapshot.
        world.areClientsPaused = true
        try run(until: now + .milliseconds(3000))
        // A repair asks the leader last.
        let followers: [SimulatedMember] = members.filter { !$0.isLeader }
        guard let leader = members.first(where: \.isLeader), followers.count == 2 else { return try require("a member leads", false) }
        let (misled, repaired): (SimulatedMember, SimulatedMember) = (followers[0], followers[1])
        world.shutDown(misled)
        misled.disk.lose(SimulatedMember.directory.keyIndex, keepsName: false)
        noteDamage(of: misled)
        for offset in offsets(of: leader.peerURL, misled) {
            _ = misled.disk.flipBit(of: SimulatedMember.directory.database, at: UInt64(offset + leader.peerURL.utf8.count - 1), bit: 0)
        }
        try wait("the member reports the difference") { misled.state?.mismatch?.code == .membersDiffer }
        try run(until: now + .milliseconds(2000))
        // After another start, it has forgotten who has disputed the URL.
        if settings.seed % 4 >= 2 { world.shutDown(misled) }
        world.shutDown(repaired)
        erase(0..<2 * Self.pageBytes, repaired)
        noteDamage(of: repaired)
        try run(until: now + .milliseconds(20_000))
        try require("the member is repaired", world.counts.repairs == 1 && misled.state?.mismatch?.code == .membersDiffer)
    }

    func damageLeader() throws(Violation) {
        try wait("the log is compacted") { members.allSatisfy { $0.state?.replica.consensus.window.first ?? 0 > 1 } }
        guard let leader = members.first(where: \.isLeader), let follower = members.first(where: { !$0.isLeader }) else {
            return try require("a member leads", false)
        }
        world.loseDisk(of: follower)
        try wait("a learner has started") { follower.isRunning }
        flipValues(of: leader)
        leader.process?.monitor?.checkPeriodically()
    }

    func damageFollower() throws(Violation) {
        try run(until: now + .milliseconds(3000))
        // A read would find the damage, and the repair could end before the check. A compaction would make the hashes incomparable.
        world.areClientsPaused = true
        try run(until: now + .milliseconds(2000))
        guard let leader = members.first(where: \.isLeader), let follower = members.first(where: { !$0.isLeader }) else {
            return try require("a member leads", false)
        }
        flipValues(of: follower)
        leader.process?.monitor?.checkPeriodically()
        try wait("the leader raises an alarm") { world.counts.corruptAlarms > 0 }
        world.areClientsPaused = false
        for client in 0..<settings.clients { world.scheduler.schedule(.client(client), after: 0) }
    }

    func putDatabaseAhead() throws(Violation) {
        try run(until: now + .milliseconds(3000))
        let (member, name): (SimulatedMember, String) = (members[1], "consistent_index")
        world.shutDown(member)
        member.disk.lose(SimulatedMember.directory.keyIndex, keepsName: false)
        noteDamage(of: member)
        // The number has eight bytes, with the lowest one last.
        for offset in offsets(of: name, member) {
            _ = member.disk.flipBit(of: SimulatedMember.directory.database, at: UInt64(offset + name.utf8.count + 5), bit: 0)
        }
        try world.operating.operate()
        try wait("the member gives up its database") { world.counts.distrustedDatabases > 0 }
    }

    func damageLearnerAndVoter() throws(Violation) {
        let (learner, voter): (SimulatedMember, SimulatedMember) = (members[0], members[1])
        try world.operating.operate()
        makeLogUnreadable(of: learner)
        try wait("the successor runs as a learner") { learner.state?.membership.local.map { $0.isLearner && $0.isStarted } == true }
        makeLogUnreadable(of: learner)
        makeLogUnreadable(of: voter)
        // The operator stops asking for the promotion, so the member stays a learner.
        learner.marks.isAdded = false
    }

    private func makeLogUnreadable(of member: SimulatedMember) {
        let wal: String = SimulatedMember.directory.wal
        world.shutDown(member)
        (member.marks.hasLostRecords, member.marks.hasUnreadDamage) = (true, true)
        for name in (try? member.disk.list(wal)) ?? [] { member.disk.makeUnreadable("\(wal)/\(name)", at: 0) }
    }

    private func flipValues(of member: SimulatedMember) {
        noteDamage(of: member)
        for offset in offsets(of: "value-", member) {
            _ = member.disk.flipBit(of: SimulatedMember.directory.database, at: UInt64(offset), bit: 0)
        }
    }

    func damageBranch() throws(Violation) {
        let (member, path): (SimulatedMember, String) = (members[1], SimulatedMember.directory.database)
        var (file, branches): ([UInt8], [Int]) = ([], [])
        func number(at offset: Int) -> Int { Int(file[offset]) | Int(file[offset + 1]) << 8 }
        while branches.isEmpty, now < world.faultsEnd {
            try run(until: now + .milliseconds(3000))
            file = (try? member.disk.contents(of: path).array) ?? []
            // A page has its type at offset 8, and its number of elements at 10. Each element has 16 bytes, and begins with the
            // distance to its key.
            branches = stride(from: 0, to: file.count, by: Self.pageBytes).filter { number(at: $0 + 8) == 1 }
        }
        try require("the database has a branch page", !branches.isEmpty)
        noteDamage(of: member)
        for page in branches {
            let element: Int = page + 16 + 16 * Int.random(in: 0..<number(at: page + 10), using: &rng)
            let offset: Int = element + number(at: element) + .random(in: 5...7, using: &rng)
            _ = member.disk.flipBit(of: path, at: UInt64(offset), bit: .random(in: 0..<8, using: &rng))
        }
        for _ in 0..<50 {
            try run(until: now + .milliseconds(100))
            // The check names the bucket if only the order of keys is wrong.
            let problems: [String] = member.state?.replica.stateMachine.backend.fileReader.check() ?? []
            guard let problem = problems.first(where: { !$0.hasPrefix("bucket ") }) else { continue }
            throw Violation(checker: "durability", text: "\(member.name) has made its damage worse: \(problem)")
        }
    }

    func deleteLog() throws(Violation) {
        let (member, wal): (SimulatedMember, String) = (members[1], SimulatedMember.directory.wal)
        for name in (try? member.disk.list(wal)) ?? [] { member.disk.lose("\(wal)/\(name)", keepsName: false) }
        member.marks.isSpoilt = true
        expectStop(of: member)
        try run(until: now + .milliseconds(4000))
    }
}
