// All checkers of a run.

struct Checkers {
    var elections = ElectionSafety()
    var stability: StableLeadership = StableLeadership()
    var matching = LogMatching()
    var committed = CommittedLog()
    var completeness = LeaderCompleteness()
    var equality = StateEquality<String>()
    var summaries = StateEquality<StateSummary>()
    var monotonicity = Monotonicity()
    var durability = Durability()
    var reference = ReferenceStore()
    var responses = Linearizability()
    var leases = LeasePromises()
    var locks = MutualExclusion()
    var queues = QueuePromises()
    var watches = WatchCompleteness()
    var access = AccessControl()
    var shares = FairShares()
    var membership = MembershipChanges()
    var histories = MemberHistories()
}
