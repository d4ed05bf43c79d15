// The host's own requests to the member. `HostRequest` describes them. Each closure runs after the step that has the response.

import EtcdBBolt
import EtcdBase
import EtcdMVCC
import EtcdMember
import EtcdMessages
import EtcdStateMachine

extension MemberHost {
    func request(_ request: HostRequest, _ finish: @escaping (HostResponse) -> Void) {
        if !lifecycle.ignoresEvents { post(iterations.event(for: request, finish)) }
    }

    func propose(_ body: InternalRaftRequest.Body, _ finish: @escaping (Result<Reply, EtcdError>) -> Void) {
        request(.propose(body)) { if case .applied(let outcome) = $0 { finish(outcome) } }
    }

    func whenCurrent(_ finish: @escaping (Result<Void, EtcdError>) -> Void) {
        request(.readIndex) { if case .current(let outcome) = $0 { finish(outcome) } }
    }

    func readDatabase(_ finish: @escaping (ReadTransaction) -> Void) {
        request(.readDatabase) { if case .database(let reader) = $0 { finish(reader) } }
    }

    func hash(_ view: StoreView, at revision: Int64, _ finish: @escaping (Result<HashKVResult, MVCCError>) -> Void) {
        request(.hash(view, revision: revision)) { if case .hash(let outcome) = $0 { finish(outcome) } }
    }

    func sendCopy(_ wanted: CopyRequest, _ finish: @escaping (CopyAnswer) -> Void) {
        request(.sendCopy(wanted)) { if case .copy(let answer) = $0 { finish(answer) } }
    }

    func digest(_ wanted: DigestRequest, _ finish: @escaping (DigestAnswer) -> Void) {
        request(.digest(wanted)) { if case .digest(let answer) = $0 { finish(answer) } }
    }

    /// - Parameter finish: gets nil if the token is invalid, or if the member has failed.
    func findUser(ofToken token: String, _ finish: @escaping (String?) -> Void) {
        if lifecycle.ignoresEvents { return finish(nil) }
        request(.findUser(token: token)) { if case .user(let user) = $0 { finish(user) } }
    }

    /// Runs a task on the database.
    /// - Parameter finish: gets the problem, or nil if there is none.
    func run(_ task: HostRequest, _ finish: @escaping (String?) -> Void) {
        request(task) { if case .finished(let problem) = $0 { finish(problem) } }
    }
}
