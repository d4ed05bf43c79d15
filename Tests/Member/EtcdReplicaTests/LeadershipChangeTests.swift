import EtcdBase
import EtcdRaft
import EtcdRaftMessages
import EtcdReplica
import Testing

/// The consensus of one member. Saves finish at once, and the state machine is a list of entries.
private final class Node {
    var consensus: Consensus
    var applied: [Bytes] = []
    var refused: [RefusedProposal] = []

    init(_ id: MemberID, inflightMessages: Int) throws {
        var snapshot = Snapshot()
        snapshot.metadata.confState = ConfState(voters: [1, 2, 3])
        let raft = try RaftNode(
            RaftConfiguration(id: id, maxInflightMessages: inflightMessages, seed: id), storage: MemoryStorage(snapshot: snapshot))
        consensus = Consensus(raft: raft, applied: 0, catchUpEntries: 1000, readIndexSeed: id)
    }

    /// Runs until nothing is left to do. Returns the messages to other members.
    func process() throws -> [Message] {
        var messages: [Message] = []
        repeat {
            consensus.process(now: Instant(nanoseconds: 0))
            var out = ConsensusOutbox()
            swap(&out, &consensus.outbox)
            messages += out.peerMessages
            refused += out.refused
            for append in out.appends { consensus.appended(append.responses) }
            for committed in out.committed {
                for entry in committed.entries { try apply(entry) }
                consensus.entriesApplied(committed.entries.last?.index ?? 0, responses: committed.responses)
            }
        } while consensus.hasWork || !consensus.outbox.isEmpty
        return messages
    }

    private func apply(_ entry: Entry) throws {
        if entry.type == .normal {
            if !entry.data.isEmpty { applied.append(entry.data) }
        } else {
            _ = consensus.configurationChanged(try ConfChange(decoding: entry.data).asV2)
        }
    }
}

/// Three members and the messages between them, which arrive in order.
private final class Cluster {
    private var nodes: [MemberID: Node] = [:]
    private var messages: [Message] = []
    private(set) var undelivered: [Message] = []

    init(inflightMessages: Int = 512) throws {
        for id in MemberID(1)...3 { nodes[id] = try Node(id, inflightMessages: inflightMessages) }
        self[1].consensus.campaign()
        try settle()
    }

    subscript(id: MemberID) -> Node { nodes[id]! }

    func process(_ id: MemberID) throws { messages += try self[id].process() }

    func deliverNext() throws {
        let message = messages.removeFirst()
        self[message.to].consensus.receive(message)
        try process(message.to)
    }

    /// Delivers all messages, except those to `silent`.
    func settle(without silent: MemberID? = nil) throws {
        for id in MemberID(1)...3 { try process(id) }
        while let next = messages.first {
            if next.to == silent { undelivered.append(messages.removeFirst()) } else { try deliverNext() }
        }
    }

    /// Moves the last message to the front, so that it arrives next.
    func hurryLast() { messages.insert(messages.removeLast(), at: 0) }

    /// Moves the first message of this type to the front.
    /// - Returns: false if there is none.
    func hurry(_ type: MessageType) -> Bool {
        guard let index = messages.firstIndex(where: { $0.type == type }) else { return false }
        messages.insert(messages.remove(at: index), at: 0)
        return true
    }
}

@Suite("Proposals while leader and members change")
struct LeadershipChangeTests {
    /// After a crash, the member could otherwise become leader in the same term once more.
    @Test("a candidate requests votes only when its new term is durable")
    func candidacy() throws {
        let node = try Node(1, inflightMessages: 512)
        node.consensus.campaign()
        #expect(try node.process().map(\.type) == [.preVote, .preVote])
        node.consensus.receive(Message(type: .preVoteResponse, to: 1, from: 2, term: 1))
        node.consensus.process(now: Instant(nanoseconds: 0))
        var out = ConsensusOutbox()
        swap(&out, &node.consensus.outbox)
        let (appends, messages) = (out.appends, out.peerMessages)
        #expect(appends.map(\.hardState) == [HardState(term: 1, vote: 1)] && messages.isEmpty)
        // The election timeout does not run until then.
        for _ in 0..<100 { node.consensus.tick(now: Instant(nanoseconds: 0)) }
        #expect(try node.process().isEmpty)
        for append in appends { node.consensus.appended(append.responses) }
        #expect(try node.process().map(\.type) == [.vote, .vote])
        for _ in 0..<19 { node.consensus.tick(now: Instant(nanoseconds: 0)) }
        #expect(try node.process().map(\.type) == [.preVote, .preVote])
    }

