// Requests that a host makes for its own tasks: backups, checks for corruption, pages for other members. They arrive as events, and
// their responses leave with the effects.

package import EtcdBBolt
import EtcdBase
package import EtcdMVCC
package import EtcdMessages
package import EtcdReplica
package import EtcdStateMachine

/// Each case names its response. Requests that wait for another thread get none if the member stops first.
///
/// A job calls `pause` on its own thread after each megabyte or few, so that the host can slow it down.
package enum HostRequest: Sendable {
    /// Proposes a request with the permissions of root. The response is `applied`.
    case propose(InternalRaftRequest.Body)
    /// Proposes a change of the members that `Doorkeeper` has decided on. The response is `applied`.
    case changeMembers(Doorkeeper.Change)
    /// Waits until everything that is committed now is applied here. The response is `current`.
    case readIndex
    /// Waits until the database has everything that is applied now. The response is `database`.
    case readDatabase
    /// Computes the hash of the keys at a revision, or at the newest one for 0. For the revision of a recent compaction, it is the hash
    /// from before that compaction. The response is `hash`.
    case hash(StoreView, revision: Int64)
    /// Finds the user to whom a token was given. A job verifies a new signed token. The response is `user`.
    case findUser(token: String)
    /// Saves the key index when the database has its entries, so that the journal of its file begins anew. The response is `finished`.
    case saveKeyIndex(KeyIndexCheckpoint, to: KeyIndexFile, pause: @Sendable () -> Void)
    /// Searches the free pages in `BootstrappedMember.unsearchedDatabase`. Until then, each commit makes the file larger. The response
    /// is `finished`.
    case searchFreePages(ReadTransaction, pause: @Sendable () -> Void)
    /// Checks the database file. The response is `finished`. There is none if a leader's snapshot replaces the database first.
    case checkDatabase(pause: @Sendable () -> Void)
    /// A damaged member asks for a copy of the database. The response is `copy`, and the copy leaves like a snapshot.
    case sendCopy(CopyRequest)
    /// Another member compares its data with this one's. The response is `digest`.
    case digest(DigestRequest)
}

package enum HostResponse: Sendable {
    case applied(Result<Reply, EtcdError>)
    case current(Result<Void, EtcdError>)
    case database(ReadTransaction)
    case hash(Result<HashKVResult, MVCCError>)
    /// Nil if the token is invalid.
    case user(String?)
    case copy(CopyAnswer)
    case digest(DigestAnswer)
    /// - Parameter problem: nil if the task has succeeded and found nothing wrong.
    case finished(problem: String?)
}

extension MemberServices {
    func begin(_ request: HostRequest, token: UInt64) {
        switch request {
        case .propose(let body): shared.proposer.proposeInternally(body, then: .host(token: token))
        case .changeMembers(let change): shared.proposer.propose(change.confChange, then: .host(token: token))
        case .readIndex: shared.reads.wait(then: .host(token: token), now: now)
        case .readDatabase: shared.jobs.flush(then: .host(token: token))
        case .hash(let view, let revision): hasher.hash(view, at: revision, then: .host(token: token))
        case .findUser(let userToken): findUser(ofToken: userToken, for: .host(token: token))
        case .saveKeyIndex(let checkpoint, let file, let pause):
            shared.jobs.flush(then: .keyIndex(.saveKeyIndex(checkpoint, to: file, pause: pause), hostToken: token))
        case .searchFreePages(let database, let pause):
            shared.jobs.run(.searchFreePages(database, pause: pause), then: .freePages(hostToken: token))
        case .sendCopy(let request): member.respond(toHost: token, .copy(damage.source.answer(request)))
        case .digest(let request):
            guard let refusal = damage.digests.begin(request, for: .host(token: token)) else { return }
            member.respond(toHost: token, .digest(.refused(refusal)))
        case .checkDatabase(let pause): maintenance.databaseCheck.run(hostToken: token, pause: pause)
        }
    }

    func freePagesFound(_ outcome: Result<[Range<UInt64>], BBoltError>, hostToken: UInt64) {
        switch outcome {
        case .success(let pages):
            member.replica.outbox.commit.append(.addFreePages(pages))
            member.respond(toHost: hostToken, .finished(problem: nil))
        case .failure(let error):
            maintenance.databaseCheck.found(error)
            member.respond(toHost: hostToken, .finished(problem: error.description))
        }
    }
}
