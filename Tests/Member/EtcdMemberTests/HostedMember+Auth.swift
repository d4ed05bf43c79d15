import EtcdAuth
import EtcdBase
import EtcdMember
import EtcdStateMachine
import Testing

@testable import EtcdReplica

extension HostedMember {
    /// Enables authentication without entries in the log.
    /// - Returns: the metadata of a user who has the permission by the role "r", and that of root.
    func enableAuthentication(granting permission: Permission) throws -> (user: CallMetadata, root: CallMetadata) {
        let state = try #require(state)
        state.replica.apply.state.auth = AuthStore(
            isEnabled: true, revision: 2, users: [User(name: "root", roles: ["root"]), User(name: "u", roles: ["r"])],
            roles: [Role(name: "root"), Role(name: "r", permissions: [permission])])
        for (token, user) in [("t.1", "u"), ("t.2", "root")] {
            state.replica.apply.state.tokens.assign(token, to: Bytes(user), now: Instant(nanoseconds: time))
        }
        return (CallMetadata(token: "t.1"), CallMetadata(token: "t.2"))
    }
}
