// The requests that wait in `ReadIndexQueue`, except ranges.

import EtcdBase
import EtcdMembership
import EtcdMessages

/// What follows when everything is applied here that was committed when the wait began.
indirect enum ReadContinuation {
    case txn(ReadOnlyCall)
    case rangeStream(RangeRequest, CallMetadata, any ResponseWriter)
    case probe(Probe)
    case refusedWrite(RefusedWrite)
    case unknownTokens
    case authQuery(AuthQuery)
    case doubtfulChange(DoubtfulChange)
    case login(Login)
    case memberList(any ResponseWriter)
    case memberAdd(ClusterMember, any ResponseWriter)
    case promotion(Promotion)
    case timeToLive(TimeToLiveCall)
    /// The leader has returned the keys of a lease in `body`.
    case leaseKeys(TimeToLiveCall, body: Bytes)
    case expiredLeases([LeaseID])
    case downgrade(DowngradeCall)
    case keyQueue(KeyQueueOperation, RangeRequest, KeyQueueOperation.AfterRead)
    case comparison(number: UInt64)
    case host(token: UInt64)
}

extension MemberServices {
    func resume(_ continuation: ReadContinuation) {
        switch continuation {
        case .txn(let call): kv.readIndexApplied(for: call)
        case .rangeStream(let request, let metadata, let writer): kv.startStream(request, metadata, writer)
        case .probe(let probe): kv.respond(to: probe)
        case .refusedWrite(let write): authorizer.checkAgain(write)
        case .unknownTokens: authorizer.readIndexEnded(isApplied: true)
        case .authQuery(let query): auth.respond(to: query)
        case .doubtfulChange(let change): auth.checkAgain(change)
        case .login(let login): auth.checkPassword(of: login)
        case .memberList(let writer): cluster.respondWithMembers(writer)
        case .memberAdd(let added, let writer): cluster.add(added, writer)
        case .promotion(let promotion): cluster.attempt(promotion, isCurrent: true)
        case .timeToLive(let call): leases.respondAsLeader(to: call)
        case .leaseKeys(let call, let body): leases.respond(to: call, withKeysIn: body)
        case .expiredLeases(let ids): leases.revokeIfStillExpired(ids)
        case .downgrade(let call): maintenance.begin(call)
        case .keyQueue(let operation, let request, let next): operation.readCurrent(request, then: next)
        case .comparison(let number): damage.comparison.caughtUp(true, number: number)
        case .host(let token): member.respond(toHost: token, .current(.success(())))
        }
    }

    func fail(_ continuation: ReadContinuation, _ error: EtcdError) {
        switch continuation {
        case .txn(let call): call.writer.finish(error)
        case .rangeStream(_, _, let writer), .memberList(let writer), .memberAdd(_, let writer): writer.finish(error)
        case .probe(let probe): probe.finish(error)
        case .refusedWrite(let write): authorizer.fail(write, error)
        case .unknownTokens: authorizer.readIndexEnded(isApplied: false)
        case .authQuery(let query): query.writer.finish(error)
        case .doubtfulChange(let change): change.writer.finish(error)
        case .login(let login): login.writer.finish(error)
        case .promotion(let promotion): shared.forwarder.retry(.promotion(promotion))
        case .timeToLive(let call), .leaseKeys(let call, _): call.writer.finish(error)
        // The lessor returns the leases again after a while.
        case .expiredLeases: break
        case .downgrade(let call): call.writer.finish(error)
        case .keyQueue(let operation, _, _): operation.fail(error)
        case .comparison(let number): damage.comparison.caughtUp(false, number: number)
        case .host(let token): member.respond(toHost: token, .current(.failure(error)))
        }
    }
}
