// Changes of users and roles that etcd applies with success, although they do not do what the caller asks for.
//
// All members must apply an entry as Go etcd does. So the member refuses such a change before it proposes it, and looks again before it
// responds: another change may have come first in the log, or this member may have been behind.

import EtcdAuth
import EtcdBase
import EtcdMessages
import EtcdReplica
import EtcdStateMachine
import EtcdTracing

enum AccessGoal {
    /// The role has these rights for the range, and no others.
    case permission(Permission, role: Bytes)
    /// The user can log in with a password.
    case password(user: Bytes)

    /// Clients of gRPC accept 8 KiB of trailers, in which a byte of the message may take three.
    private static let commandBytesMax: Int = 2048

    /// Why the change would miss its goal; nil if it would not.
    func obstacle(in auth: AuthStore) -> EtcdError? {
        switch self {
        case .permission(let permission, let role): auth.role(role)?.wouldOutweigh(permission) == true ? error : nil
        case .password: failure(in: auth)
        }
    }

    /// Why the applied change has missed its goal; nil if it has not.
    func failure(in auth: AuthStore) -> EtcdError? {
        switch self {
        case .permission(let permission, let role): auth.role(role)?.outweighs(permission) == true ? error : nil
        case .password(let user): auth.user(user)?.hasNoPassword == true ? error : nil
        }
    }

    private var error: EtcdError {
        let message: String =
            switch self {
            case .permission(let permission, let role): PermissionReplacement(permission, of: role).message(bytesMax: Self.commandBytesMax)
            case .password(let user): User.passwordRefusal(for: user)
            }
        return EtcdError(code: .failedPrecondition, message: message)
    }
}

/// Turns the success of a change into an error if the change has missed its goal.
final class AccessGoalWriter: ResponseWriter {
    let goal: AccessGoal
    private let writer: any ResponseWriter
    private let member: MemberState

    init(_ goal: AccessGoal, _ writer: any ResponseWriter, _ member: MemberState) {
        (self.goal, self.writer, self.member) = (goal, writer, member)
    }

    var isOpen: Bool { writer.isOpen }
    var identity: ObjectIdentifier { writer.identity }
    var caller: CallerName { writer.caller }
    var connectionID: ObjectIdentifier { writer.connectionID }
    var queuedBytes: Int { writer.queuedBytes }
    var requestMessage: Bytes? { writer.requestMessage }
    var trace: CallTrace? { writer.trace }
    func send(_ message: Bytes) { writer.send(message) }
    func finish(_ error: EtcdError?) { writer.finish(error) }

    func succeed(_ message: Bytes) {
        if let error = goal.failure(in: member.replica.stateMachine.auth) { writer.finish(error) } else { writer.succeed(message) }
    }
}
