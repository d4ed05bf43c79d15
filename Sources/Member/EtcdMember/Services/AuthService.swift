// The auth service: users, roles and tokens. Changes go through the log. Another thread hashes a new password before it is
// proposed.

import EtcdAdmission
import EtcdAuth
import EtcdBase
import EtcdMessages
import EtcdReplica
import EtcdStateMachine
import EtcdWireFormat

/// The kind of token that users get when they log in; `--auth-token`.
package enum TokenKind: Sendable {
    /// No tokens, so nobody can log in.
    case none
    /// A token of random letters. Every member gets it through the log.
    case simple
    /// A token signed by the member that handles the login.
    case signed
}

/// A request that reads users or roles.
struct AuthQuery {
    let kind: RaftRequestKind
    let request: Bytes
    let metadata: CallMetadata
    let writer: any ResponseWriter
    let arrived: Instant
}

/// A change of users or roles that seems to miss its goal.
struct DoubtfulChange {
    let kind: RaftRequestKind
    let request: Bytes
    let metadata: CallMetadata
    let writer: AccessGoalWriter
}

/// An `Authenticate` call.
struct Login {
    /// How often the password is compared at most. A login starts again if users or roles have changed during the comparison.
    static let attemptsMax = 32

    let name: String
    let password: String
    let metadata: CallMetadata
    let writer: any ResponseWriter
    var attemptsLeft = attemptsMax
}

/// A call that sets a password. The entry gets only its hash, because the log must never contain a password.
struct NewPassword {
    /// The request without the password.
    enum Request {
        case add(Etcdserverpb_AuthUserAddRequest)
        case change(Etcdserverpb_AuthUserChangePasswordRequest)

        var kind: RaftRequestKind { if case .add = self { .authUserAdd } else { .authUserChangePassword } }

        /// - Parameter hash: nil to keep what the client has sent.
        func encoded(hash: String? = nil) throws -> Bytes {
            switch self {
            case .add(var request):
                request.hashedPassword = hash ?? request.hashedPassword
                return try request.encodedBytes()
            case .change(var request):
                request.hashedPassword = hash ?? request.hashedPassword
                return try request.encodedBytes()
            }
        }
    }

    let request: Request
    let password: String
    let memoryBytes: Int
    let metadata: CallMetadata
    let writer: any ResponseWriter
}

/// A password that waits in `AdmissionControl`, or for its job.
enum PasswordWork {
    /// - Parameters:
    ///   - revision: the auth revision at which the user had this hash.
    ///   - hash: nil if there is no such user.
    case login(Login, revision: UInt64, hash: Bytes?)
    case newPassword(NewPassword)

    var writer: any ResponseWriter {
        switch self {
        case .login(let login, _, _): login.writer
        case .newPassword(let call): call.writer
        }
    }

    fileprivate var job: Job {
        switch self {
        case .login(let login, _, let hash): .checkPassword(login.password, hash: hash)
        case .newPassword(let call): .hashPassword(call.password)
        }
    }
}

final class AuthService {
    private let member: MemberState
    private let proposer: RequestProposer
    private let authorizer: CallAuthorizer
    private let reads: ReadIndexQueue
    private let admission: AdmissionControl
    private let jobs: WorkerJobs
    private let recorder: RequestRecorder

    init(_ shared: SharedComponents) {
        member = shared.member
        proposer = shared.proposer
        authorizer = shared.authorizer
        reads = shared.reads
        admission = shared.admission
        jobs = shared.jobs
        recorder = shared.recorder
    }

    /// Proposes a change of users or roles.
    func change(_ rpc: RPC, _ request: Bytes, _ metadata: CallMetadata, _ writer: any ResponseWriter) throws(EtcdError) {
        guard case .replicated(let kind) = rpc.effect else { throw .unknownMethod }
        let request = try withoutUnknownFields(request, of: rpc)
        if kind == .authRoleAdd {
            try checkLength(of: try decode(request, Etcdserverpb_AuthRoleAddRequest.init(decoding:)).name)
        }
        guard kind == .authRoleGrantPermission else { return proposer.propose(kind, request, metadata, for: .client(writer)) }
        propose(kind, request, goal: try goal(ofGrant: request, metadata), metadata, writer)
    }

    /// Proposes a change, unless it would miss its goal. Only current users and roles are a reason to refuse it.
    private func propose(
        _ kind: RaftRequestKind, _ request: Bytes, goal: AccessGoal, _ metadata: CallMetadata, _ writer: any ResponseWriter
    ) {
        let writer: AccessGoalWriter = AccessGoalWriter(goal, writer, member)
        // A caller without permission takes the usual way, so that not even the time of its error tells anything about the role.
        guard authorizer.refusal(of: .encoded(kind, request), metadata) == nil, goal.obstacle(in: member.replica.stateMachine.auth) != nil
        else { return proposer.propose(kind, request, metadata, for: .client(writer)) }
        reads.wait(then: .doubtfulChange(DoubtfulChange(kind: kind, request: request, metadata: metadata, writer: writer)), now: member.now)
    }

