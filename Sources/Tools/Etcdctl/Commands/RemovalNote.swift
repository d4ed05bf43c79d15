// Lets a repeated member replace tell the name of a member that it has removed from a mistyped name.

import EtcdBase
import EtcdClient
import EtcdCommandLineKit
import EtcdMessages
import SwiftProtobuf

/// A lease without keys, whose ID follows from the member's name. It exists from before the old member's removal until the new member is
/// in the list. Unlike a key, it makes no revision and ends by itself. Unlike a file, it is found from any machine.
struct RemovalNote {
    private let id: Int64

    /// Enough for a replacement that waits for new hardware.
    private static let lifetimeSeconds: Int64 = 30 * 86_400
    /// The upper half of the ID: "repl" in ASCII.
    private static let mark: Int64 = 0x7265_706C << 32

    init(name: String) { id = Self.mark | Int64(CRC32C.checksum(Bytes(Array(name.utf8)))) }

    func exists(_ context: Context) async -> Bool {
        (try? await context.client.call(.leaseTimeToLive, .with { $0.id = id }))?.grantedTtl == Self.lifetimeSeconds
    }

    /// A failure does not stop the replacement, because a cluster with an alarm grants no leases.
    func write(_ context: Context) async {
        do throws(ClientError) {
            _ = try await context.client.call(.leaseGrant, .with { ($0.id, $0.ttl) = (id, Self.lifetimeSeconds) })
        } catch {
            if await exists(context) { return }
            Terminal.out("The cluster cannot note the removal (\(error.message)). A repeated command may ask you to add the learner.\n")
        }
    }

    /// If this fails, the lease expires.
    func delete(_ context: Context) async {
        if await exists(context) { _ = try? await context.client.call(.leaseRevoke, .with { $0.id = id }) }
    }
}
