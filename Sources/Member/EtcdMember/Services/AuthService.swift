// The auth service: users, roles and tokens. Changes go through the log. Another thread hashes a new password before it is
// proposed.

import EtcdAuth
import EtcdBase
import EtcdMessages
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

final class AuthService {
    /// How often a login may start again because users or roles changed while the password was compared.
    private static let loginAttemptsMax = 32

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
            try checkLength(of: try mapMessageError { try Etcdserverpb_AuthRoleAddRequest(decoding: request) }.name)
        }
        proposer.propose(kind, request, metadata, for: .client(writer))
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
        let arrived = member.now
        let read: (Result<Void, EtcdError>) -> Void = { [self] outcome in
            do throws(EtcdError) {
                if case .failure(let error) = outcome { throw error }
                if let refusal = authorizer.refusal(of: kind, request, metadata) { throw refusal }
                let reply = try member.authResponse(kind, request)
                recorder.recordResponse(.replicated(kind), begun: arrived, now: member.now)
                writer.succeed(member.message(reply))
            } catch {
                writer.finish(error)
            }
        }
        reads.wait(.callback(read), now: arrived)
    }

    /// Turns the errors of generated message types into `malformedRequest`. This service uses these types for requests that have no
    /// handwritten codec.
    private func mapMessageError<R>(_ body: () throws -> R) throws(EtcdError) -> R {
        do { return try body() } catch { throw .malformedRequest }
    }

    // MARK: Passwords

    func addUser(_ request: Bytes, _ metadata: CallMetadata, _ writer: any ResponseWriter) throws(EtcdError) {
        let known = try withoutUnknownFields(request, of: .authUserAdd)
        let request = try mapMessageError { try Etcdserverpb_AuthUserAddRequest(decoding: known) }
        try checkLength(of: request.name)
        let password = request.password
        // The entry gets only the hash of the password, because the log must never contain a password.
        var user = request
        user.password = ""
        if user.options.noPassword {
            return proposer.propose(.authUserAdd, try mapMessageError { try user.encodedBytes() }, metadata, for: .client(writer))
        }
        hash(password, .authUserAdd, try mapMessageError { try user.encodedBytes() }, metadata, writer) {
            [self, user] hash throws(EtcdError) in
            var user = user
            user.hashedPassword = hash
            proposer.propose(.authUserAdd, try mapMessageError { try user.encodedBytes() }, metadata, for: .client(writer))
        }
    }

    func changePassword(_ request: Bytes, _ metadata: CallMetadata, _ writer: any ResponseWriter) throws(EtcdError) {
        let known = try withoutUnknownFields(request, of: .authUserChangePassword)
        let request = try mapMessageError { try Etcdserverpb_AuthUserChangePasswordRequest(decoding: known) }
        let password = request.password
        var change = request
        change.password = ""
        let encoded = try mapMessageError { try change.encodedBytes() }
        // As in etcd, an empty password is not hashed, and nobody can log in with it.
        if password.isEmpty { return proposer.propose(.authUserChangePassword, encoded, metadata, for: .client(writer)) }
        hash(password, .authUserChangePassword, encoded, metadata, writer) { [self, change] hash throws(EtcdError) in
            var change = change
            change.hashedPassword = hash
            let encoded = try mapMessageError { try change.encodedBytes() }
            proposer.propose(.authUserChangePassword, encoded, metadata, for: .client(writer))
        }
    }

    /// Hashes a password if the request is permitted.
    private func hash(
        _ password: String, _ kind: RaftRequestKind, _ request: Bytes, _ metadata: CallMetadata, _ writer: any ResponseWriter,
        _ body: @escaping (String) throws(EtcdError) -> Void
    ) {
        authorizer.whenPermitted(kind, request, metadata, writer) { [self] in
            let bytes = password.utf8.count + request.count
            runPasswordJob(.hashPassword(password), of: .administrator, writer, bytes: bytes) { result in
                guard case .passwordHash(let outcome) = result else { return }
                do throws(EtcdError) {
                    try body(Base64.encode(try outcome.get()))
                } catch {
                    writer.finish(error)
                }
            }
        }
    }

    /// Hashes or compares a password when it is its owner's turn.
    /// - Parameter bytes: the size of the data that is kept with the call while it waits.
    private func runPasswordJob(
        _ job: Job, of owner: PasswordQueue.Owner, _ writer: any ResponseWriter, bytes: Int,
        _ finish: @escaping (JobResult) -> Void
    ) {
        let isAdded = admission.passwords.add(owner, writer, bytes: bytes) { [self] in
            jobs.run(job, for: writer.caller) { [self] result in
                admission.passwords.done()
                finish(result)
                admission.passwords.next()?()
            }
        }
        if isAdded { admission.passwords.next()?() } else { writer.finish(.requestTooManyRequests) }
    }

    // MARK: Logging in

    func authenticate(_ request: Bytes, _ metadata: CallMetadata, _ writer: any ResponseWriter) throws(EtcdError) {
        let login = try mapMessageError { try Etcdserverpb_AuthenticateRequest(decoding: request) }
        let begin: (Result<Void, EtcdError>) -> Void = { [self] outcome in
            if case .failure(let error) = outcome { return writer.finish(error) }
            logIn(login.name, login.password, metadata, writer, attemptsLeft: Self.loginAttemptsMax)
        }
        reads.wait(.callback(begin), now: member.now)
    }

    private func logIn(
        _ name: String, _ password: String, _ metadata: CallMetadata, _ writer: any ResponseWriter, attemptsLeft: Int
    ) {
        do throws(EtcdError) {
            if attemptsLeft == 0 || !writer.isOpen { throw .timeout }
            let revision = member.authRevision
            let user = try knownUser(name)
            let bytes = name.utf8.count + password.utf8.count
            runPasswordJob(
                .checkPassword(password, hash: user?.password), of: user == nil ? .unknownUser : .user(name), writer, bytes: bytes
            ) {
                [self] result in
                guard case .passwordMatches(let matches) = result else { return }
                guard matches else {
                    if user != nil { member.passwordIsWrong(of: name) }
                    return writer.finish(.authFailed)
                }
                issueToken(name, metadata, writer, checkedAt: revision) { [self] in
                    logIn(name, password, metadata, writer, attemptsLeft: attemptsLeft - 1)
                }
            }
        } catch {
            writer.finish(error)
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

    /// Issues a token to a user whose password was correct.
    /// - Parameter retry: starts the login again. Runs if users or roles changed since the password was compared.
    private func issueToken(
        _ name: String, _ metadata: CallMetadata, _ writer: any ResponseWriter, checkedAt revision: UInt64,
        retry: @escaping () -> Void
    ) {
        if member.tokenKind == .none { return writer.finish(.authFailed) }
        var request = WireWriter()
        request.field(1, name)
        request.field(3, member.tokenKind == .simple ? member.credentials.newTokenPrefix() : "")
        let issue: (Result<Reply, EtcdError>) -> Void = { [self] outcome in
            switch outcome {
            case .failure(let error): writer.finish(error)
            case .success(let reply):
                if member.authRevision != revision { return retry() }
                if member.tokenKind == .simple { return writer.succeed(member.message(reply)) }
                jobs.run(.signToken(AuthSubject(user: name, revision: revision)), for: writer.caller) { [self] result in
                    guard case .token(let outcome) = result else { return }
                    do throws(EtcdError) {
                        var fields = WireWriter()
                        fields.field(2, try outcome.get())
                        writer.succeed(member.message(Reply(revision: 0, body: fields.bytes)))
                    } catch {
                        writer.finish(error)
                    }
                }
            }
        }
        proposer.propose(.authenticate, request.bytes, metadata, for: .callback(issue))
    }
}
