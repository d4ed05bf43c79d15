// Identifies callers and checks their permissions.

import EtcdAuth
import EtcdBase
import EtcdLease
import EtcdMVCC
import EtcdMessages
import EtcdReplica
import EtcdStateMachine

extension MemberState {
    /// Increases with every change of users, roles and permissions.
    package var authRevision: UInt64 { replica.stateMachine.auth.revision }
    package var isAuthEnabled: Bool { replica.stateMachine.auth.isEnabled }
    var tokenKind: TokenKind { settings.tokenKind }

    /// Whether the result of verifying this signed token is known.
    func isTokenVerified(_ token: String) -> Bool { verifiedTokens.knows(token) }

    /// Stores the result of verifying a signed token.
    /// - Parameters:
    ///   - subject: nil if the token is invalid.
    ///   - expiry: in seconds since 1970; nil if the token never expires.
    func tokenVerified(_ token: String, _ subject: AuthSubject?, expiry: Double?) {
        verifiedTokens.remember(token, subject, expiry: expiry)
    }

    /// The user named by the token or client certificate; nil if there is none or authentication is off. Throws an
    /// error if the token is invalid.
    func identify(_ metadata: CallMetadata) throws(EtcdError) -> AuthSubject? {
        guard isAuthEnabled else { return nil }
        if let user = metadata.user { return AuthSubject(user: user, revision: authRevision) }
        if let token = metadata.token {
            guard let subject = subject(of: token) else {
                record(.invalidToken(token))
                throw .invalidAuthToken
            }
            return subject
        }
        // The certificate of a gateway call would be the server's own. So as in etcd, it does not identify the user.
        guard settings.trustsCertificates, !metadata.isGateway, let name = metadata.certificateName else { return nil }
        return AuthSubject(user: name, revision: authRevision)
    }

    private func subject(of token: String) -> AuthSubject? {
        switch tokenKind {
        case .none: return nil
        case .simple:
            guard let user = replica.useToken(token, now: now) else { return nil }
            return AuthSubject(user: user, revision: authRevision)
        case .signed: return verifiedTokens.subject(of: token, now: unixTime)
        }
    }

    /// The user to whom the token was given; nil if the token is invalid or authentication is off. Unlike `identify`, this neither
    /// extends the token's lifetime nor reports an invalid token to the host.
    func owner(ofToken token: String) -> String? {
        guard isAuthEnabled else { return nil }
        switch tokenKind {
        case .none: return nil
        case .simple: return replica.stateMachine.tokens.owner(of: token)
        case .signed: return verifiedTokens.subject(of: token, now: unixTime)?.user.description
        }
    }

    /// Whether this member knows the simple token.
    func isTokenKnown(_ token: String) -> Bool { replica.stateMachine.tokens.isKnown(token) }

    /// Whether the user may read the range now. Always true while authentication is off.
    func isRangePermitted(_ user: Bytes, _ range: KeyRange) -> Bool { replica.stateMachine.auth.isRangePermitted(user, range) }

    /// The response to a request that reads users or roles.
    func authResponse(_ kind: RaftRequestKind, _ request: Bytes) throws(EtcdError) -> Reply {
        try replica.stateMachine.authResponse(kind, request)
    }

    /// Returns the user who wants to log in with a password. If the login is refused, reports that to the host.
    func userForPassword(_ name: String) throws(EtcdError) -> User {
        do throws(AuthError) {
            return try replica.stateMachine.auth.userForPassword(Bytes(name))
        } catch {
            record(.loginRefused(user: name, error))
            throw EtcdError(error)
        }
    }

    /// Reports a login with a wrong password to the host.
    func passwordIsWrong(of user: String) { record(.wrongPassword(user: user)) }

    /// Checks whether the caller is permitted to do `request`. Throws the error for the client.
    func authorize(_ request: AuthorizationRequest, _ metadata: CallMetadata) throws(EtcdError) {
        guard isAuthEnabled else { return }
        let subject = try identify(metadata)
        do throws(AuthError) {
            switch request {
            case .range(let range): try replica.stateMachine.auth.check(subject, .read, on: range)
            case .request(let request): try replica.checkPermission(request, subject)
            case .administration: try replica.stateMachine.auth.checkAdministrator(subject)
            case .anyUser: try checkAnyUser(subject, metadata)
            case .keys(let keys):
                let auth = replica.stateMachine.auth
                if !auth.isAdministrator(subject) { try auth.check(subject, .read, onEach: keys) }
            case .allLeases:
                try checkAnyUser(subject, metadata)
                try replica.stateMachine.checkAllLeases(subject)
            }
        } catch {
            throw EtcdError(error)
        }
    }

    /// Checks whether the caller has a permission for all keys that are attached to a lease. Throws the error for the client.
    /// - Parameter comparedKeys: increases by the number of keys that had to be compared with the caller's permissions.
    func authorize(
        _ kind: PermissionKind, keysOf id: LeaseID, _ metadata: CallMetadata, _ comparedKeys: inout Int
    ) throws(EtcdError) {
        guard isAuthEnabled else { return }
        let subject = try identify(metadata)
        do throws(AuthError) {
            try checkAnyUser(subject, metadata)
            try replica.checkLease(id, kind, subject, &comparedKeys)
        } catch {
            throw EtcdError(error)
        }
    }

    /// Whether the caller may see everything: an administrator, or anybody while authentication is off.
    package func isAdministrator(_ caller: CallMetadata) -> Bool {
        do throws(EtcdError) {
            try authorize(.administration, caller)
            return true
        } catch {
            return false
        }
    }

    /// Rejects unauthenticated callers, and callers with the token of a deleted user. A signed token stays valid when its user is
    /// deleted. A client certificate may name a user that does not exist, as in etcd.
    private func checkAnyUser(_ subject: AuthSubject?, _ metadata: CallMetadata) throws(AuthError) {
        try replica.stateMachine.auth.checkAnyUser(subject)
        if metadata.token != nil, let subject, replica.stateMachine.auth.user(subject.user) == nil { throw .permissionDenied }
    }
}
