// Clusters whose members found and join by themselves: interrupted installations, lost disks, and the bugs that their checkers must find.

import EtcdSimulation

extension Series {
    /// For 80 runs. In a tenth of all runs, an unproven member has a wrong state, and one in 80 ends with a believed database.
    private static let harmCeilings: [Exemption: Int] = [
        .unprovenMember: 16, .lostRecords: 52, .believedDatabase: 3, .needsBackup: 2, .harmedVersion: 1, .wrongMajority: 1, .wrongLeases: 1,
        .harmedPeerURL: 1,
    ]

    static var joining: [Series] {
        [
            Series("a first installation that is interrupted at any step gives one cluster", ceilings: [.needsBackup: 2], interruptions),
            Series(
                "members that lose their disks at random keep every promise, and heal", ceilings: [.lostRecords: 28, .needsBackup: 10],
                lostDisks),
            Series(
                "harm to any file of any member gives no wrong answer, and the remedies lead to a healthy cluster", ceilings: harmCeilings,
                harm),
            Series("commits do not make a damaged branch page worse") { findings in
                for seed in UInt64(1)...20 { findings.run(JoiningPlan.script(.damagedBranch).settings(seed: seed)) }
            },
            Series("a repair spreads no disputed password or peer URL", ceilings: [.unprovenMember: 12, .disputedPasswords: 4]) {
                findings in
                for seed in UInt64(1)...12 { findings.run(JoiningPlan.script(.disputedCopy).settings(seed: seed)) }
            },
            Series("a repair takes no peer URL that keeps its source from comparing", ceilings: [.unprovenMember: 4]) { findings in
                for seed in UInt64(1)...4 { findings.run(JoiningPlan.script(.misledSource).settings(seed: seed)) }
            },
            Series("a damaged leader sends no snapshot, and blames nobody") { findings in
                for seed in UInt64(1)...10 { findings.run(JoiningPlan.script(.damagedLeader).settings(seed: seed)) }
            },
            Series("an alarm for a damaged follower ends, and a database that is ahead of its log is replaced") { findings in
                for script: JoiningPlan.Script in [.damagedFollower, .databaseAhead] {
                    for seed in UInt64(1)...10 { findings.run(JoiningPlan.script(script).settings(seed: seed)) }
                }
            },
            Series("a voter with a damaged log that a recovery has removed joins again once its directory is gone") { findings in
                for seed: UInt64 in 1...5 { findings.run(JoiningPlan.script(.damagedOneOfTwo).settings(seed: seed)) }
            },
            Series(
                "an operator's mistakes mix no clusters, and lose no last copy", ceilings: [.severalClusters: 48, .lostRecords: 6], mistakes
            ),
            Series(
                "members that lose all their machines come back from their bucket with every write that it had",
                ceilings: [.severalClusters: 48, .gapInBackup: 3], restores),
            Series(
                "nobody founds while the first write of a cluster may still be on its way to the bucket", ceilings: [.severalClusters: 3]
            ) { findings in
                for seed: UInt64 in [57, 117, 125] { findings.run(JoiningPlan.restores.settings(seed: seed)) }
            },
            Series("without auto, a member that has lost entries elects no leader that lacks them", ceilings: [.lostRecords: 70]) {
                findings in
                let scripts: [JoiningPlan.Script] = [
                    .lostSectorByHand, .lostSectorBesideGo, .emptiedMember, .emptiedMemberBesideGo, .emptiedFounder,
                    .emptiedFounderBesideGo, .halfFilledFounder,
                ]
                for script in scripts {
                    let runs: [SimulationCounts] = (UInt64(1)...10).map { findings.run(JoiningPlan.script(script).settings(seed: $0)) }
                    findings.expect("healed clusters of \(script)", \.healedClusters, in: runs, atLeast: 10)
                }
            },
            Series("without auto, members that lose entries at random keep every promise, and serve again", ceilings: [.lostRecords: 36]) {
                findings in
                let runs: [SimulationCounts] = (UInt64(1)...36).map { findings.run(JoiningPlan.byHand.settings(seed: $0)) }
                findings.expect("doubts that were settled", \.settledDoubts, in: runs, atLeast: 36)
            },
            Series("without auto, neither a forgotten force nor a second bootstrap costs a write", ceilings: [.severalClusters: 10]) {
                findings in
                for seed in UInt64(1)...10 {
                    findings.run(JoiningPlan.script(.forceByHand).settings(seed: seed))
                    let counts: SimulationCounts = findings.run(JoiningPlan.script(.secondBootstrap).settings(seed: seed))
                    findings.expect(counts.splitsReported == 1, "seed \(seed): nobody reports the two clusters")
                }
            },
            Series(
                "without auto, an operator's mistakes mix no clusters, and lose no last copy",
                ceilings: [.severalClusters: 24, .lostRecords: 12]
            ) { findings in
                let runs: [SimulationCounts] = (UInt64(1)...24).map { findings.run(JoiningPlan.mistakesByHand.settings(seed: $0)) }
                findings.expect("reports of two clusters", \.splitsReported, in: runs, atLeast: 24)
                find([(.ignoreOrigins, "equal data"), (.overlookOtherCluster, "two clusters")], in: .mistakesByHand, &findings)
            },
            Series("a database whose creation was interrupted counts as none") { $0.run(JoiningPlan.random.settings(seed: 700)) },
        ]
    }

