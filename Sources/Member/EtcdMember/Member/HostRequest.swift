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
    /// Waits until everything that is committed now is applied here. The response is `current`.
    case readIndex
    /// Waits until the database has everything that is applied now. The response is `database`.
    case readDatabase
    /// Computes the hash of the keys at a revision, or at the newest one for 0. For the revision of a recent compaction, it is the hash
    /// from before that compaction. The response is `hash`.
    case hash(StoreView, revision: Int64)
    /// Finds the user to whom a token was given. A job verifies a new signed token. The response is `user`.
    case findUser(token: String)
    /// Saves the key index, so that a start after a crash only has to read newer rows of the database. The response is `finished`.
    case saveKeyIndex(KeyIndexCheckpoint, to: KeyIndexFile, pause: @Sendable () -> Void)
    /// Searches the free pages in `BootstrappedMember.unsearchedDatabase`. Until then, each commit makes the file larger. The response
    /// is `finished`.
    case searchFreePages(ReadTransaction, pause: @Sendable () -> Void)
    /// Checks the database file. The response is `finished`. There is none if a leader's snapshot replaces the database first.
    case checkDatabase(pause: @Sendable () -> Void)
}

package enum HostResponse: Sendable {
    case applied(Result<Reply, EtcdError>)
    case current(Result<Void, EtcdError>)
    case database(ReadTransaction)
    case hash(Result<HashKVResult, MVCCError>)
    /// Nil if the token is invalid.
    case user(String?)
    /// - Parameter problem: nil if the task has succeeded and found nothing wrong.
    case finished(problem: String?)
}

extension MemberServices {
    func begin(_ request: HostRequest, token: UInt64) {
        let respond: (HostResponse) -> Void = { [member] in member.effects.hostResponses.append((token, $0)) }
        switch request {
        case .propose(let body): proposeInternally(body) { respond(.applied($0)) }
        case .readIndex: shared.reads.whenCurrent(now: now) { respond(.current($0)) }
        case .readDatabase: shared.jobs.whenFlushed { respond(.database($0)) }
        case .hash(let view, let revision): hasher.hash(view, at: revision) { respond(.hash($0)) }
        case .findUser(let token): findUser(ofToken: token) { respond(.user($0)) }
        case .saveKeyIndex(let checkpoint, let file, let pause):
            maintenance.databaseTasks.saveKeyIndex(checkpoint, to: file, pause: pause) { respond(.finished(problem: $0)) }
        case .searchFreePages(let database, let pause):
            maintenance.databaseTasks.searchFreePages(of: database, pause: pause) { respond(.finished(problem: $0?.description)) }
        case .checkDatabase(let pause): maintenance.databaseCheck.run(pause: pause) { respond(.finished(problem: $0)) }
        }
    }
}
