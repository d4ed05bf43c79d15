// Checks that a grant or a new password has done its job. Members of Go etcd report success in either case.

import EtcdAuth
import EtcdBase
import EtcdClient
import EtcdCommandLineKit
import EtcdMessages
import SwiftProtobuf

enum AccessChecks {
    static let hexFlag: String = PermissionReplacement.hexFlag

    /// Throws if the role keeps more rights for the range than `granted` names.
    static func grant(_ granted: Authpb_Permission, to role: String, _ context: Context) async throws
        -> Etcdserverpb_AuthRoleGrantPermissionResponse
    {
        let permission: EtcdAuth.Permission = try .init(decoding: try granted.encodedBytes())
        let refusal: CommandExit = CommandExit(ExitCode.error, PermissionReplacement(permission, of: Bytes(role)).message())
        var request: Etcdserverpb_AuthRoleGrantPermissionRequest = .init()
        (request.name, request.perm) = (role, granted)
        let response: Etcdserverpb_AuthRoleGrantPermissionResponse
        do throws(ClientError) {
            response = try await context.client.call(.roleGrantPermission, request)
        } catch {
            // The member's message lacks the commands for long keys.
            throw error.message.hasPrefix(PermissionReplacement.problem) ? refusal : failed(error)
        }
        if permission.kind == .readWrite { return response }
        let stored: [Authpb_Permission]
        do throws(ClientError) {
            stored = try await context.client.call(.roleGet, .with { $0.role = role }).perm
        } catch {
            throw failed(error).wrapped { "the permission is granted, but the role may keep an earlier one. Repeat the command: \($0)" }
        }
        if Role(name: Bytes(role), permissions: try stored.map { try EtcdAuth.Permission(decoding: try $0.encodedBytes()) }).outweighs(
            permission)
        {
            throw refusal
        }
        return response
    }

    /// Throws if the user was added without a password. Only a login shows that, and only while authentication is on.
    static func setPassword(_ password: String, of user: String, _ context: Context) async throws(CommandExit)
        -> Etcdserverpb_AuthUserChangePasswordResponse
    {
        try await refuseNameWithPassword(user, context)
        var (change, login): (Etcdserverpb_AuthUserChangePasswordRequest, Etcdserverpb_AuthenticateRequest) = (.init(), .init())
        (change.name, change.password, login.name, login.password) = (user, password, user, password)
        // This comes first, because the change may end the caller's own login.
        var canLogIn: Bool = false
        do throws(ClientError) {
            canLogIn = try await context.client.call(.authStatus, Etcdserverpb_AuthStatusRequest()).enabled
        } catch {
            // Go etcd 3.4 does not know the request.
            if error.code != .unimplemented { throw failed(error) }
        }
        let response: Etcdserverpb_AuthUserChangePasswordResponse
        do throws(ClientError) { response = try await context.client.call(.userChangePassword, change) } catch { throw failed(error) }
        do throws(ClientError) {
            if canLogIn { _ = try await context.client.call(.authenticate, login) }
        } catch {
            // Other errors say nothing against the change.
            if error.message == EtcdError.noPasswordUser.message {
                throw CommandExit(ExitCode.error, User.passwordRefusal(for: Bytes(user)))
            }
        }
        return response
    }

    /// `user add` takes NAME:PASSWORD, so people try that here, too. The members would log it as the name of an unknown user.
    private static func refuseNameWithPassword(_ user: String, _ context: Context) async throws(CommandExit) {
        guard user.contains(":") else { return }
        let users: [String]
        do throws(ClientError) {
            users = try await context.client.call(.userList, Etcdserverpb_AuthUserListRequest()).users
        } catch {
            throw failed(error)
        }
        if !users.contains(user) { throw badArguments("no user has that name. Give only the name: the command asks for the password") }
    }
}
