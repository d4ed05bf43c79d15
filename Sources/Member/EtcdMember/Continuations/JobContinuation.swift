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
    case response(ProposalTracker.Pending, revision: Int64?)
    /// - Parameter expectedBytes: what the read counts in its client's memory while it runs.
    case range(RangeRead, ReadSize, expectedBytes: Int)
    case txn(ReadOnlyCall, MessageHead, PermissionStamp, ReadSize)
    case streamPiece(RangeStream, StreamMemory)
    case history([Watcher], queue: ReadSize)
    case leases(any ResponseWriter)
    case leaseTime(LeaseTimeRecipient)
    case verifiedToken(String)
    case password(PasswordWork)
    case signedToken(any ResponseWriter)
    case hashKV(HashContinuation)
    case compactionHash(KeyHasher.Compaction)
    case backendHash(revision: Int64, any ResponseWriter)
    case snapshotPiece(begun: Instant, any ResponseWriter)
    case prefixUsage(depth: Int, begun: Instant)
    case databaseCheck(hostToken: UInt64, pause: @Sendable () -> Void)
    /// - Parameter replacements: how often the database had been replaced when the check began.
    case snapshotCheck(OutgoingSnapshot, replacements: Int)
    case keyIndex(hostToken: UInt64)
    case freePages(hostToken: UInt64)
}

/// What follows when the database contains everything that was applied when the wait began.
enum FlushContinuation {
    case backendHash(revision: Int64, any ResponseWriter)
    case snapshot(any ResponseWriter)
    case host(token: UInt64)
}

/// What follows when `KeyHasher` has a hash.
enum HashContinuation {
    /// - Parameter revision: the revision for the header of the response.
    case client(revision: Int64, any ResponseWriter)
    case host(token: UInt64)
    case compactionBegun
    case compactionFinished(CompactionReport)
}

extension MemberServices {
    /// Each job has one kind of result, see `Job.run`.
    func resume(_ continuation: JobContinuation, _ result: JobResult) {
        switch (continuation, result) {
        case (.requestCheck(let metadata, let writer), .checkedRequest(let request)): checked(request, metadata, writer)
        case (.entry, .entry(let result)): member.replica.apply.state.jobFinished(result)
        case (.response(let call, let revision), .response(let outcome)): shared.proposer.completed(call, revision: revision, outcome)
        case (.range(let read, let size, let expectedBytes), .range(let outcome)):
            kv.jobFinished(read, size, expectedBytes: expectedBytes, outcome)
        case (.txn(let call, let head, let stamp, let size), .txn(let txn, let outcome)):
            kv.partFinished(of: txn, head, stamp, size, for: call, outcome)
        case (.streamPiece(var stream, let memory), .rangeStream(let streamer, let piece)):
            stream.streamer = streamer
            kv.send(piece, of: stream, memory)
        case (.history(let watchers, let queue), .history(let parts)): watches.scanFinished(queue, for: watchers, parts)
        case (.leases(let writer), .leases(let message)): writer.succeed(message)
        case (.leaseTime(let recipient), .leaseTime(let fields)): leases.respond(to: recipient, fields: fields)
        case (.verifiedToken(let token), .verifiedToken(let subject, let expiry)): authorizer.verified(token, subject, expiry: expiry)
        case (.password(.newPassword(let call)), .passwordHash(let outcome)): auth.hashed(call, outcome)
        case (.password(.login(let login, let revision, let hash)), .passwordChecked(let tokenPrefix)):
            auth.passwordChecked(of: login, at: revision, isKnownUser: hash != nil, tokenPrefix: tokenPrefix)
        case (.signedToken(let writer), .token(let outcome)): auth.respond(withToken: outcome, writer)
        case (.hashKV(let next), .hashKV(let outcome)): resume(next, outcome)
        case (.compactionHash(let compaction), .hashKV(let outcome)): hasher.hashed(compaction, outcome)
        case (.backendHash(let revision, let writer), .backendHash(let outcome)):
            maintenance.respond(withBackendHash: outcome, revision: revision, writer)
        case (.snapshotPiece(let begun, let writer), .snapshotPiece(let stream, let messages)):
            maintenance.send(messages, of: stream, begun: begun, writer)
        case (.prefixUsage(let depth, let begun), .prefixUsage(let outcome)): usage.computed(depth, begun: begun, outcome)
        case (.databaseCheck(let token, let pause), .databaseChecked(let outcome)):
            maintenance.databaseCheck.partChecked(outcome, hostToken: token, pause: pause)
        case (.snapshotCheck(let snapshot, let replacements), .databaseChecked(let outcome)):
            maintenance.databaseCheck.partChecked(of: snapshot, replacements: replacements, outcome)
        case (.keyIndex(let token), .keyIndexSaved(let problem)): member.respond(toHost: token, .finished(problem: problem))
        case (.freePages(let token), .freePages(let outcome)): freePagesFound(outcome, hostToken: token)
        default: preconditionFailure("a job's continuation does not fit its result")
        }
    }

    func resume(_ continuation: FlushContinuation, _ reader: ReadTransaction) {
        switch continuation {
        case .backendHash(let revision, let writer):
            shared.jobs.run(.backendHash(reader), for: writer.caller, then: .backendHash(revision: revision, writer))
        case .snapshot(let writer): maintenance.beginSnapshot(of: reader, writer)
        case .host(let token): member.respond(toHost: token, .database(reader))
        }
    }

    func resume(_ continuation: HashContinuation, _ outcome: Result<HashKVResult, MVCCError>) {
        switch continuation {
        case .client(let revision, let writer): maintenance.respond(withHash: outcome, revision: revision, writer)
        case .host(let token): member.respond(toHost: token, .hash(outcome))
        case .compactionBegun: if case .success(let hash) = outcome { member.record(.compactionHashed(hash)) }
        case .compactionFinished(var report):
            report.hash = try? outcome.get().hash
            member.record(.compacted(report))
        }
    }
}
