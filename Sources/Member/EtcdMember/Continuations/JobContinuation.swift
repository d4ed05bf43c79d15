// The requests that wait for another thread: for a job, for a reader of the database, or for a hash of the keys.

import EtcdBBolt
import EtcdBase
import EtcdMVCC
import EtcdMessages
import EtcdReplica
import EtcdStateMachine

/// What follows when a `Job` has finished.
indirect enum JobContinuation {
    case requestCheck(CallMetadata, any ResponseWriter)
    case entry
    case logRead
    case response(ProposalTracker.Pending, revision: Int64?)
    /// - Parameter expectedBytes: what the read counts in its client's memory while it runs.
    case range(RangeRead, ReadSize, expectedBytes: Int, RevisionHolds.Hold?)
    case txn(ReadOnlyCall, MessageHead, PermissionStamp, TxnReservation)
    case piece(Transfer)
    case history([Watcher], queue: ReadSize, RevisionHolds.Hold)
    case leases(any ResponseWriter)
    case leaseTime(LeaseTimeRecipient)
    case verifiedToken(String)
    case password(PasswordWork)
    case signedToken(any ResponseWriter)
    case hashKV(HashContinuation)
    case rowSum
    case compactionHash(KeyHasher.Compaction)
    case backendHash(revision: Int64, any ResponseWriter)
    case snapshotPiece(begun: Instant, any ResponseWriter)
    case prefixUsage(depth: Int, begun: Instant)
    /// - Parameter replacements: how often the database had been replaced when the job began.
    case databaseCheck(hostToken: UInt64, pause: @Sendable () -> Void, replacements: Int)
    case damagedRows(replacements: Int)
    case copyCheck(DatabaseCopy)
    case keyIndex(hostToken: UInt64)
    case freePages(hostToken: UInt64)
}

/// What follows when the database contains everything that was applied when the wait began.
enum FlushContinuation {
    case backendHash(revision: Int64, any ResponseWriter)
    case snapshot(any ResponseWriter)
    case keyIndex(Job, hostToken: UInt64)
    case host(token: UInt64)
}

/// What follows when `KeyHasher` has a hash.
enum HashContinuation {
    /// - Parameter revision: the revision for the header of the response.
    case client(revision: Int64, any ResponseWriter)
    case host(token: UInt64)
    case comparison(number: UInt64)
    case compactionBegun
    case compactionFinished(CompactionReport)
}

extension MemberServices {
    /// Each job has one kind of result, see `Job.run`.
    func resume(_ continuation: JobContinuation, _ result: JobResult) {
        switch continuation {
        case .requestCheck(let metadata, let writer):
            if case .checkedRequest(let request) = result { return checked(request, metadata, writer) }
        case .entry: if case .entry(let prepared) = result { return member.replica.entryJobFinished(prepared) }
        case .logRead: if case .logRead(let read) = result { return member.replica.logRead(read) }
        case .response(let call, let revision):
            if case .response(let outcome) = result { return shared.proposer.completed(call, revision: revision, outcome) }
        case .range(let read, let size, let bytes, let hold):
            if case .range(let outcome) = result { return kv.jobFinished(read, size, expectedBytes: bytes, hold, outcome) }
        case .txn(let call, let head, let stamp, let reservation):
            if case .txn(let txn, let outcome) = result { return kv.partFinished(of: txn, head, stamp, reservation, for: call, outcome) }
        case .piece(let transfer):
            guard case .piece(let outcome) = result else { break }
            return pieces.send(outcome, of: transfer) ? watches.piecesSent(to: transfer.writer) : ()
        case .history(let watchers, let queue, let hold):
            if case .history(let parts) = result { return watches.unsynced.scanFinished(queue, for: watchers, hold, parts) }
        case .leases(let writer): if case .leases(let message) = result { return writer.succeed(message) }
        case .leaseTime(let recipient): if case .leaseTime(let fields) = result { return leases.respond(to: recipient, fields: fields) }
        case .verifiedToken(let token):
            if case .verifiedToken(let subject, let expiry) = result { return authorizer.verified(token, subject, expiry: expiry) }
        case .password(.newPassword(let call)): if case .passwordHash(let outcome) = result { return auth.hashed(call, outcome) }
        case .password(.login(let login, let revision, let hash)):
            if case .passwordChecked(let prefix) = result {
                return auth.passwordChecked(of: login, at: revision, isKnownUser: hash != nil, tokenPrefix: prefix)
            }
        case .signedToken(let writer): if case .token(let outcome) = result { return auth.respond(withToken: outcome, writer) }
        case .hashKV(let next): if case .hashKV(let outcome) = result { return resume(next, outcome) }
        case .rowSum: if case .rowSum(let sum) = result { return rowsSummed(sum) }
        case .compactionHash(let compaction):
            if case .compactionHash(let hash, let outcome) = result { return hasher.stepped(compaction, hash, outcome) }
        case .backendHash(let revision, let writer):
            if case .backendHash(let outcome) = result { return maintenance.respond(withBackendHash: outcome, revision: revision, writer) }
        case .snapshotPiece(let begun, let writer):
            if case .snapshotPiece(let stream, let messages) = result {
                return maintenance.send(messages, of: stream, begun: begun, writer)
            }
        case .prefixUsage(let depth, let begun):
            if case .prefixUsage(let outcome) = result { return usage.computed(depth, begun: begun, outcome) }
        case .databaseCheck(let token, let pause, let replacements):
            if case .databaseChecked(let outcome) = result {
                return maintenance.databaseCheck.partChecked(outcome, hostToken: token, pause: pause, replacements: replacements)
            }
        case .damagedRows(let replacements):
            if case .damagedRows(let rows) = result { return maintenance.databaseCheck.found(rows, replacements: replacements) }
        case .copyCheck(let copy):
            if case .databaseChecked(let outcome) = result { return maintenance.databaseCheck.partChecked(before: copy, outcome) }
        case .keyIndex(let token):
            if case .keyIndexSaved(let problem) = result { return member.respond(toHost: token, .finished(problem: problem)) }
        case .freePages(let token): if case .freePages(let outcome) = result { return freePagesFound(outcome, hostToken: token) }
        }
        preconditionFailure("a job's continuation does not fit its result")
    }

    func resume(_ continuation: FlushContinuation, _ reader: ReadTransaction) {
        switch continuation {
        case .backendHash(let revision, let writer):
            shared.jobs.run(.backendHash(reader), for: writer.caller, then: .backendHash(revision: revision, writer))
        case .snapshot(let writer): maintenance.databaseCheck.run(member.replica.storeCheck, before: .client(writer))
        case .keyIndex(let job, let token): shared.jobs.run(job, then: .keyIndex(hostToken: token))
        case .host(let token): member.respond(toHost: token, .database(reader))
        }
    }

    func resume(_ continuation: HashContinuation, _ outcome: Result<HashKVResult, MVCCError>) {
        switch continuation {
        case .client(let revision, let writer): maintenance.respond(withHash: outcome, revision: revision, writer)
        case .host(let token): member.respond(toHost: token, .hash(outcome))
        case .comparison(let number): damage.comparison.hashed(outcome, number: number)
        case .compactionBegun: if case .success(let hash) = outcome { member.record(.compactionHashed(hash)) }
        case .compactionFinished(var report):
            report.hash = try? outcome.get().hash
            member.record(.compacted(report))
        }
    }
}
