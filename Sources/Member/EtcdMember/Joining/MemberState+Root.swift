// The requests with which a new cluster gets its root user and authentication, for `--initial-root-password-file`.

import EtcdAuth
package import EtcdBase
import EtcdMVCC
package import EtcdMessages
import EtcdReplica
import EtcdStateMachine
import EtcdWireFormat

extension MemberState {
    /// The revision of users and roles after the requests below. Disabling authentication raises it.
    private static let rootRevision: UInt64 = 4

    /// False if authentication is on, and if clients have been served, whose choice then counts.
    package var lacksRoot: Bool { !isAuthEnabled && authRevision <= Self.rootRevision && hasNoWrites }

    /// A restore and `--force-new-cluster` also raise the revision of a store that no client has used.
    private var hasNoWrites: Bool {
        latestRevision <= 1
            || view.compactRevision == latestRevision && replica.stateMachine.store.liveCount(KeyRange(key: [0], end: [0])) == 0
    }

    /// The next request until authentication is enabled. Several voters may propose it, because a second one changes nothing.
    /// - Parameter replacesPassword: for restored data, whose root may have a password that nobody needed. Only one member may do that,
    ///   because each has another hash of the password.
    package func requestForRoot(hash: Bytes, replacesPassword: Bool) -> InternalRaftRequest.Body {
        let auth: AuthStore = replica.stateMachine.auth
        var fields: WireWriter = WireWriter()
        fields.field(1, AuthStore.rootName)
        guard let user = auth.user(AuthStore.root) else {
            fields.field(4, Base64.encode(hash))
            return .encoded(.authUserAdd, fields.bytes)
        }
        if replacesPassword, user.hasNoPassword != true, user.password != hash {
            fields.field(3, Base64.encode(hash))
            return .encoded(.authUserChangePassword, fields.bytes)
        }
        if auth.role(AuthStore.root) == nil { return .encoded(.authRoleAdd, fields.bytes) }
        if auth.isRoot(user) { return .encoded(.authEnable, Bytes()) }
        fields.field(2, AuthStore.rootName)
        return .encoded(.authUserGrantRole, fields.bytes)
    }
}
