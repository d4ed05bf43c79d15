// Clusters keep every promise under each kind of fault.

import EtcdMember
import EtcdSimulation

extension Series {
    static var faults: [Series] {
        [
            Series("clusters of three keep every promise under faults, and recover", threeMembers),
            Series("clusters of five keep every promise under faults, and recover", fiveMembers),
            Series("members keep every promise while other threads have to read the database", missingPages),
            Series("clusters keep every promise while one client floods them", flood),
            Series("clusters keep every promise while databases reach their quota, and the alarms end by themselves", quota),
            Series("the runs cover every kind of fault and operation", coverage),
            Series("a leader whose disk hangs transfers leadership once, and the next leader renews leases", hangingDisk),
            Series("a single member renews leases while its disk hangs, because no other member can have taken over", hangingDiskOfOne),
            Series("slow and hanging disks cost no lease, fail the probes, and get no flood of appends") { findings in
                for scenario: Scenario in [.slowLeaderDisk, .hungMajority, .hungFormerLeader] {
                    for seed in UInt64(1)...10 { findings.run(scenario.settings(seed: seed), "\(scenario), seed \(seed)") }
                }
            },
            Series("one sick member or link fails no call for long, and the diagnosis names it") { findings in
                let sicknesses: [Scenario] = [.stalledLog, .steppingAside, .cutLink, .absentMember, .starvedLeader, .slowCluster]
                for scenario in sicknesses + [.partialFailures] {
                    for seed in UInt64(1)...8 { findings.run(scenario.settings(seed: seed), "\(scenario), seed \(seed)") }
                }
            },
            Series("leadership leaves a hanging database, stays with a slow disk, and moves for processor time only if commits gain") {
                findings in
                for scenario: Scenario in [.hungDatabase, .slowDatabases, .slowLeaderLog, .distantSuccessor] {
                    for seed in UInt64(1)...12 { findings.run(scenario.settings(seed: seed), "\(scenario), seed \(seed)") }
                }
            },
            Series("clusters keep every promise while disks hang among the other faults") { findings in
                for seed in UInt64(500)..<520 {
                    var settings = SimulationSettings.short(seed: seed, seconds: 10)
                    settings.hangsDisks = true
                    findings.run(settings)
                }
            },
            Series("members with little memory keep their queues within the bounds, and commit again after faults", littleMemory),
            Series("calls outlast the loss of a leader, and firewalls neither depose it for a minority nor end a lease early") { findings in
                for scenario: Scenario in [
                    .killedLeader, .frozenLeader, .rejectedMinority, .rejectedMajority, .overlappingReads, .lateRenewal,
                ] {
                    for seed in UInt64(1)...30 { findings.run(scenario.settings(seed: seed), "\(scenario), seed \(seed)") }
                }
            },
            Series("clusters with authentication keep every promise under faults", authentication),
            // Twelve of its runs lose the checksums of what they damage.
            Series("a member with a damaged database gives no wrong answer, and repairs itself", ceilings: [.unprovenMember: 12], damage),
            Series("a damaged leader passes over a follower that needs a snapshot") { findings in
                for seed: UInt64 in [94, 305] { findings.run(.damaged(.lostFile, seed: seed)) }
            },
            Series("frequent compactions do not put a confirmation off") {
                $0.run(.damaged(.flippedBits, seed: 195))
            },
            Series("an operator settles a tie between two voters", ceilings: [.unprovenMember: 1]) { findings in
                var settings = SimulationSettings.damaged(.flippedUsers, seed: 1)
                (settings.members, settings.hasFaults) = (2, false)
                findings.expect(findings.run(settings).settledDisputes > 0, "there was no tie")
            },
            Series("some runs of the long search keep every promise", ceilings: [.unprovenMember: 2], search),
            Series("an entry that is committed as a run ends reaches all members") { $0.run(.varied(seed: 600_340_871)) },
        ]
    }

    private static func threeMembers(_ findings: inout Findings) {
        for seed in UInt64(0)..<60 {
            let counts = findings.run(.short(seed: seed))
            findings.expect(counts.acknowledged > 0 && counts.events > 100, "seed \(seed): nothing happened")
        }
    }

    private static func fiveMembers(_ findings: inout Findings) {
        for seed in UInt64(1000)..<1012 { findings.run(.short(seed: seed, members: 5)) }
    }

    private static func missingPages(_ findings: inout Findings) {
        for percent in [50, 90, 100] {
            for seed in UInt64(200)..<206 {
                var settings = SimulationSettings.short(seed: seed)
                settings.missingPagesPercent = percent
                let counts = findings.run(settings)
                findings.expect(counts.diskReads > 0 && counts.entryJobs > 0, "seed \(seed): no job with \(percent) % missing")
            }
        }
    }

    private static func flood(_ findings: inout Findings) {
        let runs = (UInt64(400)..<404).map { seed in
            var settings = SimulationSettings.short(seed: seed, seconds: 6)
            (settings.hasFlood, settings.clients) = (true, 8)
            return findings.run(settings)
        }
        findings.expect("waits for the log", \.waitsForLog, in: runs, atLeast: 10)
        findings.expect("repeated calls", \.repeatedCalls, in: runs, atLeast: 10)
    }

