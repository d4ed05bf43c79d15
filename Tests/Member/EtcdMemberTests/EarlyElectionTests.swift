import EtcdBase
import EtcdRaft
import Testing

@testable import EtcdMember

@Suite("Campaigns after the leader has refused a connection")
struct EarlyElectionTests {
    /// The milliseconds at which a member campaigns, if it has this status from the beginning.
    private func campaigns(rank: Int = 0, _ status: RaftBasicStatus, isContested: Bool = false) -> [Double] {
        var (election, now, found) = (EarlyElection(electionTimeout: .seconds(1)), Instant.seconds(10), [Double]())
        election.begin(RaftBasicStatus(id: 2, term: 4, lead: 1), rank: rank, of: 2, now: now)
        if isContested { election.voteRefused(in: status.term) }
        while let delay = election.delay(from: now) {
            now = now + delay
            if election.isDue(status, now: now) { found.append((now - .seconds(10)) / .milliseconds(1)) }
        }
        #expect(!election.isUnderWay(at: .seconds(11)))
        return found
    }

    @Test("voters take turns, repeat their pre-votes less and less often, and stop after an election timeout")
    func turns() throws {
        let status = RaftBasicStatus(id: 2, term: 4, vote: 1)
        let first = campaigns(status)
        #expect(first.first == 2.5 && campaigns(rank: 1, status).first == 12.5)
        #expect((6...11).contains(first.count) && first.allSatisfy { $0 < 1000 })
    }

    @Test("a leader ends them")
    func leader() { #expect(campaigns(RaftBasicStatus(id: 2, term: 4, lead: 1)).isEmpty) }

    @Test("an election that has begun is disturbed only after split votes")
    func election() throws {
        #expect(campaigns(RaftBasicStatus(id: 2, term: 5, vote: 3), isContested: true).isEmpty)
        #expect(campaigns(RaftBasicStatus(id: 2, term: 5, vote: 2)).isEmpty)
        #expect(try #require(campaigns(RaftBasicStatus(id: 2, term: 5, vote: 2), isContested: true).first) >= 50)
    }
}
