import Testing

@testable import EtcdSimulation

/// Proves that the checkers work: each planted bug must be found by the checker that was made for it.
@Suite("Planted bugs")
struct PlantedBugTests {
    private static let seedsMax: UInt64 = 40

    /// The first violation that `checker` finds in `seedsMax` seeds from `first` on.
    private func violation(_ bug: PlantedBug, _ checker: String, members: Int, from first: UInt64) -> Violation? {
        for seed in first..<first + Self.seedsMax {
            var settings = SimulationSettings.varied(seed: seed)
            settings.members = members
            settings.bug = bug
            settings.hasRivalCandidates = checker == "election safety"
            settings.tokenKind = bug.tokenKind
            if let found = Simulation(settings).run().violation, found.checker == checker { return found }
        }
        return nil
    }

    /// The last number is the first seed to try, which found the bug when this was written. After changes of the random faults,
    /// one of the next seeds will find it.
    @Test(
        "each planted bug is found by its checker",
        arguments: [
            (PlantedBug.acknowledgeBeforeSync, "durability", 3, 5),
            (.forgetVote, "durability", 3, 4),
            (.countRefusedVote, "election safety", 5, 1),
            (.countRefusedVote, "leader completeness", 5, 55),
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
            (.changeMembersWithoutPermission, "access control", 3, 50),
            (.lockWithoutPermission, "access control", 3, 19),
            (.checkPermissionOnArrival, "access control", 3, 7),
            (.acceptEndedTokens, "access control", 3, 3),
            (.forgetLogins, "access control", 3, 1),
            (.keepRevokedWatches, "access control", 3, 1),
        ])
    func bites(bug: PlantedBug, checker: String, members: Int, seed: UInt64) {
        #expect(violation(bug, checker, members: members, from: seed) != nil)
    }
}