    private static func littleMemory(_ findings: inout Findings) {
        let runs = (UInt64(1)...24).map { findings.run(.confined(seed: $0)) }
        findings.expect("reads of the WAL", \.logReads, in: runs, atLeast: 100)
        findings.expect("full queues of the log", \.fullLogQueues, in: runs, atLeast: 100)
        findings.expect("full queues of the database", \.fullDatabaseQueues, in: runs, atLeast: 100)
        findings.expect("installed snapshots", \.snapshotsInstalled, in: runs, atLeast: 10)
    }

    private static func quota(_ findings: inout Findings) {
        let runs = (UInt64(300)..<310).map { seed in
            var settings = SimulationSettings.short(seed: seed, seconds: 8)
            settings.clients = 6
            // With 30 KB an alarm never ends, and with 75 KB none begins.
            settings.quotaBytes = 40_000 + 5_000 * (seed % 4)
            return findings.run(settings)
        }
        findings.expect("raised alarms", \.alarmsRaised, in: runs, atLeast: 10)
        findings.expect("ended alarms", \.alarmsEnded, in: runs, atLeast: 10)
    }

    /// Seeds are tried until each kind has happened, because a change of the member's timing changes what a seed does.
    private static func coverage(_ findings: inout Findings) {
        var missing: [(kind: String, count: KeyPath<SimulationCounts, Int>)] = [
            ("crashes", \.crashes), ("stops", \.stops), ("starts with a key index", \.startsWithKeyIndex),
            ("starts with an older key index", \.startsWithOlderKeyIndex), ("searches of free pages", \.searchesOfFreePages),
            ("removed log segments", \.removedSegments),
            ("checks of databases", \.databaseChecks),
            ("disk errors", \.diskErrors), ("partitions", \.partitions), ("transfers", \.transfers),
            ("snapshots installed", \.snapshotsInstalled), ("membership changes", \.membershipChanges),
            ("learners", \.learners), ("promotions", \.promotions), ("removals", \.removals),
            ("watch events", \.watchEvents), ("watch progress", \.watchProgress), ("catch-up scans", \.catchUpScans),
            ("pieces of events", \.watchPieces),
            ("keepalives", \.keepAlives), ("keepalives by followers", \.followerKeepAlives),
            ("leases expired", \.leasesExpired), ("lease checkpoints", \.leaseCheckpoints), ("locks", \.locks),
            ("campaigns", \.campaigns), ("remaining times of leases", \.timesToLive),
            ("defragmentations", \.defragmentations),
            ("shrunk files", \.shrunkFiles),
            ("paused writes", \.pausedWrites), ("unknown results", \.unknown),
            ("firewalls", \.firewalls), ("early elections", \.earlyElections),
        ]
        for seed in UInt64(1)...30 where !missing.isEmpty {
            var settings = SimulationSettings.short(seed: seed, seconds: 15)
            settings.membershipShare = 30
            let counts = findings.run(settings)
            missing.removeAll { counts[keyPath: $0.count] > 0 }
        }
        findings.expect(missing.isEmpty, "did not happen: \(missing.map(\.kind))")
    }

    /// A cluster whose only fault is that the leader's disk hangs.
    private static func withHangingDisk(seed: UInt64, members: Int) -> SimulationSettings {
        var settings = SimulationSettings.short(seed: seed, seconds: 13, members: members)
        // Many clients, because most of them will wait for the member whose disk hangs.
        (settings.clients, settings.hasFaults, settings.hangsLeaderDisk) = (40, false, true)
        return settings
    }

    private static func hangingDisk(_ findings: inout Findings) {
        for seed in UInt64(1)...5 {
            let counts = findings.run(withHangingDisk(seed: seed, members: 3))
            findings.expect(counts.stallTransfers == 1, "seed \(seed): \(counts.stallTransfers) transfers")
            findings.expect(counts.keepAlivesDuringHang > 5, "seed \(seed): \(counts.keepAlivesDuringHang) renewals")
        }
    }

    private static func hangingDiskOfOne(_ findings: inout Findings) {
        let runs = (UInt64(1)...8).map { findings.run(withHangingDisk(seed: $0, members: 1)) }
        findings.expect(runs.allSatisfy { $0.stallTransfers == 0 }, "leadership was transferred")
        // In some runs, all leases expire while the clients wait for their writes.
        findings.expect("renewals", \.keepAlivesDuringHang, in: runs, atLeast: 1)
    }

    private static func authentication(_ findings: inout Findings) {
        for kind in [TokenKind.simple, .signed] {
            for first in [UInt64(300), 305, 310] {
                let runs = (first..<first + 5).map { seed in
                    var settings = SimulationSettings.short(seed: seed)
                    settings.tokenKind = kind
                    return findings.run(settings)
                }
                findings.expect("logins", \.logins, in: runs, atLeast: 51)
                findings.expect("changes of access", \.accessChanges, in: runs, atLeast: 101)
                findings.expect("refusals", \.refusals, in: runs, atLeast: 51)
                findings.expect("acknowledged writes", \.acknowledged, in: runs, atLeast: 1001)
            }
        }
    }

    private static func damage(_ findings: inout Findings) {
        for damage in DatabaseDamage.allCases {
            let runs = (UInt64(500)..<506).map { findings.run(.damaged(damage, seed: $0)) }
            findings.expect("damaged leaders with \(damage)", \.damagedLeaders, in: runs, atLeast: 1)
            findings.expect("repairs of \(damage)", \.repairs, in: runs, atLeast: 1)
        }
    }

    private static func search(_ findings: inout Findings) {
        for seed in UInt64(100_000)..<100_020 { findings.run(.varied(seed: seed)) }
    }
}
