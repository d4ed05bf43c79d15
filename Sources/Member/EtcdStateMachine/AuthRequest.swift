// Decodes the requests about users and roles in entries of the log. The generated messages refuse some that Go etcd applies.

import EtcdAuth
import EtcdBase
import EtcdMessages
import EtcdWireFormat

/// The fields of all these requests. Those that a request does not have stay empty.
struct AuthRequest {
    /// The user or role that the request is about.
    private(set) var name = Bytes()
    /// The role that a user gets or loses.
    private(set) var role = Bytes()
    private(set) var password = ""
    private(set) var hashedPassword = ""
    private(set) var noPassword = false
    private(set) var tokenPrefix = ""
    private(set) var granted: Permission?
    private(set) var revoked = KeyRange(key: Bytes())

    init(_ kind: RaftRequestKind, decoding bytes: Bytes) throws(WireError) {
        var reader = WireReader(bytes, isLenient: true)
        while let field = try reader.next() {
            guard field.type == .lengthDelimited else {
                try reader.skip(field)
                continue
            }
            let value = try reader.bytes(field)
            switch (kind, field.number) {
            case (_, 1): name = value.detached()
            case (.authUserGrantRole, 2), (.authUserRevokeRole, 2): role = value.detached()
            case (.authUserAdd, 2), (.authUserChangePassword, 2): password = value.description
            case (.authUserAdd, 4), (.authUserChangePassword, 3): hashedPassword = value.description
            case (.authUserAdd, 3): noPassword = try User.hasNoPassword(inOptions: value) ?? noPassword
            case (.authenticate, 3): tokenPrefix = value.description
            case (.authRoleGrantPermission, 2):
                if granted == nil { granted = try Permission(decoding: value) } else { try granted?.merge(value) }
            case (.authRoleRevokePermission, 2): revoked.key = value
            case (.authRoleRevokePermission, 3): revoked.end = value
            default: break
            }
        }
    }
}
