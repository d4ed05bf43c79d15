// Checks this member's own data, without any flag: compares them with those of the other voters after each compaction and each skipped
// entry, and checks the database file after the start and daily. A member whose data differ from those of a majority stops serving reads,
// and damage in the file is only reported. Unlike `CorruptionMonitor`, which has etcd's checks, this raises no alarm.

import Dispatch
import EtcdBBolt
import EtcdBase
import EtcdCondition
import EtcdFileIO
import EtcdMVCC
import EtcdMember
import EtcdMembership
import EtcdPeerTransport
import EtcdRaft
import EtcdServerConfiguration
import EtcdServerLog
import EtcdStateMachine
import EtcdThreads
import NIOCore
import NIOHTTP1
import NIOPosix

/// Confined to the member's event loop.
final class SelfCheck {
    /// The time between two calls of `run`.
    static let interval: TimeAmount = .seconds(5)

    private unowned let member: MemberHost
    private let hashes: CorruptionMonitor
    private let note: CorruptionNote
    private var comparison: CompactionComparison
    private var skipComparison = SkipComparison()
    /// Rows that nobody reads would otherwise be found damaged only when they are needed.
    private static let databaseCheckInterval = Duration.seconds(24 * 3600)
    private var nextDatabaseCheck = Instant(nanoseconds: 0)

    init(_ member: MemberHost, _ hashes: CorruptionMonitor, _ pool: NIOThreadPool) {
        self.member = member
        self.hashes = hashes
        comparison = CompactionComparison(localID: member.memberID)
        note = CorruptionNote(path: member.configuration.layout.corruptionNote, pool)
        if let revision = note.revision, member.membership.voters.map(\.id) != [member.memberID] {
            // The event loop has not begun its first iteration yet, so this needs no other call.
            member.iterations.add(.evidence(.outvoted(MemberCorruption(revision: revision))))
        } else {
            // This member may have become the only voter.
            note.remove()
        }
    }

    /// This member's hash at its newest compaction.
    private var newestHash: HashKVResult? { member.services.compactionHashes.hashes.last }

    func run() {
        if MemberHost.now() >= nextDatabaseCheck { checkDatabase() }
        compareAfterSkip()
        let voters = member.membership.voters
        let asked = comparison.votersToAsk(
            newest: newestHash, voters: voters.map(\.id), clusterVersion: member.membership.clusterVersion, now: MemberHost.now())
        guard !asked.isEmpty, let own = comparison.own else { return decide() }
        hashes.requestPeerHashes(own.revision, from: voters.filter { asked.contains($0.id) }) { [weak self] responses in
            guard let self else { return }
            // A leader's snapshot may have replaced this member's keys since the request.
            comparison.update(newest: newestHash)
            for case .hash(let theirs) in responses { comparison.received(theirs.result(at: own.revision), from: theirs.id) }
            decide()
        }
    }

    private func decide() {
        if let evidence = comparison.takeEvidence(voters: member.membership.voters.map(\.id)) { member.post(.evidence(evidence)) }
    }

    /// Compares this member's data with those of the voters, if it has skipped an entry and an attempt is due.
    func compareAfterSkip() {
        let others = member.membership.voters.filter { $0.id != member.memberID }
        guard !others.isEmpty, member.condition.corruption == nil, let client = member.transport?.client,
            skipComparison.begin(skipped: member.state.lastSkippedIndex, now: MemberHost.now())
        else { return }
        let (revision, isVoter) = (member.view.latestRevision, others.count < member.membership.voters.count)
        let fanout = PeerFanout(client: client, timeout: member.requestTimeout, urls: \.clientURLs)
        hashes.requestPeerHashes(revision, from: others) { [weak self] responses in
            fanout.send(others, "GET", "/metrics") { pages in
                let summaries = zip(responses, pages).map { response, page in
                    let auth = page.response.flatMap { SkipComparison.authRevision(of: page.member.id, inMetrics: $0.body) } ?? 0
                    guard case .hash(let theirs) = response else { return DataSummary(authRevision: auth) }
                    return DataSummary(revision: theirs.revision, authRevision: auth, hash: theirs.result(at: revision))
                }
                self?.summarize(hashAt: revision) { self?.decide(own: $0, others: summaries, isVoter: isVoter) }
            }
        }
    }

