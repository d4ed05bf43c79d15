// A grant that does not take the place of the role's permission for the same range, and the commands that do.
//
// If several ranges of a role begin at one key, etcd may add a permission beside the old one. The role then keeps the old rights.

package import EtcdBase

extension Role {
    /// Whether the role has this permission, and beside it one for the same range that allows more.
    package func outweighs(_ permission: Permission) -> Bool {
        // The role root may do everything, whatever it is granted.
        name != AuthStore.root && permissions.contains(permission)
            && permissions.contains { other in
                other.range == permission.range
                    && (other.kind.allowsRead && !permission.kind.allowsRead || other.kind.allowsWrite && !permission.kind.allowsWrite)
            }
    }

    /// Whether a grant would leave the role with more rights for the range than it names.
    package func wouldOutweigh(_ permission: Permission) -> Bool {
        var role: Role = self
        role.grant(permission)
        return role.outweighs(permission)
    }
}

/// The advice for a permission that the role outweighs.
package struct PermissionReplacement: Sendable {
    /// The beginning of the error, by which etcdctl knows it.
    package static let problem: String = "etcdserver: the role keeps an earlier permission for the same keys, which allows more"
    /// With this flag, etcdctl takes the role and the keys in hexadecimal.
    package static let hexFlag: String = "hex-args"

    private let role: Bytes
    private let permission: Permission

    package init(_ permission: Permission, of role: Bytes) { (self.permission, self.role) = (permission, role) }

    /// One line, which ends with the commands.
    /// - Parameter bytesMax: longer commands are left out.
    package func message(bytesMax: Int = .max) -> String {
        guard let commands, commands.utf8.count <= bytesMax else { return "\(Self.problem). Revoke it, and grant again" }
        return "\(Self.problem). To replace it, run: \(commands)"
    }

    /// Nil for a kind that etcdctl cannot grant.
    private var commands: String? {
        let kind: String
        switch permission.kind {
        case .read: kind = "read"
        case .write: kind = "write"
        case .readWrite, .unknown: return nil
        }
        let range: KeyRange = permission.range
        var (flags, keys): ([String], [Bytes]) = ([], [range.key])
        if range.isSingleKey || range.isUnbounded {
            if range.isUnbounded { flags = ["--from-key"] }
            // etcdctl reads an empty key as the zero byte.
            if range.key == [0] { keys = [Bytes()] }
        } else if range == KeyRange(prefix: range.key) {
            flags = ["--prefix"]
        } else {
            keys.append(range.end)
        }
        let isPlain: Bool = ([role] + keys).allSatisfy(Self.isPlain)
        func word(_ bytes: Bytes) -> String { (isPlain ? bytes.description : bytes.array.hexDigits).shellWord }
        if !isPlain { flags.append("--" + Self.hexFlag) }
        if isPlain, ([role] + keys).contains(where: { $0.prefix(1) == "-" }) { flags.append("--") }
        let revoke: [String] = ["etcdctl role revoke-permission"] + flags + [word(role)] + keys.map(word)
        let grant: [String] = ["etcdctl role grant-permission"] + flags + [word(role), kind] + keys.map(word)
        return (revoke + ["&&"] + grant).joined(separator: " ")
    }

    /// Whether the bytes survive a terminal and a command line. No argument can hold a zero byte.
    private static func isPlain(_ bytes: Bytes) -> Bool {
        String(validating: bytes.array, as: UTF8.self)?.unicodeScalars.allSatisfy { (" "..."~").contains($0) || $0.properties.isAlphabetic }
            ?? false
    }
}