    func checkAgain(_ change: DoubtfulChange) {
        if let refusal = authorizer.refusal(of: .encoded(change.kind, change.request), change.metadata)
            ?? change.writer.goal.obstacle(in: member.replica.stateMachine.auth)
        {
            return recorder.abandon(change.writer, refusal)
        }
        proposer.propose(change.kind, change.request, change.metadata, for: .client(change.writer))
    }

    /// Refuses an invalid permission before it enters the log. Members of Go etcd before 3.5.8 would store it, unlike all others.
    private func goal(ofGrant request: Bytes, _ metadata: CallMetadata) throws(EtcdError) -> AccessGoal {
        let grant = try decode(request, Etcdserverpb_AuthRoleGrantPermissionRequest.init(decoding:))
        let permission: Permission = try mapMessageError { try Permission(decoding: try grant.perm.encodedBytes()) }
        if AuthStore.isValid(permission.range) { return .permission(permission, role: Bytes(grant.name)) }
        // As in etcd, a caller who may not grant permissions gets that error first.
        if let refusal = authorizer.refusal(of: .encoded(.authRoleGrantPermission, request), metadata) { throw refusal }
        throw EtcdError(grant.hasPerm ? AuthError.invalidManagement : AuthError.permissionNotGiven)
    }

    /// Encodes a request again, because every member must be able to decode the entries of the log.
    private func withoutUnknownFields(_ request: Bytes, of rpc: RPC) throws(EtcdError) -> Bytes {
        guard let known = rpc.definition.withoutUnknownFields(request) else { throw .malformedRequest }
        return known
    }

    /// Refuses a name that the database does not accept before it enters the log. Members of Go etcd would crash.
    private func checkLength(of name: String) throws(EtcdError) {
        if name.utf8.count > AuthStore.nameBytesMax { throw EtcdError(AuthError.nameTooLong) }
    }

    /// Responds to a request that reads users or roles. etcd sends such requests through the log, so that even clients without
    /// permission to write can make the log grow. Here they are linearizable reads, which have the same result.
    func respond(_ rpc: RPC, _ request: Bytes, _ metadata: CallMetadata, _ writer: any ResponseWriter) throws(EtcdError) {
        guard case .query(let kind) = rpc.effect else { throw .unknownMethod }
        if !rpc.definition.accepts(request) { throw .malformedRequest }
        let query = AuthQuery(kind: kind, request: request, metadata: metadata, writer: writer, arrived: member.now)
        reads.wait(then: .authQuery(query), now: member.now)
    }

    func respond(to query: AuthQuery) {
        do throws(EtcdError) {
            if let refusal = authorizer.refusal(of: .encoded(query.kind, query.request), query.metadata) { throw refusal }
            let reply = try member.authResponse(query.kind, query.request)
            recorder.recordResponse(.replicated(query.kind), begun: query.arrived, now: member.now)
            query.writer.succeed(member.message(reply))
        } catch {
            query.writer.finish(error)
        }
    }

    /// Turns the errors of generated message types into `malformedRequest`.
    private func mapMessageError<R>(_ body: () throws -> R) throws(EtcdError) -> R {
        do { return try body() } catch { throw .malformedRequest }
    }

    // MARK: Passwords

    func addUser(_ request: Bytes, _ metadata: CallMetadata, _ writer: any ResponseWriter) throws(EtcdError) {
        let known = try withoutUnknownFields(request, of: .authUserAdd)
        let request = try decode(known, Etcdserverpb_AuthUserAddRequest.init(decoding:))
        try checkLength(of: request.name)
        var user = request
        user.password = ""
        try set(user.options.noPassword ? nil : request.password, .add(user), metadata, writer)
    }

    func changePassword(_ request: Bytes, _ metadata: CallMetadata, _ writer: any ResponseWriter) throws(EtcdError) {
        let known = try withoutUnknownFields(request, of: .authUserChangePassword)
        let request = try decode(known, Etcdserverpb_AuthUserChangePasswordRequest.init(decoding:))
        var change = request
        change.password = ""
        // As in etcd, an empty password is not hashed, and nobody can log in with it.
        try set(request.password.isEmpty ? nil : request.password, .change(change), metadata, writer)
    }

    /// Hashes the password if the request is permitted, and proposes the request.
    /// - Parameter password: nil if there is nothing to hash.
    private func set(_ password: String?, _ request: NewPassword.Request, _ metadata: CallMetadata, _ writer: any ResponseWriter)
        throws(EtcdError)
    {
        let encoded = try mapMessageError { try request.encoded() }
        guard let password else { return proposer.propose(request.kind, encoded, metadata, for: .client(writer)) }
        let bytes = password.utf8.count + encoded.count
        let call = NewPassword(request: request, password: password, memoryBytes: bytes, metadata: metadata, writer: writer)
        if authorizer.isPermitted(.encoded(request.kind, encoded), memoryBytes: bytes, metadata, otherwise: .newPassword(call)) {
            hash(call)
        }
    }

