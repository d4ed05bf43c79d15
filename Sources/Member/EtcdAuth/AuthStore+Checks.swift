// Permission checks. They run before a request is proposed, and again when it is applied.

package import EtcdBase

/// The user who sent a request.
package struct AuthSubject: Sendable, Equatable {
    package var user: Bytes
    /// The auth revision at which the user was authenticated; 0 without a user.
    package var revision: UInt64

    package init(user: Bytes, revision: UInt64) {
        self.user = user
        self.revision = revision
    }

    /// For certificates and signed tokens, whose names are text.
    package init(user: String, revision: UInt64) { self.init(user: Bytes(user), revision: revision) }
}

extension AuthStore {
    /// Throws unless the subject has the permission `kind` for all of `range`.
    package func check(_ subject: AuthSubject?, _ kind: PermissionKind, on range: KeyRange) throws(AuthError) {
        guard isEnabled else { return }
        let permitted = try permitted(subject, kind)
        if let permitted, !permitted.hold(range) { throw .permissionDenied }
    }

    /// Throws unless the subject has the permission `kind` for each of the keys. Looks the user up only once, because there may be
    /// many keys.
    package func check(_ subject: AuthSubject?, _ kind: PermissionKind, onEach keys: some Sequence<Bytes>) throws(AuthError) {
        var keys = keys.makeIterator()
        guard isEnabled, let first = keys.next(), let permitted = try permitted(subject, kind) else { return }
        if !permitted.hold(KeyRange(key: first)) { throw .permissionDenied }
        while let key = keys.next() { if !permitted.hold(KeyRange(key: key)) { throw .permissionDenied } }
    }

    /// The keys for which the subject has the permission `kind`; nil if it has the permission for all keys.
    private func permitted(_ subject: AuthSubject?, _ kind: PermissionKind) throws(AuthError) -> KeyIntervals? {
        guard let subject, subject.revision != 0 else { throw .userEmpty }
        if subject.revision < revision { throw .oldRevision }
        guard let user = user(subject.user) else { throw .permissionDenied }
        if isRoot(user) { return nil }
        guard let grants = grants(of: user) else { throw .permissionDenied }
        return kind == .read ? grants.read : grants.write
    }

    /// Throws unless the subject has the role root.
    package func checkAdministrator(_ subject: AuthSubject?) throws(AuthError) {
        guard isEnabled else { return }
        guard let subject, !subject.user.isEmpty else { throw .userEmpty }
        guard let user = user(subject.user) else { throw .userNotFound }
        guard isRoot(user) else { throw .permissionDenied }
    }

    package func isAdministrator(_ subject: AuthSubject?) -> Bool {
        do throws(AuthError) {
            try checkAdministrator(subject)
            return true
        } catch {
            return false
        }
    }

    /// Rejects unauthenticated callers.
    package func checkAnyUser(_ subject: AuthSubject?) throws(AuthError) {
        if isEnabled && subject == nil { throw .userEmpty }
    }

    /// Whether the user may read the range now. Ignores the auth revision at which the user was authenticated, because a running
    /// watch continues when other permissions change.
    package func isRangePermitted(_ user: Bytes, _ range: KeyRange) -> Bool {
        do throws(AuthError) {
            try check(AuthSubject(user: user, revision: revision), .read, on: range)
            return true
        } catch {
            return false
        }
    }

    /// Returns the user whose password the caller is about to check.
    package func userForPassword(_ name: Bytes) throws(AuthError) -> User {
        guard isEnabled else { throw .notEnabled }
        guard let user = user(name) else { throw .failed }
        if user.hasNoPassword == true { throw .noPasswordUser }
        return user
    }
}
