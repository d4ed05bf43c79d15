// The digest that a member gives of its data at a recent index.

import EtcdAuth
import EtcdBase
import EtcdCondition
import EtcdFileIO
import EtcdMessages
import EtcdSimulatedDisk
import EtcdWireFormat
import Testing

@testable import EtcdMember
@testable import EtcdReplica
@testable import EtcdStateMachine

@Suite("Digest")
struct DigestTests {
    private func answer(_ host: HostedMember, at index: LogIndex) throws -> DigestAnswer? {
        try host.run([.request(1, .digest(DigestRequest(index: index, since: .max)))])
        return if case .digest(let answer)? = host.hostResponses.popLast() { answer } else { nil }
    }

    private func newest(_ host: HostedMember) throws -> DataDigest {
        let answer = try answer(host, at: host.state?.appliedIndex ?? 0)
        let digest: DataDigest? = if case .digest(let digest)? = answer { digest } else { nil }
        return try #require(digest)
    }

    private func auth(_ kind: RaftRequestKind, _ fields: Bytes...) -> InternalRaftRequest.Body {
        var writer = WireWriter()
        for (position, field) in fields.enumerated() { writer.field(position + 1, field) }
        return .encoded(kind, writer.bytes)
    }

    private var requests: [InternalRaftRequest.Body] {
        [
            .put(PutRequest(key: "a", value: "sound-value")), .put(PutRequest(key: "b", value: "1")), auth(.authRoleAdd, "r"),
            .leaseGrant(LeaseGrantRequest(ttl: 60, id: 5)), .put(PutRequest(key: "b", value: "2")),
            auth(.authUserAdd, "u", "", "", "aGFzaA=="),
            auth(.authUserGrantRole, "u", "r"), .deleteRange(DeleteRangeRequest(key: "b")), auth(.authRoleDelete, "r"),
            .leaseGrant(LeaseGrantRequest(ttl: 70, id: 6)), .leaseRevoke(LeaseRevokeRequest(id: 5)),
            auth(.authUserAdd, "v", "", "", "aGFzaA=="),
            auth(.authUserDelete, "v"),
        ]
    }

    private func filled() throws -> HostedMember {
        let host = try HostedMember(repairs: true)
        for request in requests { try host.run([.propose(request), .seal]) }
        return host
    }

    @Test("each change shows, and a member still knows the digest of an earlier index")
    func history() throws {
        let host = try HostedMember()
        var digests: [DataDigest] = []
        for request in requests {
            try host.run([.propose(request)])
            let digest = try newest(host)
            var previous = digests.last
            previous?.mark.index = digest.mark.index
            #expect(previous != digest, "\(request)")
            digests.append(digest)
        }
        for digest in digests { #expect(try answer(host, at: digest.mark.index) == .digest(digest)) }
        #expect(try answer(host, at: 1000) == .refused(.later))
        try host.run([.propose(.compaction(CompactionRequest(revision: 3)))])
        #expect(try answer(host, at: digests[0].mark.index) == .refused(.unknown))
    }

    @Test("the sums are those that other releases compute")
    func values() throws {
        let digest = try newest(try filled())
        let expected: [UInt64] = [
            0x80d0_d9d5_032f_33c8, 0x69f9_8b8c_dc1e_4b20, 0x3700_a6db_1264_1d6f, 0xb3fa_7aeb_5420_6c63, 0x865c_bae1_d32e_4471,
        ]
        #expect([digest.rows, digest.mark.users, digest.mark.passwords, digest.mark.leases, digest.mark.members] == expected)
    }

    @Test("the digest is the same during a compaction, after it, and when it is made from the file", arguments: [4, 5] as [Int64])
    func compaction(revision: Int64) throws {
        let host = try filled()
        try host.run([.propose(.compaction(CompactionRequest(revision: revision)))])
        let during = try newest(host)
        for _ in 0..<3 { try host.run([.compactionSlice]) }
        #expect(try host.state?.replica.apply.isCompacting == false && newest(host) == during)
        _ = try host.shutDown()
        try host.disk.remove("d/member/key-index")
        let restarted = try HostedMember(host.disk, startMilliseconds: 1000, repairs: true)
        var loaded = try newest(restarted)
        loaded.mark.index = during.mark.index
        #expect(loaded == during && restarted.state?.condition.hasConfirmedUsers == false)
    }

    @Test("a digest reads no value, so a damaged file does not change it")
    func damage() throws {
        let (host, path) = (try filled(), "d/member/snap/db")
        var expected = try newest(host)
        let (file, mark) = (try host.disk.contents(of: path).array, Array("sound-value".utf8))
        for at in file.indices where file[at...].starts(with: mark) { _ = host.disk.flipBit(of: path, at: UInt64(at), bit: 0) }
        #expect(try newest(host) == expected)
        #expect(try host.response(to: .range, RangeRequest(key: "a").encoded()) == nil)
        expected.isSound = false
        #expect(try newest(host) == expected)
    }

    @Test("the sum of users and roles ignores only what differs between sound members")
    func users() {
        let (read, write) = (
            Permission(kind: .read, range: KeyRange(key: "k")), Permission(kind: .write, range: KeyRange(key: "k", end: "l"))
        )
        func store(isEnabled: Bool = true, revision: UInt64 = 4, _ user: User = User(name: "u"), _ permissions: [Permission]? = nil)
            -> AuthStore
        {
            AuthStore(
                isEnabled: isEnabled, revision: revision, users: [user],
                roles: [Role(name: "r", permissions: permissions ?? [read, write])])
        }
        let salted = store(User(name: "u", password: "salt", hasNoPassword: false), [write, read])
        #expect(salted.sum == store().sum && salted.passwordSum != store().passwordSum)
        let others = [
            store(), store(isEnabled: false), store(revision: 5), store(User(name: "v")), store(User(name: "u", roles: ["r"])),
            store(User(name: "u", hasNoPassword: true)), store(User(name: "u"), [read]),
        ]
        #expect(Set(others.map(\.sum)).count == others.count)
    }

    @Test("writes of keys need no marks of their own, and the oldest marks are dropped")
    func marks() {
        func mark(_ index: Int, leases: Int) -> StateMark {
            StateMark(
                index: LogIndex(index), revision: Int64(index), compactRevision: 0, users: 0, passwords: 0, leases: UInt64(leases),
                members: 0, peerURLs: 0)
        }
        var (marks, count) = (StateMarks(), StateMarks.countMax)
        for index in 1...2 * count { marks.append(mark(index, leases: 0)) }
        #expect(marks.mark(at: 2) == mark(2, leases: 0) && marks.mark(at: 0) == nil && marks.mark(at: LogIndex(2 * count + 1)) == nil)
        for index in 2 * count + 1...3 * count { marks.append(mark(index, leases: index)) }
        count = 3 * count - count / 2
        #expect(marks.mark(at: 2) == nil && marks.mark(at: LogIndex(count)) == mark(count, leases: count))
    }
}
