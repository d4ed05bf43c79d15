// The comparison with the other voters after an entry that could not be applied.

import EtcdBase
import EtcdCondition
import EtcdMVCC
import EtcdMember
import Testing

@Suite("Comparison after a skipped entry")
struct SkipComparisonTests {
    private let start = Instant(nanoseconds: 0)

    private func data(revision: Int64 = 7, auth: UInt64 = 3, hash: UInt32 = 1) -> DataSummary {
        DataSummary(revision: revision, authRevision: auth, hash: HashKVResult(hash: hash, compactRevision: 2, revision: 6))
    }

    private func verdict(_ others: [DataSummary], isVoter: Bool = true, minor: Int = 6, skipped: LogIndex? = 9) -> MemberCorruption? {
        var comparison = SkipComparison()
        _ = comparison.begin(skipped: 9, now: start)
        return comparison.finish(own: data(), others: others, isVoter: isVoter, clusterVersion: SemanticVersion(3, minor), skipped: skipped)
    }

    @Test("only a member that differs from a majority is corrupt")
    func verdicts() {
        let differences = [
            (data(revision: 8), MemberCorruption(revision: 8)), (data(hash: 2), MemberCorruption(revision: 6)),
            (data(auth: 4), .authRevision),
        ]
        for (other, expected) in differences {
            #expect(verdict([other, other]) == expected)
            #expect(verdict([other], isVoter: false) == expected)
            for others in [[other], [other, data()], [other, DataSummary()], [other, other, data()]] { #expect(verdict(others) == nil) }
            #expect(verdict([other, other], skipped: nil) == nil)
        }
        let lagging = data(revision: 6, auth: 2)
        #expect(verdict([lagging, lagging]) == nil)
        #expect(verdict([data(hash: 2), data(hash: 2)], minor: 5) == nil)
    }

    @Test("comparisons begin at once, one at a time, and are repeated for five minutes")
    func attempts() {
        var comparison = SkipComparison()
        var begun: [Int] = []
        for second in 0..<1003 {
            let skipped: LogIndex? = second < 10 ? nil : second < 1000 ? 9 : 11
            guard comparison.begin(skipped: skipped, now: start + .seconds(second)) else { continue }
            begun.append(second)
            let overlaps = comparison.begin(skipped: 10, now: start + .seconds(second))
            #expect(!overlaps)
            _ = comparison.finish(own: nil, others: [], isVoter: true, clusterVersion: nil, skipped: skipped)
        }
        #expect(begun == [10, 15, 25, 45, 85, 165, 325, 1000])
    }

    @Test("equal keys at an earlier compaction do not make the member sound again")
    func earlierCompaction() throws {
        var comparison = CompactionComparison(localID: 1)
        let hash = HashKVResult(hash: 1, compactRevision: 2, revision: 7)
        comparison.update(newest: hash)
        comparison.received(hash, from: 2)
        let evidence = try #require(comparison.takeEvidence(voters: [1, 2, 3]) as Evidence?)
        for found in [MemberCorruption(revision: 8), .authRevision] {
            var condition = Condition()
            condition.record(.missedEntry(found))
            condition.record(evidence)
            #expect(condition.corruption == found)
            condition.record(.voters(isAlone: true))
            #expect(condition.corruption == nil)
        }
    }

    @Test("only a member's own metrics count")
    func metrics() {
        let page: Bytes = "etcd_debugging_auth_revision 1.000002e+06\netcd_server_id{server_id=\"ab\"} 1\n"
        #expect(SkipComparison.authRevision(of: 0xab, inMetrics: page) == 1_000_002)
        #expect(SkipComparison.authRevision(of: 0xa, inMetrics: page) == nil)
    }
}
