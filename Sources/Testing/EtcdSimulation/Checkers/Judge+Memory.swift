// Holds the queues from a proposal to the database to their bounds, in runs with little memory.

import EtcdAdmission
import EtcdBackend
import EtcdBase
import EtcdMember
import EtcdRaft
import EtcdRaftMessages
import EtcdReplica
import EtcdStateMachine

extension PoolSizes {
    /// Each holds some dozens of the simulated entries.
    static let tiny: PoolSizes = {
        var pools = PoolSizes()
        (pools.followerEntries, pools.uncommitted, pools.unsaved, pools.logQueue) = (1500, 3000, 4000, 8000)
        (pools.followerWindow, pools.proposed, pools.forwardedWrites, pools.logRead) = (4000, 20_000, 16_000, 2000)
        return pools
    }()
}

extension World {
    var plantedPools: PoolSizes {
        var pools: PoolSizes = .tiny
        if settings.bug == .keepEntriesLoaded { pools.followerEntries = 1 << 30 }
        if settings.bug == .ignoreLogQueue { (pools.logQueue, pools.unsaved) = (1 << 30, 1 << 30) }
        if settings.bug == .ignoreDatabaseBacklog { pools.uncommitted = 1 << 30 }
        return pools
    }

    /// To be called with each tick. The log goes on meanwhile.
    func hangDatabaseByChance(of member: SimulatedMember) {
        guard !isHealed, network.roll(0.01) else { return }
        member.sickness.databaseHangsUntil = now + .milliseconds(.random(in: 300...2500, using: &rng))
    }
}

extension SimulatedMember {
    func noteAppended(_ requests: [LogRequest]) {
        for case .append(let append) in requests {
            for entry in append.entries { unloaded[entry.index] = entry }
        }
    }
}

extension Judge {
    /// Counts the host's queues itself. A queue may exceed its bound by what has arrived in one piece.
    func checkQueues(of member: SimulatedMember) throws(Violation) {
        guard let state = member.state else { return }
        let pools: PoolSizes = .tiny
        // A member's own writes enter the log together, and those of a flood are large.
        let piece: Int = settings.hasFlood ? 2 * Limits.logBytesMax : pools.followerWindow + 2000
        var forLog = 0
        for case .append(let append) in member.logQueue { forLog += memoryBytes(append.entries[...]) }
        let forDatabase = state.replica.stateMachine.backend.uncommittedBytes
        let storage = state.replica.consensus.storage
        if state.replica.unsavedBytes >= pools.logQueue { world.counts.fullLogQueues += 1 }
        if forDatabase > pools.uncommitted { world.counts.fullDatabaseQueues += 1 }
        // Nothing leaves memory while a snapshot is being installed.
        let saved = state.replica.isInstalling ? 0 : storage.loadedBytes - state.replica.unsavedBytes
        let queues: [(name: String, bytes: Int, bound: Int)] = [
            ("entries for its log", forLog, pools.logQueue + piece),
            ("saved entries", saved, pools.followerEntries + piece),
            ("entries from its WAL", storage.reloadedBytes, members.count * (pools.logRead + piece)),
            ("changes for its database", forDatabase, pools.uncommitted + piece),
            ("writes of other members", state.replica.consensus.parkedBytes, pools.forwardedWrites + piece),
        ]
        guard let full = queues.first(where: { $0.bytes > $0.bound }) else { return }
        throw Violation(checker: "memory", text: "\(member.name) keeps \(full.bytes) bytes of \(full.name), and not at most \(full.bound)")
    }
}
