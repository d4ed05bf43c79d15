// The simulated host of a member with `--initial-cluster-state=auto`, on its way from an empty disk to a vote. `StartDecision` and
// `ClusterSearch` decide, and `MemberFiles` changes the files, as in the server.

import EtcdBase
import EtcdCondition
import EtcdFileIO
import EtcdMember
import EtcdMembership
import EtcdRaft
import EtcdRaftMessages
import EtcdReplica
import EtcdSimulatedDisk
import EtcdWAL

extension Simulation {
    static let joiningToken = "simulated"
    static let joiningTraits = MemberTraits(learnersMax: 1, wantsVote: true)
    static let roundPause = VirtualTime.milliseconds(500)

    var listedMembers: [ListedMember] { members.map(\.listed) }

    private func randomNumber() -> UInt64 { UInt64.random(in: 1...UInt64.max, using: &rng) }

    /// Starts the process, which runs the member if it has a sound log, and searches otherwise.
    func launch(_ member: SimulatedMember, policy: DoubtPolicy = .ask) throws(Violation) {
        guard !member.isUp else { return }
        if member.disk.powerIsOff { member.disk = member.disk.crash(seed: rng.next()) }
        try starting(member) {
            let note = try member.files.note()
            (member.marks.gate, member.marks.hasNeverAsked) = (nil, note == .learner)
            if case .founder(let voters) = note { member.marks.gate = FounderGate(listedVoters: voters) }
            var chosen = bootstrapSettings(member)
            chosen.doubtPolicy = exchange(&member.marks.skipsWaiting, with: false) || settings.bug == .ignoreDoubt ? .ignore : policy
            let outcome = try member.files.start(chosen, didSetAside: { _ in }, bootstrap: { try bootstrap(member, $0) })
            if case .searching(_?) = outcome, member.marks.hasLostRecords { member.marks.isSpoilt = true }
            member.marks.hasCopy = try member.files.newestCopy() != nil
            switch outcome {
            case .running:
                if member.marks.isSpoilt { throw Violation(checker: "healing", text: "\(member.name) runs with a damaged log") }
            case .searching(let damage?) where !member.marks.isSpoilt:
                throw Violation(checker: "healing", text: "\(member.name) gives up sound files: \(damage)")
            case .searching(let damage): beginSearch(member, hasDamagedLog: damage != nil)
            case .inDoubt(let log): askVoters(about: log, of: member)
            case .stayingOut: throw Violation(checker: "healing", text: "\(member.name) stays out, but no operator has removed it")
            }
        }
    }

    private func beginSearch(_ member: SimulatedMember, hasDamagedLog: Bool) {
        if !hasDamagedLog { forgetID(of: member) }
        var search = ClusterSearch.Settings(
            local: member.listed, listed: listedMembers, mayFound: true, token: Self.joiningToken, traits: Self.joiningTraits,
            electionTimeout: .seconds(1))
        search.hasDamagedLog = hasDamagedLog
        if member.marks.hasCopy, settings.bug != .overlookCopies { search.obstacle = "has set data aside" }
        member.incarnation += 1
        member.search = ClusterSearch(search, number: randomNumber(), now: clock(member))
        record("\(member.name) searches")
        askAround(member)
    }

    func standing(of member: SimulatedMember) -> Standing? {
        guard let state = member.state else { return member.search?.standing ?? member.doubt?.standing }
        let view = ClusterView(
            id: state.membership.clusterID, members: state.membership.members, leader: state.raftStatus.lead, admits: member.isVoter)
        let isEmpty = member.marks.hasNeverAsked && !member.isVoter && !state.holdsClientWrite
        var standing = Standing(
            name: member.name, number: member.id, holding: isEmpty ? .nothing : .cluster(view), traits: Self.joiningTraits)
        standing.log = state.replica.logStanding
        standing.heard = member.doorkeeper?.traits ?? [:]
        if member.marks.hasCopy, settings.bug != .overlookCopies { standing.obstacle = "has set data aside" }
        return standing
    }

