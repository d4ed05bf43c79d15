// A leader that has skipped an entry compares its data with those of two voters of Go etcd. The test speaks for them.

import EtcdBase
import EtcdCondition
import EtcdMVCC
import EtcdMembership
import EtcdMessages
import EtcdRaft
import EtcdRaftMessages
import EtcdReplica
import Testing

@testable import EtcdMember

@Suite("A skipped entry beside other releases")
struct SkippedEntryTests {
    /// Runs the member for a second, and answers all that it sends.
    /// - Returns: the number of hashes for which it has asked.
    @discardableResult
    private func run(_ host: HostedMember, step: UInt64 = 100_000_000, _ change: (inout DataSummary) -> Void = { _ in }) throws -> Int {
        var asked = 0
        for _ in 0..<10 {
            host.time += step
            try host.run([.tick(connections: [2: Instant(nanoseconds: 0), 3: Instant(nanoseconds: 0)])])
            while let state = host.state, !host.messages.isEmpty || !host.queries.isEmpty {
                let responses = exchange(&host.messages, with: []).filter { [.append, .heartbeat].contains($0.type) }.map { sent in
                    var response = Message(type: sent.type == .append ? .appendResponse : .heartbeatResponse, to: sent.from)
                    (response.from, response.term, response.context) = (sent.to, sent.term, sent.context)
                    response.index = sent.entries.last?.index ?? sent.index
                    return response
                }
                var summary = DataSummary(revision: state.view.latestRevision, authRevision: 1, hash: try state.view.hashKV(0))
                change(&summary)
                let answers = exchange(&host.queries, with: []).map { query -> MemberEvent in
                    guard case .hash = query.query else { return .peerAnswered(query, .digest(.refused(.unsupported))) }
                    asked += 1
                    return .peerAnswered(query, .hash(summary))
                }
                try host.run([.messages(responses)] + answers)
            }
        }
        return asked
    }

    private func leader() throws -> HostedMember {
        let host = try HostedMember(comparisonInterval: .seconds(3600))
        for id in [2, 3] as [MemberID] {
            let context = ClusterMember(id: id, peerURLs: ["http://m\(id):2380"]).json.encoded
            host.state?.replica.consensus.proposeConfigurationChange(ConfChange(type: .addNode, nodeID: id, context: Bytes(context)))
            try run(host)
        }
        try host.run([.propose(.none)])
        #expect(try run(host) > 0 && host.state?.condition.corruption == nil)
        return host
    }

    @Test("voters that apply the entry later still show that the member has missed it", arguments: [false, true])
    func missed(isOfUsers: Bool) throws {
        let host = try leader()
        for _ in 0..<2 { try run(host) { if isOfUsers { $0.authRevision += 1 } else { $0.revision += 1 } } }
        #expect(host.state?.finding?.code == .dataDiffer && host.state?.condition.corruption?.isOfUsers == isOfUsers)
    }

    @Test("with equal data, the comparisons end after some minutes")
    func equal() throws {
        let host = try leader()
        let asked = try (0..<100).map { _ in try run(host, step: 1_000_000_000) }
        #expect(asked[20..<60].contains(2) && asked[60...].allSatisfy { $0 == 0 } && host.state?.finding == nil)
    }
}
