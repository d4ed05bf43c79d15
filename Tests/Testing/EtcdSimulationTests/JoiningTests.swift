import Testing

@testable import EtcdSimulation

/// Each step of an installation, and more random runs, are in `simulate --suite`.
@Suite("Simulated members that found and join by themselves")
struct JoiningTests {
    private func run(_ plan: JoiningPlan, seed: UInt64 = 1, bug: PlantedBug? = nil) -> SimulationResult {
        var settings = plan.settings(seed: seed)
        settings.bug = bug
        return Simulation(settings).run()
    }

    @Test(
        "a cluster heals by itself while a majority keeps its data",
        arguments: [
            (JoiningPlan.Script.founderCutOff, 1), (.damagedLog, 1), (.deletedLog, 1), (.twoOfFive, 2), (.silentLearner, 2),
            (.stalledLearner, 1),
        ])
    func heals(script: JoiningPlan.Script, replaced: Int) {
        let result = run(.script(script)), counts = result.counts
        #expect(result.violation == nil)
        #expect(counts.healedClusters == 1 && counts.foundings == 1 && counts.removals == replaced && counts.recoveries == 0)
        #expect(counts.evictedLearners == (script == .silentLearner ? 1 : 0))
    }

    @Test("only the loss of all data leads to another cluster", arguments: [JoiningPlan.Script.twoOfThree, .onlyCopyLeft, .allDisks])
    func foundsAgain(script: JoiningPlan.Script) {
        let result = run(.script(script))
        #expect(result.violation == nil)
        #expect(result.counts.healedClusters == 0 && result.counts.foundings == (script == .allDisks ? 2 : 1))
    }

    @Test("the survivor of two voters keeps a write whose commit it has not heard of")
    func survivor() {
        let result = run(.script(.survivorOfTwo))
        #expect(result.violation == nil)
        #expect(result.counts.healedClusters == 1 && result.counts.recoveries == 1)
    }

    @Test("a voter that only seems to be such a survivor refuses the recovery, and the cluster heals by itself")
    func laggingSurvivor() {
        let result = run(.script(.laggingSurvivor))
        #expect(result.violation == nil)
        #expect(result.counts.healedClusters == 1 && result.counts.refusedRecoveries == 1 && result.counts.recoveries == 0)
    }

    @Test("a member that has lost a sector of its log waits for the voters, and keeps its ID")
    func lostSector() {
        let result = run(.script(.lostSector))
        #expect(result.violation == nil)
        #expect(result.counts.healedClusters == 1 && result.counts.settledDoubts > 0 && result.counts.removals == 0)
    }

    @Test("the advice replaces a damaged voter although a damaged learner has the only place for its successor")
    func damagedLearner() {
        let result = run(.script(.damagedLearner))
        #expect(result.violation == nil)
        #expect(result.counts.healedClusters == 1 && result.counts.replacements == 3)
    }

    @Test("a sound member that two wrong ones outvote keeps its data, with and without repairs", arguments: [1, 2] as [UInt64])
    func outvoted(seed: UInt64) { #expect(run(.script(.outvotedSoundMember), seed: seed).violation == nil) }

    @Test("a repair spreads no disputed password or peer URL", arguments: [1, 2] as [UInt64])
    func disputed(seed: UInt64) { #expect(run(.script(.disputedCopy), seed: seed).violation == nil) }

    @Test("a repair takes no peer URL that keeps its source from asking the other voter", arguments: [1, 2, 3, 4] as [UInt64])
    func misled(seed: UInt64) { #expect(run(.script(.misledSource), seed: seed).violation == nil) }

    @Test(
        "a cluster ends whole after a mistake",
        arguments: [
            (JoiningPlan.Script.forbiddingProxy, 0), (.returningVolume, 2), (.mixedUpDirectories, 0), (.forgottenForce, 0),
            (.unknownOrigin, 0),
        ])
    func mistakes(script: JoiningPlan.Script, replaced: Int) {
        let result = run(.script(script)), counts = result.counts
        #expect(result.violation == nil)
        #expect(counts.healedClusters == 1 && counts.foundings == 1 && counts.removals == replaced)
        #expect((counts.refusedStarts > 0) == (script == .mixedUpDirectories))
    }

    @Test("a random run keeps every promise, and its seed determines it")
    func random() {
        let (first, second) = (run(.random, seed: 2), run(.random, seed: 2))
        #expect(first.violation == nil && first.counts.lostDisks > 0)
        #expect(first.traceHash == second.traceHash)
    }

    @Test("random mistakes mix no clusters, and one recovery ends them")
    func randomMistakes() {
        let result = run(.mistakes, seed: 23), counts = result.counts
        #expect(result.violation == nil)
        #expect(counts.restores > 1 && counts.splitsReported > 0 && counts.healedClusters == 1)
    }

    @Test("members that lose all their machines restore themselves, also after a power failure in the middle")
    func restores() {
        let result = run(.restores, seed: 3), counts = result.counts
        #expect(result.violation == nil)
        #expect(counts.restores >= 3 && counts.interruptedRestores > 0 && counts.healedClusters == 1)
    }

    @Test(
        "the right checker finds each planted bug",
        arguments: [
            (PlantedBug.takeSilenceForNoData, JoiningPlan.Script.founderCutOff, "one cluster"),
            (.overlookCopies, .onlyCopyLeft, "one cluster"),
            (.ignoreDoubt, .lostSector, "leader completeness"),
            (.ignoreDoubt, .lostSectorByHand, "leader completeness"),
            (.ignoreDoubt, .emptiedMember, "leader completeness"),
            (.ignoreDoubt, .emptiedFounder, "leader completeness"),
            (.ignoreDoubt, .halfFilledFounder, "leader completeness"),
            (.voteBesideGo, .lostSectorBesideGo, "leader completeness"),
            (.voteBesideGo, .emptiedMemberBesideGo, "leader completeness"),
            (.takeFormerID, .founderCutOff, "own log"),
            (.keepFormerSelf, .founderCutOff, "healing"),
            (.recoverByForce, .laggingSurvivor, "state machine safety"),
            (.believeStatus, .forbiddingProxy, "healing"),
            (.forceAgain, .forgottenForce, "state machine safety"),
            (.forceAgain, .forceByHand, "state machine safety"),
            (.overlookMajority, .forceByHand, "state machine safety"),
            (.ignoreOrigins, .secondBootstrap, "equal data"),
        ])
    func plantedBugs(bug: PlantedBug, script: JoiningPlan.Script, checker: String) {
        #expect(run(.script(script), bug: bug).violation?.checker == checker)
    }
}