    @Test("a proposal is not lost if its follower forwards it to a leader that has just lost leadership")
    func transfer() throws {
        let cluster = try Cluster()
        #expect(cluster[1].consensus.status.role == .leader)
        cluster[1].consensus.transferLeadership(to: 2)
        try cluster.process(1)
        while cluster[1].consensus.status.lead == 1 { try cluster.deliverNext() }
        #expect(cluster[1].consensus.status.lead == 0 && cluster[3].consensus.status.lead == 1)
        cluster[3].consensus.propose(Proposal(data: "late"))
        try cluster.process(3)
        cluster.hurryLast()
        try cluster.settle()
        #expect(cluster[2].consensus.status.role == .leader)
        for id in MemberID(1)...3 { #expect(cluster[id].applied == ["late"]) }
    }

    @Test("a leader that is to be removed transfers its leadership first", arguments: [MemberID(1), 3])
    func removalOfTheLeader(through proposer: MemberID) throws {
        let cluster = try Cluster()
        cluster[proposer].consensus.proposeConfigurationChange(ConfChange(id: 7, type: .removeNode, nodeID: 1))
        try cluster.settle()
        #expect(cluster[1].consensus.status.role == .follower)
        // If Raft has refused the change, the services of the proposing member propose it again.
        for proposal in cluster[1].refused { cluster[1].consensus.propose(proposal) }
        try cluster.settle()
        let leader = cluster[cluster[1].consensus.status.lead]
        #expect(leader.consensus.status.role == .leader && !leader.consensus.fullStatus.progress.contains(1))
    }

    @Test("the removal of the leader is not lost while clients write", arguments: [MemberID(1), 3])
    func earlyRemoval(through proposer: MemberID) throws {
        let cluster = try Cluster()
        cluster[1].consensus.propose(Proposal(data: "write"))
        try cluster.process(1)
        cluster[proposer].consensus.proposeConfigurationChange(ConfChange(id: 7, type: .removeNode, nodeID: 1))
        try cluster.process(proposer)
        if proposer != 1 { cluster.hurryLast() }
        // The next leader has the write, but does not know that it is committed.
        while !cluster.hurry(.timeoutNow) { try cluster.deliverNext() }
        while cluster[1].consensus.status.lead != 2 { try cluster.deliverNext() }
        for _ in 0..<3 {
            for node in [cluster[1], cluster[3]] {
                for proposal in node.refused { node.consensus.propose(proposal) }
                node.refused = []
            }
            try cluster.process(1)
            try cluster.process(3)
            _ = cluster.hurry(.propose)
            try cluster.settle()
        }
        #expect(!cluster[2].consensus.fullStatus.progress.contains(1))
    }

    @Test("only the leader of its term appends a bound proposal, and an unbound one goes on to the next leader")
    func boundProposals() throws {
        let cluster = try Cluster()
        let term = cluster[1].consensus.status.term
        func propose(_ name: String, to id: MemberID) {
            let entries = [Entry(term: term, data: Bytes("bound \(name)")), Entry(data: Bytes(name))]
            cluster[id].consensus.receive(Message(type: .propose, to: id, from: 3, entries: entries))
        }
        propose("in time", to: 1)
        try cluster.settle()
        cluster[1].consensus.transferLeadership(to: 2)
        propose("parked", to: 1)
        try cluster.settle()
        propose("late", to: 1)
        try cluster.settle()
        propose("next", to: 2)
        try cluster.settle()
        #expect(cluster[3].applied == ["bound in time", "in time", "parked", "late", "next"])
    }

    @Test("a bound proposal frees its room when its term ends, although others stay parked")
    func droppedBoundProposal() throws {
        let cluster = try Cluster()
        let term = cluster[1].consensus.status.term
        cluster[1].consensus.transferLeadership(to: 2)
        cluster[1].consensus.receive(Message(type: .propose, to: 1, from: 3, entries: [Entry(term: term, data: "a"), Entry(data: "b")]))
        let both = cluster[1].consensus.parkedBytes
        cluster[1].consensus.receive(Message(type: .appendResponse, to: 1, from: 2, term: term + 1))
        try cluster.process(1)
        let one = cluster[1].consensus.parkedBytes
        #expect(one > 0 && 2 * one == both)
    }

    /// Members of Go etcd forward changes at any time.
    @Test("a new leader keeps a change of the members until it has applied the entries from before its election")
    func earlyChange() throws {
        let cluster = try Cluster()
        cluster[1].consensus.propose(Proposal(data: "write"))
        try cluster.process(1)
        cluster[1].consensus.transferLeadership(to: 2)
        try cluster.process(1)
        // The next leader has the write, but does not know that it is committed.
        while !cluster.hurry(.timeoutNow) { try cluster.deliverNext() }
        while cluster[2].consensus.status.role != .leader { try cluster.deliverNext() }
        #expect(cluster[2].applied.isEmpty)
        let change = Entry(term: 0, index: 0, type: .confChange, data: ConfChange(id: 7, type: .removeNode, nodeID: 1).encoded())
        cluster[2].consensus.receive(Message(type: .propose, to: 2, from: 3, entries: [change]))
        try cluster.settle()
        #expect(cluster[2].applied == ["write"] && !cluster[2].consensus.fullStatus.progress.contains(1))
    }

    @Test("the second of two changes of the members at the same time is not lost")
    func simultaneousChanges() throws {
        let cluster = try Cluster()
        for id in MemberID(2)...3 {
            cluster[1].consensus.proposeConfigurationChange(ConfChange(id: id, type: .removeNode, nodeID: id))
        }
        try cluster.settle()
        #expect(cluster[1].refused.map(\.requestID) == [3])
        for proposal in cluster[1].refused { cluster[1].consensus.propose(proposal) }
        try cluster.settle()
        let left = cluster[1].consensus.fullStatus.progress
        #expect(left.contains(1) && !left.contains(2) && !left.contains(3))
    }

    @Test("a removed member learns the results of its writes that were under way")
    func removalOfAFollower() throws {
        let cluster = try Cluster()
        cluster[1].consensus.proposeConfigurationChange(ConfChange(id: 7, type: .removeNode, nodeID: 3))
        try cluster.process(1)
        cluster[3].consensus.propose(Proposal(data: "mine"))
        try cluster.process(3)
        try cluster.settle()
        #expect(!cluster[1].consensus.fullStatus.progress.contains(3))
        #expect(cluster[1].applied == ["mine"] && cluster[3].applied == ["mine"])
        // The leader sends it messages only for a limited time.
        for _ in 0..<30 { cluster[1].consensus.tick(now: Instant(nanoseconds: 0)) }
        let isDeparting = cluster[1].consensus.isDeparting(3)
        #expect(!isDeparting)
    }

    @Test("a removed member that lags does not get all missing entries in one message")
    func removalOfALaggingFollower() throws {
        let cluster = try Cluster(inflightMessages: 2)
        for _ in 0..<10 {
            cluster[1].consensus.propose(Proposal(data: Bytes([UInt8](repeating: 1, count: 400_000))))
            try cluster.settle(without: 3)
        }
        cluster[1].consensus.proposeConfigurationChange(ConfChange(id: 7, type: .removeNode, nodeID: 3))
        try cluster.settle(without: 3)
        let sizes = cluster.undelivered.map { message in message.entries.reduce(0) { $0 + $1.data.count } }
        #expect(sizes.contains { $0 > 400_000 } && sizes.allSatisfy { $0 <= 1 << 20 })
    }
}
