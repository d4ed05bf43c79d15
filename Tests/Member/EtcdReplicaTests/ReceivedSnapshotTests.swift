// Tests a snapshot from a leader whose database has later entries than the snapshot.

import EtcdBackend
import EtcdBase
import EtcdFileIO
import EtcdMembership
import EtcdRaftMessages
import EtcdSimulatedDisk
import EtcdStateMachine
import EtcdWAL
import Testing

@testable import EtcdReplica

@Suite("A received snapshot")
struct ReceivedSnapshotTests {
    /// The next start would have missed the change, because it continues with the configuration of the last snapshot.
    @Test("if its database is ahead, the member saves no snapshot until it has the configuration of the database's index")
    func databaseAhead() throws {
        let leader = try SimulatedMember(SimulatedDisk(seed: 1))
        for _ in 0..<5 { _ = leader.put("k", "v") }
        try leader.settle()
        let start = leader.position
        let tree = try #require(leader.replica?.apply.state.membership.v2Snapshot)
        let learner = ClusterMember(id: 2, peerURLs: ["http://p2"], isLearner: true)
        leader.replica?.consensus.proposeConfigurationChange(
            ConfChange(type: .addLearnerNode, nodeID: 2, context: Bytes(learner.json.encoded)))
        try leader.settle()
        leader.replica?.apply.seal()
        leader.replica?.collectApplied()
        try leader.settle()
        let end = leader.position
        let disk = leader.disk.crash()
        let entries = try WriteAheadLog.inspect(disk, "d/member/wal", after: start.index).entries
        #expect(entries.contains { $0.type == .confChange })

        let member = try SimulatedMember(SimulatedDisk(seed: 1))
        let local = try #require(member.replica?.apply.state.membership.localID)
        let path = SnapshotFiles(member.disk, directory: "d/member/snap").databasePath(index: start.index)
        let file = try member.disk.open(path, .createNew)
        try file.write(disk.contents(of: "d/member/snap/db"), at: 0)
        try file.synchronizeData()
        file.close()
        let metadata = SnapshotMetadata(confState: ConfState(voters: [local]), index: start.index, term: start.term)
        member.replica?.receive(
            Message(type: .snapshot, to: local, from: 3, term: 9, snapshot: Snapshot(data: tree, metadata: metadata)))
        try member.settle()
        #expect(member.position.index == end.index)

        member.replica?.receive(
            Message(
                type: .append, to: local, from: 3, term: 9, logTerm: start.term, index: start.index, entries: entries,
                commit: end.index))
        // The entries are in memory. They are applied only when the log has them.
        try member.replica?.process(now: member.clock)
        member.replica?.triggerSnapshot()
        let triggered = member.replica?.outbox.snapshotTriggered
        #expect(triggered == nil)
        try member.settle()
        member.replica?.triggerSnapshot()
        try member.settle()
        let saved = try WriteAheadLog.validSnapshots(member.disk.crash(), "d/member/wal").last
        #expect(saved?.index == end.index && saved?.confState?.learners == [2])
    }
}

extension SimulatedMember {
    /// The last entry that the state has.
    var position: (index: LogIndex, term: Term) {
        (replica?.apply.appliedIndex ?? 0, replica?.apply.state.backend.consistentTerm ?? 0)
    }
}