    private static func interruptions(_ findings: inout Findings) {
        let steps = findings.run(JoiningPlan.interrupt(step: .max, .crashAll).settings(seed: 1)).joiningSteps
        findings.expect(steps >= 14, "an installation has only \(steps) steps")
        var runs: [SimulationCounts] = []
        for step in 0..<steps {
            for blow in JoiningPlan.Blow.all + [.failPower(afterOperations: 3 + step)] {
                let counts = findings.run(JoiningPlan.interrupt(step: step, blow).settings(seed: 1), "\(blow) after step \(step)")
                runs.append(counts)
                if case .loseDisk = blow { continue }
                let isUnaided = counts.healedClusters == 1 && counts.recoveries + counts.founderRestarts == 0
                findings.expect(isUnaided, "\(blow) after step \(step): the installation does not end by itself")
            }
        }
        findings.expect("recoveries", \.recoveries, in: runs, atLeast: 1)
        findings.expect("learners that leave a lost cluster", \.supersededLearners, in: runs, atLeast: 1)
    }

    private static func lostDisks(_ findings: inout Findings) {
        let runs = (UInt64(1)...96).map { findings.run(JoiningPlan.random.settings(seed: $0)) }
        findings.expect("healed clusters", \.healedClusters, in: runs, atLeast: 64)
        findings.expect("lost disks", \.lostDisks, in: runs, atLeast: 96)
        findings.expect("removals of former selves", \.removals, in: runs, atLeast: 48)
        findings.expect("logs that were set aside", \.logsSetAside, in: runs, atLeast: 8)
        findings.expect("lost sectors of logs", \.lostLogSectors, in: runs, atLeast: 8)
    }

    private static func mistakes(_ findings: inout Findings) {
        // The rare run: a new cluster is forced before it has its root user.
        let runs: [SimulationCounts] = (Array(UInt64(1)...47) + [1_000_009]).map { findings.run(JoiningPlan.mistakes.settings(seed: $0)) }
        findings.expect("restores and recoveries", \.restores, in: runs, atLeast: 144)
        findings.expect("moves", \.moves, in: runs, atLeast: 24)
        findings.expect("reports of two clusters", \.splitsReported, in: runs, atLeast: 48)
        findings.expect("refused starts", \.refusedStarts, in: runs, atLeast: 8)
        let bugs: [(PlantedBug, String)] = [
            (.ignoreOrigins, "equal data"), (.overlookOtherCluster, "two clusters"), (.giveWayToOtherCluster, "last copy"),
            (.restoreWithoutGate, "gate"), (.forgetRootPassword, "gate"), (.forgetRaise, "revisions"), (.sendRaiseToAll, "Go members"),
        ]
        find(bugs, in: .mistakes, &findings)
    }

    private static func restores(_ findings: inout Findings) {
        let runs: [SimulationCounts] = (UInt64(1)...48).map { findings.run(JoiningPlan.restores.settings(seed: $0)) }
        findings.expect("clusters that came back each time", \.healedClusters, in: runs, atLeast: 44)
        findings.expect("restores", \.restores, in: runs, atLeast: 144)
        findings.expect("power failures during a restore", \.interruptedRestores, in: runs, atLeast: 48)
        findings.expect("pruned files", \.prunedFiles, in: runs, atLeast: 240)
        findings.expect("reports of a continued history", \.splitsReported, in: runs, atLeast: 24)
        let bugs: [(PlantedBug, String)] = [
            (.openWithoutBackup, "gate"), (.believeSilence, "restored writes"), (.takeUnreadBucketForEmpty, "restored writes"),
            (.forgetGateInBackup, "healing"),
        ]
        find(bugs, in: .restores, &findings)
    }

    /// - Parameter bugs: each with the checker that has to find it.
    private static func find(_ bugs: [(PlantedBug, String)], in plan: JoiningPlan, _ findings: inout Findings) {
        for (bug, checker) in bugs {
            let isFound: Bool = (UInt64(1)...48).contains { seed in
                var settings: SimulationSettings = plan.settings(seed: seed)
                settings.bug = bug
                return Simulation(settings).run().violation?.checker == checker
            }
            findings.expect(isFound, "the checker \"\(checker)\" does not find \(bug)")
        }
    }

    private static func harm(_ findings: inout Findings) {
        // The rare runs: a learner with a damaged log loses its place; a compacted row is malformed; damage hides the last rows;
        // a voter is repaired and goes down between two surveys; damage hides all buckets but that of authentication;
        // a copy brings a wrong lease.
        let seeds: [UInt64] = Array(1...80) + [5595, 900_440, 900_887, 681_882_478, 941_899, 1_300_658]
        let runs: [SimulationCounts] = seeds.map { findings.run(JoiningPlan.harm.settings(seed: $0)) }
        findings.expect("healed clusters", \.healedClusters, in: runs, atLeast: 72)
        findings.expect("repairs", \.repairs, in: runs, atLeast: 80)
        findings.expect("databases that were damaged beside another one", \.concurrentDamages, in: runs, atLeast: 80)
        findings.expect("logs that were set aside", \.logsSetAside, in: runs, atLeast: 20)
        findings.expect("unreadable sectors", \.unreadableSectors, in: runs, atLeast: 20)
        findings.expect("members that the operator has replaced", \.replacements, in: runs, atLeast: 10)
        findings.expect("checks of hashes", \.hashChecks, in: runs, atLeast: 80)
        findings.expect("logins", \.logins, in: runs, atLeast: 80)
    }
}
