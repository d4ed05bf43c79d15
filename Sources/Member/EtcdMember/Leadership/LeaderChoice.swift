// Decides when leadership moves because of `--leader-priority`, or by `Abdication`. Elections know of neither, so these cannot cost a leader.
//
// A follower knows its own health best. When it has been healthy and caught up for a while under a leader with a lower priority, it asks
// for leadership with Raft's own message, which a leader of Go etcd obeys, too. Members of Go etcd never ask, so a leader with priority
// 0 hands leadership to one of them by itself. A leader that is damaged, stalled or stopping hands over by other rules.
//
// Two things keep leadership from flapping. A member that has lost leadership, or has failed to take it, must pause, and longer each
// time. All members count this, because a member that crashes forgets. And the target of a `MoveLeader` request is left alone for a while.

import EtcdBase
import EtcdRaft
import EtcdRaftMessages

struct LeaderChoice {
    /// What this member knows now.
    struct Situation {
        var raft: RaftBasicStatus
        var applied: LogIndex
        /// Whether this member serves clients, and is neither damaged nor stalled nor stopping. A follower must not be about to stall.
        var isHealthy: Bool
        var voters: [MemberID]
        /// The other members that are connected, and since when.
        var connections: [MemberID: Instant]
        /// What the other members have last said.
        var roles: [MemberID: MemberRole]
        /// On a leader, the last entry of each follower that has responded lately and gets entries without delay.
        var matches: [MemberID: LogIndex] = [:]
        /// The highest commit index that a leader has sent.
        var knownCommit: LogIndex = 0
        var cluster: ClusterVitals = ClusterVitals()
    }

    enum Step: Equatable {
        case ask(leader: MemberID)
        case handOn(to: MemberID, for: HandoverReason = .priority)
    }

    /// A leader that an operator has chosen.
    private struct Hold {
        let leader: MemberID
        let until: Instant
        /// Set if the choice is only a guess: the former leader, and since when it is connected.
        var former: (id: MemberID, since: Instant)?
    }

    // The times are in election timeouts.

    /// How long a follower must have been fit to lead. Members that start together have connected by then.
    private static let settling = 5
    /// The same under a leader with priority 0, which should not lead for long.
    private static let shortSettling = 1
    /// The head start of each better follower: enough for its transfer to succeed or to be given up.
    private static let headStart = 2
    /// The pauses after the first setback and after further ones.
    private static let pauses = [5, 10, 20, 40, 80, 160]
    /// Setbacks are forgotten when there has been none for this long.
    private static let memory = 600
    /// How long the target of `MoveLeader` is left alone: long enough to stop the former leader.
    private static let holding = 60

    /// The context of a follower's request. Other requests for a transfer go to Raft unchecked.
    static let requestContext: Bytes = "LeaderPriority"
    /// The context with which `MsgTimeoutNow` tells its receiver that an operator has chosen it. Raft ignores it.
    static let moveContext: Bytes = "MoveLeader"
    /// The context of requests for votes after a transfer, as Raft defines it.
    private static let transferContext: Bytes = "CampaignTransfer"

    private let id: MemberID
    private let role: MemberRole
    private let timeout: Duration
    private var leadership: (leader: MemberID, term: Term) = (0, 0)
    private var lastTick: Instant?
    /// Since when this member has been fit for its next step.
    private var fitSince: Instant?
    /// Whoever has the entries up to `due` has caught up. They were committed one or two election timeouts ago.
    private var commits: (due: LogIndex, next: LogIndex, at: Instant)?
    private var setbacks: [MemberID: (count: Int, at: Instant)] = [:]
    /// The member for which a transfer was last begun. That counts as a setback until it leads.
    private var attempted: MemberID = 0
    private var hold: Hold?
    private var abdication: Abdication

    init(id: MemberID, role: MemberRole, electionTimeout: Duration) {
        self.id = id
        self.role = role
        timeout = electionTimeout
        abdication = Abdication(priority: role.leaderPriority, electionTimeout: electionTimeout)
    }

    // MARK: Steps

    /// Call this once per tick.
    mutating func tick(_ situation: Situation, now: Instant) -> Step? {
        observe(situation, now)
        if let step = abdicate(situation, now) { return step }
        let leader = situation.raft.lead
        guard isFit(situation), !isHeld(situation, now), let leaderRole = role(of: leader, situation) else {
            fitSince = nil
            return nil
        }
        let since = fitSince ?? now
        fitSince = since
        guard leader == id ? role.leaderPriority == 0 : role.leaderPriority > leaderRole.leaderPriority,
            now - since >= timeout * patience(under: leaderRole, situation)
        else { return nil }
        if leader == id { return handOn(situation, now) }
        if isPaused(id, now) { return nil }
        fitSince = nil
        // Our leaders count the attempts that they allow, and a refusal disturbs nobody.
        if !leaderRole.hasProtocol { attempt(id, now) }
        return .ask(leader: leader)
    }

    /// Whether this leader gives way to a follower that has asked.
    mutating func grants(_ follower: MemberID, _ situation: Situation, now: Instant) -> Bool {
        guard situation.raft.role == .leader, isFit(situation), !isHeld(situation, now), canTakeOver(follower, situation, now) else {
            return false
        }
        attempt(follower, now)
        return true
    }

    private mutating func handOn(_ situation: Situation, _ now: Instant) -> Step? {
        let targets = situation.voters.filter { situation.roles[$0]?.hasProtocol == false && canTakeOver($0, situation, now) }
        guard let target = targets.max(by: { situation.matches[$0] ?? 0 < situation.matches[$1] ?? 0 }) else { return nil }
        attempt(target, now)
        return .handOn(to: target)
    }

