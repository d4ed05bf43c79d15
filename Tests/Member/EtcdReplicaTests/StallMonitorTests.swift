import EtcdBase
import EtcdReplica
import Testing

@testable import EtcdRaft

@Suite("A disk that hangs")
struct StallMonitorTests {
    private static let electionTicks = 10

    /// The state of Raft on member 1.
    private struct Cluster {
        var role = RaftRole.leader
        /// The last durable index of each member.
        var matches: [MemberID: LogIndex]
        var last: LogIndex = 5
        var lastTerm: Term = 2
        var commit: LogIndex = 5

        var status: RaftStatus {
            var progress = ProgressMap()
            for (id, match) in matches where role == .leader {
                progress[id] = Progress(match: match, next: match + 1, inflights: Inflights(countMax: 8), isRecentlyActive: true)
            }
            var members = RaftMembers()
            members.voters = JointVoters(incoming: MemberSet(matches.keys))
            return RaftStatus(
                basic: RaftBasicStatus(id: 1, term: 2, commit: commit, lead: role == .leader ? 1 : 2, role: role), members: members,
                progress: progress)
        }
    }

    private func run(_ monitor: inout StallMonitor, _ cluster: Cluster, ticks: Int) -> [MemberID] {
        (0..<ticks).compactMap { _ in monitor.tick(cluster.status, lastIndex: cluster.last, lastTerm: cluster.lastTerm) }
    }

    @Test("a stalled leader hands over after one election timeout to the voter that advanced last, and again after ten more")
    func transfer() {
        var monitor = StallMonitor(electionTicks: Self.electionTicks)
        var cluster = Cluster(matches: [1: 5, 2: 5, 3: 5])
        #expect(run(&monitor, cluster, ticks: 50).isEmpty && !monitor.isStalled)
        // Members 2 and 3 save an entry, one after the other. The leader's own disk does not.
        cluster.last = 6
        monitor.appendBegan()
        cluster.matches[2] = 6
        #expect(run(&monitor, cluster, ticks: 1).isEmpty)
        cluster.matches[3] = 6
        cluster.commit = 6
        #expect(run(&monitor, cluster, ticks: Self.electionTicks - 2).isEmpty && !monitor.isStalled)
        #expect(run(&monitor, cluster, ticks: 1) == [3] && monitor.isStalled)
        #expect(run(&monitor, cluster, ticks: 10 * Self.electionTicks - 1).isEmpty)
        #expect(run(&monitor, cluster, ticks: 1) == [3])
        cluster.matches[1] = 6
        monitor.appendEnded()
        #expect(run(&monitor, cluster, ticks: 1).isEmpty && !monitor.isStalled)
    }

    @Test("a slow disk does not count as stalled")
    func slow() {
        var monitor = StallMonitor(electionTicks: Self.electionTicks)
        var cluster = Cluster(matches: [1: 5, 2: 99, 3: 99], last: 99, commit: 99)
        for _ in 6...99 { monitor.appendBegan() }
        for index in LogIndex(6)...20 {
            monitor.appendEnded()
            cluster.matches[1] = index
            #expect(run(&monitor, cluster, ticks: Self.electionTicks).isEmpty && !monitor.isStalled)
        }
    }

    @Test(
        "leadership is not transferred if the other voters could not elect a leader without this member",
        arguments: [
            // The disks of two members hang.
            [1: 5, 2: 5, 3: 6],
            // With two members, both must vote.
            [1: 5, 2: 6],
        ] as [[MemberID: LogIndex]])
    func noQuorum(matches: [MemberID: LogIndex]) {
        var monitor = StallMonitor(electionTicks: Self.electionTicks)
        var cluster = Cluster(matches: matches.mapValues { _ in 5 })
        _ = run(&monitor, cluster, ticks: 5)
        cluster.last = 6
        monitor.appendBegan()
        cluster.matches = matches
        #expect(run(&monitor, cluster, ticks: 30 * Self.electionTicks).isEmpty && monitor.isStalled)
    }

    @Test("a follower detects its stalled disk, also if nothing is committed", arguments: [5, 6] as [LogIndex])
    func follower(commit: LogIndex) {
        var monitor = StallMonitor(electionTicks: Self.electionTicks)
        let cluster = Cluster(role: .follower, matches: [1: 5, 2: 6, 3: commit], last: 6, commit: commit)
        monitor.appendBegan()
        #expect(run(&monitor, cluster, ticks: 2 * Self.electionTicks).isEmpty && monitor.isStalled)
    }

    @Test("a member with a sound disk notices after two election timeouts that nothing is committed")
    func quorum() {
        var monitor = StallMonitor(electionTicks: Self.electionTicks)
        var cluster = Cluster(matches: [1: 5, 2: 5, 3: 5])
        #expect(run(&monitor, cluster, ticks: 50).isEmpty && !monitor.isQuorumStalled)
        (cluster.last, cluster.matches[1]) = (7, 7)
        #expect(run(&monitor, cluster, ticks: 2 * Self.electionTicks - 1).isEmpty && !monitor.isQuorumStalled)
        #expect(run(&monitor, cluster, ticks: 1).isEmpty && monitor.isQuorumStalled && !monitor.isStalled)
        cluster.commit = 6
        #expect(run(&monitor, cluster, ticks: 1).isEmpty && !monitor.isQuorumStalled)
        // A former leader waits for a snapshot.
        (cluster.role, cluster.lastTerm) = (.follower, 1)
        #expect(run(&monitor, cluster, ticks: 50).isEmpty && !monitor.isQuorumStalled)
    }
}
