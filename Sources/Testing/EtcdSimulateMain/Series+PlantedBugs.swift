// Proves that the checkers work: each planted bug must be found by the checker that was made for it.

import EtcdSimulation

extension Series {
    private static let seedsMax: UInt64 = 40

    /// The first seed to try is one that found the bug. After changes of the random faults, one of the next seeds will find it.
    private static let searches: [(bug: PlantedBug, checker: String, members: Int, firstSeed: UInt64)] = [
        (.acknowledgeBeforeSync, "durability", 3, 5),
        (.forgetVote, "durability", 3, 4),
        (.countRefusedVote, "election safety", 5, 1),
        (.countRefusedVote, "leader completeness", 5, 1),
        (.loseEntry, "state machine safety", 3, 1),
        (.loseEntry, "log matching", 3, 16),
        (.applyTwice, "state equality", 3, 4),
        (.readWithoutReadIndex, "linearizability", 3, 3),
        (.expireEarly, "lease time", 3, 2),
        (.respondWithoutProposal, "no acknowledged write lost", 3, 1),
        (.renewAtFollower, "lease time", 3, 3),
        (.shareLock, "mutual exclusion", 3, 6),
        (.missWatchEvent, "watch", 3, 1),
        (.repeatWatchEvent, "watch", 3, 1),
        (.reorderWatchEvents, "watch", 3, 1),
        (.resumeWatchLate, "watch", 3, 1),
        (.progressBeforeEvents, "watch", 3, 1),
        (.forgetReplacedStore, "watch", 3, 127),
        (.returnUnnoticed, "monotonicity", 3, 4),
        (.staysCutOff, "liveness", 3, 4),
        (.respondWithoutRemoval, "membership", 3, 1),
        (.changeMembersWithoutPermission, "access control", 3, 6),
        (.lockWithoutPermission, "access control", 3, 19),
        (.checkPermissionOnArrival, "access control", 3, 7),
        (.acceptEndedTokens, "access control", 3, 3),
        (.forgetLogins, "access control", 3, 1),
        (.keepRevokedWatches, "access control", 3, 1),
    ]

    /// These bugs show only in a certain situation.
    private static let scenarioSearches: [(bug: PlantedBug, checker: String, scenario: Scenario)] = [
        (.forwardBoundProposals, "no write applied twice", .frozenLeader),
        (.forgetLeaseExtension, "lease time", .rejectedMajority),
        (.grantPreVotesBesideLeader, "stable leadership", .rejectedMinority),
        (.commitBeforeSync, "stored state", .stalledLog),
        (.acknowledgeWithReceipts, "durability", .stalledLog),
        (.ignoreDistances, "handover", .distantSuccessor),
        (.hideFindings, "diagnosis", .partialFailures),
    ]

    static var plantedBugs: [Series] { randomSearches + scriptedSearches + memorySearches }

    private static var memorySearches: [Series] {
        let bugs: [(PlantedBug, String)] = [
            (.keepEntriesLoaded, "memory"), (.ignoreLogQueue, "memory"), (.ignoreDatabaseBacklog, "memory"), (.loseLogReads, "liveness"),
        ]
        return bugs.map { bug, checker in
            Series("the planted bug \(bug) is found by the checker of \(checker)") { findings in
                let isFound: Bool = (1...seedsMax).contains { seed in
                    var settings: SimulationSettings = .confined(seed: seed)
                    settings.bug = bug
                    return Simulation(settings).run().violation?.checker == checker
                }
                findings.expect(isFound, "not found in \(seedsMax) seeds")
            }
        }
    }

    private static var scriptedSearches: [Series] {
        scenarioSearches.map { bug, checker, scenario in
            Series("the planted bug \(bug) is found by the checker of \(checker)") { findings in
                let isFound: Bool = (1...seedsMax).contains { seed in
                    var settings: SimulationSettings = scenario.settings(seed: seed)
                    settings.bug = bug
                    return Simulation(settings).run().violation?.checker == checker
                }
                findings.expect(isFound, "not found in \(seedsMax) seeds of \(scenario)")
            }
        }
    }

    private static var randomSearches: [Series] {
        searches.map { bug, checker, members, firstSeed in
            Series("the planted bug \(bug) is found by the checker of \(checker)") { findings in
                let isFound = (firstSeed..<firstSeed + seedsMax).contains { seed in
                    var settings = SimulationSettings.varied(seed: seed)
                    (settings.members, settings.bug, settings.tokenKind) = (members, bug, bug.tokenKind)
                    settings.hasRivalCandidates = checker == "election safety"
                    return Simulation(settings).run().violation?.checker == checker
                }
                findings.expect(isFound, "not found in \(seedsMax) seeds from \(firstSeed) on")
            }
        }
    }
}
