// Changes of users and roles that etcd applies with success, although they miss their goal.

import EtcdAuth
import EtcdBase
import EtcdMessages
import EtcdStateMachine
import EtcdWireFormat
import Testing

@testable import EtcdMember
@testable import EtcdReplica

@Suite("Access goals")
struct AccessGoalTests {
    private let key: KeyRange = KeyRange(key: "/app/")
    private let prefix: KeyRange = KeyRange(prefix: "/app/")

    private func request(_ more: (inout WireWriter) -> Void = { _ in }) -> Bytes {
        var writer = WireWriter()
        writer.field(1, "r")
        more(&writer)
        return writer.bytes
    }

    private func grant(_ kind: PermissionKind, _ range: KeyRange) -> Bytes {
        request { $0.explicit(2, Permission(kind: kind, range: range).encoded) }
    }

    /// Begins all calls before any of them is applied.
    private func errors(of calls: [(RPC, Bytes)], _ host: HostedMember) throws -> [String?] {
        let clients: [RecordingClient] = calls.map { rpc, request in
            let client = RecordingClient()
            host.services?.call(rpc, request, CallMetadata(), client)
            return client
        }
        try host.run([])
        #expect(clients.allSatisfy { !$0.isOpen })
        return clients.map(\.error?.message)
    }

    private func member() throws -> HostedMember {
        let host = try HostedMember()
        let calls: [(RPC, Bytes)] = [(.authRoleAdd, request()), (.authRoleGrantPermission, grant(.read, key))]
        #expect(try errors(of: calls, host) == [nil, nil])
        return host
    }

    @Test("a grant fails if another one has come first in the log, and stays in force")
    func twoAtOnce() throws {
        let host = try member()
        let calls: [(RPC, Bytes)] = [.readWrite, .read].map { (.authRoleGrantPermission, grant($0, prefix)) }
        let advice: String = PermissionReplacement(Permission(kind: .read, range: prefix), of: "r").message()
        #expect(try errors(of: calls, host) == [nil, advice])
    }

    @Test("a grant that a later one has replaced succeeds")
    func replaced() throws {
        let calls: [(RPC, Bytes)] = [.write, .readWrite].map { (.authRoleGrantPermission, grant($0, key)) }
        #expect(try errors(of: calls, try member()) == [nil, nil])
    }

    @Test("a member that has not applied the revocation yet does not refuse the grant")
    func behind() throws {
        let host = try member()
        #expect(try errors(of: [(.authRoleGrantPermission, grant(.readWrite, prefix))], host) == [nil])
        let state = try #require(host.state)
        let client = RecordingClient()
        host.services?.call(.authRoleGrantPermission, grant(.read, prefix), CallMetadata(), client)
        #expect(client.isOpen)
        // As if the read index had brought the entry.
        _ = try state.replica.apply.state.auth.revoke(prefix, from: "r")
        try host.run([])
        #expect(!client.isOpen && client.error == nil)
    }
}