    /// A message for a former member still reaches its peer URL.
    func overhear(_ message: Message, from source: SimulatedMember) {
        guard let slot = checkers.histories.slots[message.to], !network.isCut(source.slot, slot) else { return }
        members[slot].search?.heardRaft(from: message.from)
    }

    // MARK: Without data

    private func askAround(_ member: SimulatedMember) {
        askForStandings(of: member.search?.targets ?? [], by: member) { [self] heard in
            var answers = heard
            if settings.bug == .takeSilenceForNoData {
                for other in listedMembers where answers[other] == nil {
                    answers[other] = Standing(name: other.name, number: 1, holding: .nothing, traits: Self.joiningTraits)
                }
            }
            switch member.search?.decide(answers, now: clock(member)) {
            case .found(let gate): try found(member, gate)
            case .ask(let voter, let cluster, let request): try ask(voter, of: cluster, request, for: member)
            case .wait(let reason): pause(member, reason)
            case nil: break
            }
        }
    }

    private func pause(_ member: SimulatedMember, _ reason: String) {
        record("\(member.name) waits: \(reason)")
        later(on: member, after: Self.roundPause) { [self] in askAround(member) }
    }

    private func found(_ member: SimulatedMember, _ gate: FounderGate) throws(Violation) {
        try checkers.histories.founds(member.name)
        counts.foundings += 1
        if joining.haveClientsBegun { return joining.isHistoryLost = true }
        (member.marks.gate, member.marks.hasNeverAsked, member.existingCluster) = (gate, false, nil)
        member.clusterToken = hexadecimal(randomNumber())
        try startFirstLog(member, .founder(votersAwaited: gate.votersAwaited), "founds a cluster")
    }

    private func ask(_ voter: ListedMember, of cluster: ClusterID, _ request: JoinRequest, for member: SimulatedMember) throws(Violation) {
        if settings.bug == .takeFormerID, case .admission(let former?) = request.wish {
            return try join(member, ExistingCluster(id: cluster, members: [ClusterMember(id: former, peerURLs: [])], localID: former))
        }
        send(request, to: voter, of: cluster, from: member) { [self] answer in
            member.search?.answered(answer, freshNumber: randomNumber())
            guard case .granted(let all) = answer else { return pause(member, answer.map { "\($0)" } ?? "no answer") }
            if request.wish == .assurance { return setAside(member, as: .damaged(reason: "simulated")) }
            try join(member, ExistingCluster(id: cluster, members: all, localID: request.number))
        }
    }

    private func join(_ member: SimulatedMember, _ cluster: ExistingCluster) throws(Violation) {
        (member.marks.gate, member.marks.hasNeverAsked, member.existingCluster) = (nil, true, cluster)
        try startFirstLog(member, .learner, "joins as a learner")
    }

    private func startFirstLog(_ member: SimulatedMember, _ note: StandingNote, _ text: String) throws(Violation) {
        member.search = nil
        reached(text, by: member)
        try starting(member) {
            try member.files.write(note)
            try bootstrap(member)
        }
    }

    private func setAside(_ member: SimulatedMember, as note: StandingNote) {
        reached("sets its data aside", by: member)
        guard change(member, { _ = try $0.setAside(as: note) }) else { return }
        counts.logsSetAside += 1
        member.marks.hasCopy = true
        startOver(member)
    }

    /// - Returns: false if the disk has failed, and the process has ended.
    func change(_ member: SimulatedMember, _ body: (MemberFiles) throws -> Void) -> Bool {
        do {
            try body(member.files)
            return true
        } catch {
            exit(member, "\(error)")
            return false
        }
    }

    /// Ends the process. The next one needs another ID.
    func startOver(_ member: SimulatedMember) {
        stop(member)
        forgetID(of: member)
        scheduleRestart(member)
    }