    private mutating func abdicate(_ situation: Situation, _ now: Instant) -> Step? {
        for (target, reason) in abdication.successors(situation, now: now) where isReady(target, situation, now) {
            if reason == .slowness, isHeld(situation, now) { continue }
            guard situation.raft.leadTransferee == 0 else { return nil }
            attempt(target, now)
            return .handOn(to: target, for: reason)
        }
        return nil
    }

    private func role(of member: MemberID, _ situation: Situation) -> MemberRole? { member == id ? role : situation.roles[member] }

    /// Without connections to a majority, a member would depose the leader and then lose the election.
    private func isFit(_ situation: Situation) -> Bool {
        let connected = situation.voters.count { $0 == id || situation.connections[$0] != nil }
        return situation.isHealthy && situation.raft.lead != 0 && situation.raft.leadTransferee == 0 && situation.voters.contains(id)
            && connected > situation.voters.count / 2 && situation.applied >= commits?.due ?? 0
    }

    private func canTakeOver(_ follower: MemberID, _ situation: Situation, _ now: Instant) -> Bool {
        situation.roles[follower]?.leaderPriority ?? 0 > role.leaderPriority && isReady(follower, situation, now)
            && !situation.reachesFewer(follower)
    }

    private func isReady(_ follower: MemberID, _ situation: Situation, _ now: Instant) -> Bool {
        guard let match = situation.matches[follower], situation.voters.contains(follower) else { return false }
        return situation.connections[follower] != nil && match >= commits?.due ?? 0 && !isPaused(follower, now)
    }

    /// How many election timeouts this member waits. Better followers go first, so that leadership moves only once.
    private func patience(under leader: MemberRole, _ situation: Situation) -> Int {
        let better = situation.voters.count { voter in
            guard situation.connections[voter] != nil, let theirs = situation.roles[voter], theirs.hasProtocol else { return false }
            return theirs.leaderPriority > leader.leaderPriority && (theirs.leaderPriority, voter) > (role.leaderPriority, id)
        }
        return (leader.leaderPriority == 0 ? Self.shortSettling : Self.settling) + better * Self.headStart
    }

    private mutating func observe(_ situation: Situation, _ now: Instant) {
        // A process that was paused knows nothing about the time between.
        if let lastTick, now - lastTick > timeout { fitSince = nil }
        lastTick = now
        if commits.map({ now - $0.at >= timeout }) ?? true {
            commits = (commits?.next ?? 0, max(situation.knownCommit, situation.raft.commit), now)
        }
        let (former, leader) = (leadership.leader, situation.raft.lead)
        guard leader != 0, (leader, situation.raft.term) != leadership else { return }
        (leadership, fitSince) = ((leader, situation.raft.term), nil)
        if leader == former { return }
        if leader == attempted { setbacks[leader]?.count -= 1 }
        attempted = 0
        abdication.leaderChanged(from: former, situation, now: now)
        if hold?.leader == former { hold = nil }
        if former != 0, !isRise(from: former, to: leader, situation) { recordSetback(former, now) }
    }

    private func isRise(from former: MemberID, to leader: MemberID, _ situation: Situation) -> Bool {
        role(of: leader, situation)?.leaderPriority ?? 1 > role(of: former, situation)?.leaderPriority ?? 1
    }

    // MARK: Setbacks

    private mutating func attempt(_ member: MemberID, _ now: Instant) {
        attempted = member
        recordSetback(member, now)
    }

    private mutating func recordSetback(_ member: MemberID, _ now: Instant) {
        setbacks = setbacks.filter { now - $0.value.at < timeout * Self.memory }
        setbacks[member] = ((setbacks[member]?.count ?? 0) + 1, now)
    }

    private func isPaused(_ member: MemberID, _ now: Instant) -> Bool {
        guard let (count, last) = setbacks[member], count > 0 else { return false }
        return now - last < timeout * Self.pauses[min(count, Self.pauses.count) - 1]
    }

    // MARK: The choice of an operator

    /// Call this on the leader when it begins the transfer of a `MoveLeader` request.
    mutating func operatorChose(_ target: MemberID, now: Instant) { hold = Hold(leader: target, until: now + timeout * Self.holding) }

    /// Passes the choice on to its target, which then refuses the requests of all followers.
    func mark(_ messages: inout [Message], now: Instant) {
        guard let hold, hold.former == nil, now < hold.until else { return }
        for position in messages.indices where messages[position].type == .timeoutNow && messages[position].to == hold.leader {
            messages[position].context = Self.moveContext
        }
    }

    /// Call this with each vote request and each `MsgTimeoutNow`, before Raft gets it.
    mutating func electionBegins(_ message: Message, _ situation: Situation, now: Instant) {
        switch message.type {
        case .timeoutNow where message.context == Self.moveContext: operatorChose(id, now: now)
        case .timeoutNow: guessChoice(of: id, situation, now)
        case .vote where message.context == Self.transferContext: guessChoice(of: message.from, situation, now)
        default: break
        }
    }

    /// A member of Go etcd neither passes a choice on nor defends it. So a transfer from or to one counts as an operator's, unless it
    /// raises the priority, or the former leader turns out to have stopped.
    private mutating func guessChoice(of target: MemberID, _ situation: Situation, _ now: Instant) {
        let former = situation.raft.lead
        guard let since = situation.connections[former], !isRise(from: former, to: target, situation),
            [former, target].contains(where: { situation.roles[$0]?.hasProtocol == false })
        else { return }
        hold = Hold(leader: target, until: now + timeout * Self.holding, former: (former, since))
    }

    private func isHeld(_ situation: Situation, _ now: Instant) -> Bool {
        guard let hold, hold.leader == situation.raft.lead, now < hold.until else { return false }
        return hold.former.map { situation.connections[$0.id] == $0.since } ?? true
    }
}
