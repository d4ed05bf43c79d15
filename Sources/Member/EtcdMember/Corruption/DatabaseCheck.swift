// Checks the member's database file: slowly after the start, and before a follower gets a snapshot of it.
//
// Damage is reported, but doesn't stop reads: all members can have damaged files, and a damaged page need not contain any key that
// a client reads. A read that needs the page fails, and clients repeat it at another member. Damaged snapshots are not sent as long as
// another member may take over the leadership. The follower would have the same damage, and could form a majority with this member,
// against the sound ones.

import EtcdBBolt
import EtcdBase
import EtcdMVCC
import EtcdMessages
import EtcdRaftMessages
import EtcdReplica
import EtcdStateMachine

final class DatabaseCheck {
    private let member: MemberState
    private let jobs: WorkerJobs
    /// How often a leader's snapshot has replaced the database since the start. Problems of the old one no longer matter.
    private var replacements = 0
    /// The problem that a check has found.
    private(set) var problem: String?
    /// Snapshots for other members that the host can send.
    var checkedSnapshots: [OutgoingSnapshot] = []
    /// The times of the first and the last refused snapshot in a row.
    private var refusals: (first: Instant, last: Instant)?
    /// For how long a leader refuses to send damaged snapshots. It hands its leadership over within ten seconds, if another member can
    /// lead.
    private static let refusalTime = Duration.seconds(60)
    /// The problem and its remedy.
    var report: String? { problem.map { "the database file is damaged: \($0). Replace this member with `etcdctl member replace`" } }

    init(_ member: MemberState, _ jobs: WorkerJobs) {
        self.member = member
        self.jobs = jobs
    }

    /// Checks the file after the start, in parts. Each part uses the newest state, so that the file can reuse free pages before the
    /// check ends.
    /// - Parameters:
    ///   - last: the check with its progress; nil at the start of the file.
    ///   - hostToken: identifies the host's request. Its response has the first problem, or none if the whole file is sound.
    ///   - pause: called on the thread of the check after each megabyte.
    func run(after last: StoreCheck? = nil, hostToken: UInt64, pause: @escaping @Sendable () -> Void) {
        // The file of a leader's snapshot needs no check.
        if replacements > 0 { return }
        let check = StoreCheck(member.view, hasCompactedRows: member.replica.apply.hasCompactedRows, after: last)
        jobs.run(.checkDatabase(check, pause: pause), then: .databaseCheck(hostToken: hostToken, pause: pause))
    }

    func partChecked(_ outcome: Result<StoreCheck, MVCCError>, hostToken: UInt64, pause: @escaping @Sendable () -> Void) {
        guard replacements == 0 else { return }
        switch outcome {
        case .success(let check) where check.isFinished: member.respond(toHost: hostToken, .finished(problem: nil))
        case .success(let check): run(after: check, hostToken: hostToken, pause: pause)
        case .failure(let error): member.respond(toHost: hostToken, .finished(problem: record(error)))
        }
    }

    /// Checks the database of a snapshot for a follower, and passes the snapshot to the host only if it is sound.
    /// - Parameter replacements: the value of this property when the check began; nil at the start.
    func run(on snapshot: OutgoingSnapshot, replacements: Int? = nil) {
        if problem != nil { return refuse(snapshot) }
        jobs.run(
            .checkDatabase(snapshot.check, pause: nil), then: .snapshotCheck(snapshot, replacements: replacements ?? self.replacements))
    }

    func partChecked(of snapshot: OutgoingSnapshot, replacements: Int, _ outcome: Result<StoreCheck, MVCCError>) {
        switch outcome {
        case .success(let check) where check.isFinished: checkedSnapshots.append(snapshot)
        case .success(let check):
            var rest = snapshot
            rest.check = check
            run(on: rest, replacements: replacements)
        case .failure(let error):
            if replacements == self.replacements { member.record(.snapshotRefused(to: snapshot.message.to, record(error))) }
            refuse(snapshot)
        }
    }

    /// Sends no damaged snapshot, unless this member still leads after a minute. Then there may be no majority without the follower,
    /// and thus no way to replace a member.
    private func refuse(_ snapshot: OutgoingSnapshot) {
        let now = member.now
        let first = refusals.map { now < $0.last + Self.refusalTime ? $0.first : now } ?? now
        refusals = (first, now)
        if now >= first + Self.refusalTime {
            member.record(.damagedSnapshotSent(to: snapshot.message.to))
            return checkedSnapshots.append(snapshot)
        }
        member.replica.reportSnapshot(snapshot.message.to, success: false, now: member.now)
    }

    /// - Returns: the description of the problem.
    private func record(_ error: MVCCError) -> String {
        let found = EtcdError(error).message
        problem = problem ?? found
        return found
    }

    /// Records damage that another task has found before the check.
    func found(_ error: BBoltError) {
        if replacements == 0 { _ = record(.backend(error)) }
    }

    func storeReplaced() {
        replacements += 1
        (problem, refusals) = (nil, nil)
    }
}

extension MemberServices {
    /// The problem that the check has found in the database file; nil if there is none, as far as is known.
    package var databaseProblem: String? { maintenance.databaseCheck.problem }
}