    private func forgetID(of member: SimulatedMember) {
        for other in members { other.connections[member.id] = nil }
        network.forgetLinks(of: member.slot)
        (member.id, member.marks) = (0, JoiningMarks(hasCopy: member.marks.hasCopy))
    }

    // MARK: With a log

    /// To be called when the member has been started from its disk.
    func began(_ member: SimulatedMember, in cluster: ClusterID) throws(Violation) {
        try checkers.histories.started(member.id, in: member.slot)
        if cluster != joining.clusterID, !joining.earlierClusters.contains(cluster) {
            joining.earlierClusters.insert(joining.clusterID)
            joining.clusterID = cluster
            let histories = checkers.histories
            checkers = Checkers()
            checkers.histories = histories
        }
        member.lostVoters = []
        member.doorkeeper = Doorkeeper(token: Self.joiningToken, learnersMax: 1, trustsPeers: false, listed: listedMembers)
        // Short enough that learners lose their places during faults.
        member.doorkeeper?.silenceMax = .seconds(4)
        later(on: member, after: Self.roundPause) { [self] in try lookAfter(member) }
    }

    private func lookAfter(_ member: SimulatedMember) throws(Violation) {
        guard let state = member.state else { return }
        member.doorkeeper?.observe(state.joinSituation)
        if member.isVoter { member.marks.wasVoter = true }
        if member.marks.hasLostRecords { noteCatchingUp(member) }
        if member.marks.gate?.opens(with: state.membership) == true {
            guard change(member, { try $0.removeNote() }) else { return }
            member.marks.gate = nil
            reached("opens its gate", by: member)
        }
        if member.isVoter, member.marks.gate == nil { beginClients() }
        if members.contains(where: { !network.isCut($0.slot, member.slot) && $0.state?.membership.removed.contains(member.id) == true }) {
            if member.marks.wasVoter { throw Violation(checker: "healing", text: "the voter \(member.name) has its log, but is removed") }
            return setAside(member, as: .evicted)
        }
        let again = { [self] in later(on: member, after: Self.roundPause) { [self] in try lookAfter(member) } }
        if member.isVoter { return again() }
        askForStandings(of: listedMembers.filter { $0 != member.listed }, by: member) { [self] answers in
            guard standing(of: member)?.holding == .nothing, Standing.supersede(state.membership.clusterID, Array(answers.values)) else {
                return askForPromotion(member, among: listedMembers.filter { answers[$0]?.cluster?.admits == true }, then: again)
            }
            try checkers.histories.decidesToDeleteLog(of: member.id)
            guard change(member, { try $0.write(.superseded) }) else { return }
            checkers.histories.deletedLog(of: member.id)
            counts.supersededLearners += 1
            startOver(member)
            reached("starts afresh", by: member)
        }
    }

    private func askForPromotion(_ member: SimulatedMember, among voters: [ListedMember], then end: @escaping () -> Void) {
        guard member.state?.membership.local?.isStarted == true, let voter = voters.randomElement(using: &rng) else { return end() }
        request(.readIndex, of: member) { [self] response in
            guard case .current(.success) = response, let membership = member.state?.membership else { return end() }
            if member.marks.hasNeverAsked {
                guard change(member, { try $0.removeNote() }) else { return }
                member.marks.hasNeverAsked = false
                reached("asks for its promotion", by: member)
            }
            let request = JoinRequest(
                .promotion(members: membership.members.map(\.id)), asker: member.listed, number: member.id, token: Self.joiningToken,
                traits: Self.joiningTraits)
            send(request, to: voter, of: membership.clusterID, from: member) { _ in end() }
        }
    }
}

extension SimulatedMember {
    var files: MemberFiles { MemberFiles(DataDirectory("d"), disk) }
    var listed: ListedMember { ListedMember(name: name, peerURLs: [peerURL]) }
    /// Whether its process runs, be it only to search.
    var isUp: Bool { isRunning || search != nil || doubt != nil }
    var isVoter: Bool { state?.membership.local?.isLearner == false }
}