    /// - Parameter finish: gets this member's data when it has applied all committed entries, or nil if it cannot tell.
    private func summarize(hashAt revision: Int64, _ finish: @escaping (DataSummary?) -> Void) {
        member.whenCurrent { [unowned member] outcome in
            guard case .success = outcome else { return finish(nil) }
            let (latest, auth) = (member.view.latestRevision, member.state.authRevision)
            member.hash(member.view, at: revision) { outcome in
                // A compaction at this revision has its own kind of hash, which the others may not have had yet.
                let hash = member.view.compactRevision < revision ? try? outcome.get() : nil
                finish(DataSummary(revision: latest, authRevision: auth, hash: hash))
            }
        }
    }

    private func decide(own: DataSummary?, others: [DataSummary], isVoter: Bool) {
        let corruption = skipComparison.finish(
            own: own, others: others, isVoter: isVoter, clusterVersion: member.membership.clusterVersion,
            skipped: member.state.lastSkippedIndex)
        if let corruption { return member.post(.evidence(.missedEntry(corruption))) }
        guard own != nil else { return }
        member.logger.info(
            "found no majority with other data after a skipped entry",
            [
                localID, .int("voters-asked", others.count), .int("hashes", others.count { $0.hash != nil }),
                .int("auth-revisions", others.count { $0.authRevision != 0 }),
            ])
    }

    /// Begins the check of the database, unless space is short. The check reads from a transaction, and until this ends, after up
    /// to a minute, writes cannot reuse the pages that they free.
    private func checkDatabase() {
        guard !member.state.quota.isNearlyReached, member.alarms.members.isEmpty else { return }
        nextDatabaseCheck = MemberHost.now() + Self.databaseCheckInterval
        let pace = BackgroundPace(until: member.threads.isStopping)
        member.run(.checkDatabase(pause: { pace.pause() })) { [weak self] problem in
            guard let self, let problem else { return }
            member.logger.error("the regular check has found a problem in the database", [localID, .error(problem)] + member.advice)
        }
    }

    /// Called when the member has stopped serving reads, or serves them again.
    func corruptionChanged(_ corruption: MemberCorruption?) {
        guard let corruption else {
            note.remove()
            return member.logger.info("the data of this member are sound again, and it serves reads", [localID])
        }
        note.write(corruption.revision)
        member.logger.error(
            "the data of this member are corrupt", [localID, .error(member.state.readRefusal ?? corruption.cause)] + member.advice)
    }

    private var localID: LogField { .string("local-member-id", hexadecimal(member.memberID)) }
}

/// Remembers in a file that this member's keys differ from those of a majority. Without the file, a restarted member would serve
/// reads until the next compaction, because hashes are compared only then. Go etcd ignores the file.
private final class CorruptionNote {
    /// The revision in the file at the start; nil if there was no file.
    let revision: Int64?
    private let path: String
    private let pool: NIOThreadPool
    private var exists: Bool

    init(path: String, _ pool: NIOThreadPool) {
        self.path = path
        self.pool = pool
        let text = try? POSIXFileSystem().read(path)
        exists = text != nil
        // An empty file counts, too: the system may have failed before the revision was written.
        revision = text.map { Int64(String(decoding: $0, as: UTF8.self)) ?? 0 }
    }

    func write(_ revision: Int64) {
        if exists, revision != MemberCorruption.authRevision.revision || self.revision == revision { return }
        exists = true
        // Errors are ignored. Without the file, the member only serves reads after a restart, until the next compaction.
        pool.submit { [path] _ in
            guard let file = try? POSIXFileSystem().open(path, .createOrTruncate) else { return }
            try? file.write([Bytes(String(revision))], at: 0)
            try? file.synchronizeData()
            file.close()
        }
    }

    func remove() {
        guard exists else { return }
        exists = false
        pool.submit { [path] _ in try? POSIXFileSystem().remove(path) }
    }
}
