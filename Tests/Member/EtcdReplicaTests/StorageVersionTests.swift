// Tests that the version of the database's format follows the cluster version, also after a crash or a start from the files of Go
// etcd.

import EtcdBBolt
import EtcdBackend
import EtcdBase
import EtcdFileIO
import EtcdMembership
import EtcdMessages
import EtcdSimulatedDisk
import EtcdStateMachine
import Testing

@testable import EtcdReplica

@Suite("The storage version")
struct StorageVersionTests {
    private static let three6 = SemanticVersion(3, 6), three7 = SemanticVersion(3, 7)

    /// A member in a cluster of version 3.7.
    private static func started() throws -> SimulatedMember {
        let member = try SimulatedMember(SimulatedDisk(seed: 1))
        _ = try member.request(.clusterVersionSet, set(three7))
        #expect(member.storageVersion == three7)
        return member
    }

    private static func set(_ version: SemanticVersion) -> Bytes {
        ClusterVersionSetRequest(version: version.description).encoded()
    }

    private static func snapshots(_ disk: SimulatedDisk) throws -> Int {
        try disk.list("d/member/snap").count { $0.hasSuffix(".snap") }
    }

    @Test("during a downgrade, it falls when a snapshot includes the new cluster version")
    func downgrade() throws {
        let member = try Self.started()
        // This snapshot is being saved when the cluster version falls, and does not include that.
        member.replica?.triggerSnapshot()
        _ = member.propose(.clusterVersionSet, Self.set(Self.three6))
        try member.settle(committing: false)
        #expect(member.clusterVersion == Self.three6 && member.storageVersion == Self.three7)
        try member.settle()
        try member.settle()
        #expect(member.storageVersion == Self.three6)
        #expect(try Self.snapshots(member.disk) == 2)
    }

    @Test("if the cluster version falls again while the snapshot is being saved, another snapshot is needed")
    func secondDowngrade() throws {
        let member = try Self.started()
        for version in [Self.three6, SemanticVersion(3, 5)] {
            _ = member.propose(.clusterVersionSet, Self.set(version))
            try member.settle(committing: false)
            #expect(member.clusterVersion == version && member.storageVersion == Self.three7)
        }
        try member.settle()
        try member.settle()
        #expect(member.storageVersion == nil)
        #expect(try Self.snapshots(member.disk) == 2)
    }

    /// Go etcd 3.7 does not start if the log has requests to the v2 store after its last snapshot.
    @Test("after an upgrade from 3.5, it rises when a snapshot replaces the entries of 3.5")
    func upgrade() throws {
        let member = try SimulatedMember(SimulatedDisk(seed: 1))
        _ = try member.request(.clusterVersionSet, Self.set(SemanticVersion(3, 5)))
        #expect(member.storageVersion == nil)
        #expect(try Self.snapshots(member.disk) == 0)
        _ = try member.request(.clusterVersionSet, Self.set(Self.three7))
        try member.settle()
        #expect(member.storageVersion == Self.three7)
        #expect(try Self.snapshots(member.disk) == 1)
    }

    @Test("if a member ends before it has saved this snapshot, the next start does so")
    func crash() throws {
        let member = try Self.started()
        _ = member.propose(.clusterVersionSet, Self.set(Self.three6))
        while member.clusterVersion != Self.three6 { try member.iterate() }
        #expect(member.storageVersion == Self.three7)
        #expect(try Self.snapshots(member.disk) == 0)
        let again = try SimulatedMember(member.disk.crash())
        #expect(again.storageVersion == Self.three6)
        #expect(try Self.snapshots(again.disk) == 1)
    }

    @Test("a start sets it if Go etcd ended right after the cluster version had risen")
    func missing() throws {
        let member = try Self.started()
        member.replica?.apply.seal()
        member.replica?.collectApplied()
        try member.settle()
        let disk = member.disk.crash()
        var options = DatabaseOptions()
        options.growStepBytes = 64 << 10
        let database = try Database.open("d/member/snap/db", fileSystem: disk, options: options)
        let transaction = try database.beginWrite()
        try transaction.createBucketIfMissing(Bucket.meta.name).delete(MetaKey.storageVersion)
        try transaction.commit()
        database.close()
        #expect(try SimulatedMember(disk).storageVersion == Self.three7)
    }
}

extension SimulatedMember {
    fileprivate var clusterVersion: SemanticVersion? { replica?.apply.state.membership.clusterVersion }
    fileprivate var storageVersion: SemanticVersion? { replica?.apply.state.storageVersion }
}