    func hash(_ call: NewPassword) { queue(.newPassword(call), of: .administrator, bytes: call.memoryBytes) }

    func hashed(_ call: NewPassword, _ outcome: Result<Bytes, EtcdError>) {
        passwordJobEnded()
        do throws(EtcdError) {
            let hash = Base64.encode(try outcome.get())
            let encoded = try mapMessageError { try call.request.encoded(hash: hash) }
            switch call.request {
            case .add: proposer.propose(.authUserAdd, encoded, call.metadata, for: .client(call.writer))
            case .change(let change):
                propose(.authUserChangePassword, encoded, goal: .password(user: Bytes(change.name)), call.metadata, call.writer)
            }
        } catch {
            call.writer.finish(error)
        }
    }

    /// Hashes or compares a password when it is its owner's turn.
    /// - Parameter bytes: the size of the data that is kept with the call while it waits.
    private func queue(_ work: PasswordWork, of owner: PasswordOwner, bytes: Int) {
        if let refusal = admission.append(work, of: owner, bytes: bytes) { return work.writer.finish(refusal) }
        runPasswordJobs()
    }

    /// Passwords keep their share of a lower limit. The host's threads are the most that a higher one gives them.
    func follow(processors: Int) {
        admission.passwords.capacity = min(member.settings.services.passwordChecks, Limits.passwordChecks(processors: processors))
        runPasswordJobs()
    }

    private func runPasswordJobs() {
        while let work = admission.nextPassword() { jobs.run(work.job, for: work.writer.caller, then: .password(work)) }
    }

    private func passwordJobEnded() {
        admission.passwords.leave()
        runPasswordJobs()
    }

    // MARK: Logging in

    func authenticate(_ request: Bytes, _ metadata: CallMetadata, _ writer: any ResponseWriter) throws(EtcdError) {
        let request = try decode(request, Etcdserverpb_AuthenticateRequest.init(decoding:))
        reads.wait(then: .login(Login(name: request.name, password: request.password, metadata: metadata, writer: writer)), now: member.now)
    }

    func checkPassword(of login: Login) {
        do throws(EtcdError) {
            if login.attemptsLeft == 0 || !login.writer.isOpen { throw .timeout }
            let user = try knownUser(login.name)
            queue(
                .login(login, revision: member.authRevision, hash: user?.password), of: user == nil ? .unknownUser : .user(login.name),
                bytes: login.name.utf8.count + login.password.utf8.count)
        } catch {
            login.writer.finish(error)
        }
    }

    /// The user with this name; nil if there is none. The caller compares the password in both cases, so that the duration does not
    /// reveal whether the user exists.
    private func knownUser(_ name: String) throws(EtcdError) -> User? {
        do throws(EtcdError) {
            return try member.userForPassword(name)
        } catch {
            if error == .authFailed { return nil }
            throw error
        }
    }

    /// Proposes the login if the password is correct.
    /// - Parameter tokenPrefix: the random part of a simple token; nil if the password is wrong.
    func passwordChecked(of login: Login, at revision: UInt64, isKnownUser: Bool, tokenPrefix: String?) {
        passwordJobEnded()
        guard let tokenPrefix else {
            if isKnownUser { member.passwordIsWrong(of: login.name) }
            return login.writer.finish(.authFailed)
        }
        if member.tokenKind == .none { return login.writer.finish(.authFailed) }
        var request = WireWriter()
        request.field(1, login.name)
        request.field(3, member.tokenKind == .simple ? tokenPrefix : "")
        proposer.propose(.authenticate, request.bytes, login.metadata, for: .step(.login(login, revision: revision)))
    }

    /// Responds with a token when the login is applied. Starts again if users or roles have changed since the password was compared.
    func issueToken(for login: Login, checkedAt revision: UInt64, _ outcome: Result<Reply, EtcdError>) {
        switch outcome {
        case .failure(let error): login.writer.finish(error)
        case .success where member.authRevision != revision:
            var again = login
            again.attemptsLeft -= 1
            checkPassword(of: again)
        case .success(let reply) where member.tokenKind == .simple: login.writer.succeed(member.message(reply))
        case .success:
            jobs.run(
                .signToken(AuthSubject(user: login.name, revision: revision)), for: login.writer.caller, then: .signedToken(login.writer))
        }
    }

    func respond(withToken outcome: Result<String, EtcdError>, _ writer: any ResponseWriter) {
        do throws(EtcdError) {
            var fields = WireWriter()
            fields.field(2, try outcome.get())
            writer.succeed(member.message(Reply(revision: 0, body: fields.bytes)))
        } catch {
            writer.finish(error)
        }
    }
}
