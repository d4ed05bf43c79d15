// Checks the member's database file: slowly in the background, and before anything copies it. All reads of the store report their
// damage to the member's `Condition`.

import EtcdAuth
import EtcdBBolt
import EtcdBase
import EtcdCondition
import EtcdMVCC
import EtcdMessages
import EtcdRaftMessages
import EtcdReplica
import EtcdStateMachine

/// A copy of the whole database file, which waits for a check.
enum DatabaseCopy {
    case follower(OutgoingSnapshot)
    case client(any ResponseWriter)
    /// The number identifies the request.
    case defragmentation(UInt64)
}

final class DatabaseCheck {
    /// So many damaged rows are named. `etcdutl repair-keys` names all.
    static let namedRowsMax = 20

    private let member: MemberState
    private let jobs: WorkerJobs
    private unowned let maintenance: MaintenanceService
    /// How often another member's database has replaced this one since the start. Problems of the old one no longer matter.
    private var replacements = 0
    /// The members for which a refused snapshot was logged.
    private var refused: Set<MemberID> = []
    /// The first damaged rows, as soon as they are known.
    private(set) var damagedRows: [DamagedRow] = []
    /// Snapshots for other members that the host can send.
    var checkedSnapshots: [OutgoingSnapshot] = []

    init(_ member: MemberState, _ jobs: WorkerJobs, _ maintenance: MaintenanceService) {
        self.maintenance = maintenance
        self.member = member
        self.jobs = jobs
    }

    // MARK: Findings

    /// The problem and its remedy.
    var report: String? { report(naming: []) }
    /// The same with the damaged keys, unless some users must not know them.
    var reportWithKeys: String? { report(naming: member.replica.stateMachine.auth.isEnabled ? [] : damagedRows) }

    private func report(naming rows: [DamagedRow]) -> String? {
        guard let problem = member.condition.damage else { return nil }
        let names = rows.map { RequestText.excerpt($0.key) { $0.description.debugDescription } }
        let keys = names.isEmpty ? "" : ". Damaged keys: " + names.joined(separator: ", ")
        let stop = member.condition.unappliableIndex.map { ". Nothing is applied from entry \($0) on, whose effect depends on the damage" }
        return "the database file is damaged: \(problem)\(keys)\(stop ?? "")\(member.advice)"
    }

    /// Records damage that another task has found in the file of the start.
    func found(_ error: BBoltError) {
        if replacements == 0 { member.observe(.damaged(EtcdError(MVCCError.backend(error)).message)) }
    }

    /// Reports new damage, and begins to search for the damaged keys.
    func report(_ problem: String) {
        member.record(.damageFound(problem: problem))
        jobs.run(.findDamagedRows(member.view), then: .damagedRows(replacements: replacements))
    }

    func found(_ rows: [DamagedRow], replacements: Int) {
        guard replacements == self.replacements, !rows.isEmpty else { return }
        damagedRows = rows
        member.record(.damagedRows(rows))
    }

    func storeReplaced() {
        replacements += 1
        (refused, damagedRows) = ([], [])
    }

    // MARK: The slow pass

    /// Checks the file in parts. Each part uses the newest state, so that the file can reuse free pages before the check ends.
    /// - Parameters:
    ///   - last: the check with its progress; nil at the start of the file.
    ///   - hostToken: identifies the host's request. Its response has the first problem, or none if the whole file is sound.
    ///   - pause: called on the thread of the check after each megabyte.
    func run(after last: StoreCheck? = nil, hostToken: UInt64, pause: @escaping @Sendable () -> Void) {
        var check = StoreCheck(member.view, hasCompactedRows: member.replica.hasCompactedRows, after: last)
        // It takes a new view well before a compaction or a write would wait for the old one.
        check.copiedBytesMax = member.replica.copies.bytesMax.map { $0 / 4 } ?? .max
        jobs.run(.checkDatabase(check, pause: pause), then: .databaseCheck(hostToken: hostToken, pause: pause, replacements: replacements))
    }

    func partChecked(_ outcome: Result<StoreCheck, MVCCError>, hostToken: UInt64, pause: @escaping @Sendable () -> Void, replacements: Int)
    {
        guard replacements == self.replacements, !member.replica.isReplaced else { return }
        switch outcome {
        case .success(let check) where check.isFinished: member.respond(toHost: hostToken, .finished(problem: nil))
        case .success(let check): run(after: check, hostToken: hostToken, pause: pause)
        case .failure(let error): member.respond(toHost: hostToken, .finished(problem: EtcdError(error).message))
        }
    }

    // MARK: Copies

    /// Checks the database of a snapshot for a follower, and passes the snapshot to the host only if it is sound.
    func run(on snapshot: OutgoingSnapshot) { run(snapshot.check, before: .follower(snapshot)) }

    /// Checks the next part of a state of the file, or refuses the copy.
    func run(_ check: StoreCheck, before copy: DatabaseCopy) {
        if let damage = member.condition.damage { return refuse(copy, damage) }
        jobs.run(.checkDatabase(check, pause: nil), then: .copyCheck(copy))
    }

    func partChecked(before copy: DatabaseCopy, _ outcome: Result<StoreCheck, MVCCError>) {
        switch (outcome, copy) {
        case (_, .client(let writer)) where !writer.isOpen: break
        case (.failure(let error), _): refuse(copy, EtcdError(error).message)
        case (.success(let check), _) where !check.isFinished: run(check, before: copy)
        case (.success, .follower(let snapshot)): checkedSnapshots.append(snapshot)
        case (.success(let check), .client(let writer)): maintenance.beginSnapshot(of: check.reader, writer)
        case (.success, .defragmentation(let token)):
            member.replica.seal()
            member.replica.collectApplied()
            member.replica.outbox.commit.append(.defragment(token))
        }
    }

    private func refuse(_ copy: DatabaseCopy, _ problem: String) {
        let text = "the database file is damaged: \(problem)\(member.advice)"
        switch copy {
        case .follower(let snapshot):
            // Raft asks again after each heartbeat.
            if refused.insert(snapshot.message.to).inserted { member.record(.snapshotRefused(to: snapshot.message.to, problem)) }
            member.replica.reportSnapshot(snapshot.message.to, success: false, now: member.now)
        case .client(let writer): writer.finish(EtcdError(code: .unavailable, message: text))
        case .defragmentation(let token):
            member.record(.defragmentationFailed(.changed(path: member.replica.storeCheck.reader.path, reason: problem)))
            maintenance.defragmented(token, EtcdError(code: .dataLoss, message: text))
        }
    }
}

extension MemberServices {
    /// The first problem that was found in the database file; nil if there is none, as far as is known.
    package var databaseProblem: String? { member.condition.damage }
}
