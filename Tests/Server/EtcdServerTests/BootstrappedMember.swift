import EtcdBase
import EtcdFileIO
import EtcdMember
import EtcdReplica
import EtcdServerConfiguration
import EtcdServerLog
import EtcdSimulatedDisk

@testable import EtcdServer

/// The parts of a new member, which is alone in its cluster, on a simulated disk.
struct BootstrappedMember {
    let disk = SimulatedDisk(seed: 1)
    let authenticator: Authenticator
    let iterations: MemberIterations
    let log: Guarded<WALWriter>
    let commit: Guarded<BackendWriter>

    init() throws {
        let configuration = ServerConfiguration()
        let authenticator = try Authenticator(configuration, try ServerLogger(destinations: []))
        try disk.createDirectory("d", mode: 0o700)
        let bootstrap = BootstrapSettings(
            name: "a", directory: DataDirectory("d"),
            firstCluster: .new(members: [("a", ["http://127.0.0.1:2380"])], token: "t"), forcesNewCluster: false, electionTicks: 10,
            preVote: true, snapshotCount: 1000, catchUpEntries: 100, quotaBytes: 0, learnersMax: 1, minimumLeaseTTL: 2, seed: 1,
            unsafeNoSync: false)
        let member = try Bootstrap(bootstrap, fileSystem: disk) { _ in }.run().withoutWaiting()
        let identity = (cluster: member.clusterID, member: member.localID)
        let statistics = member.statistics
        (iterations, log, commit) = member.split { replica, log, commit in
            let member = Member(
                MemberSettings(configuration, identity, authenticator), replica, statistics: statistics,
                clock: { Instant(nanoseconds: 0) })
            return (MemberIterations(member), Guarded(log), Guarded(commit))
        }
        self.authenticator = authenticator
    }
}
