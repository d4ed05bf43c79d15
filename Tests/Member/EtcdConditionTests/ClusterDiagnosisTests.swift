import EtcdBase
import EtcdCondition
import Testing

@Suite("The diagnosis of a cluster")
struct ClusterDiagnosisTests {
    /// The findings of three sound members after a change. Critical ones end with an exclamation mark.
    private func titles(_ change: (inout [ObservedMember]) -> Void) -> [String] {
        var members = (MemberID(1)...3).map { id in
            var member = ObservedMember(id: id, name: "m\(id)", peerURLs: [], isLearner: false)
            (member.hasLeader, member.links) = (true, MemberLinks())
            return member
        }
        change(&members)
        return ClusterDiagnosis(ObservedCluster(members)).entries.map { $0.title + ($0.report.isCritical ? "!" : "") }
    }

    @Test func stalledDisksAreCriticalIfTheRestAreNoQuorum() {
        let stall = [FindingReport(Finding(.diskStalled, cause: ""))]
        #expect(titles { $0[0].findings = stall } == ["disk-stalled: m1"])
        #expect(titles { ($0[0].findings, $0[1].findings) = (stall, stall) } == ["disk-stalled: m1, m2!"])
        #expect(titles { ($0[0].findings, $0[1].contact) = (stall, .silent(error: "")) } == ["disk-stalled: m1!", "member-silent: m2!"])
    }

    @Test func aLinkIsDownIfAllItsEndsThatCanTellSaySo() {
        let (first, second) = (MemberLinks(lost: [2: ""]), MemberLinks(lost: [1: "timeout"]))
        #expect(titles { ($0[0].links, $0[1].links) = (first, second) } == ["link-down: m1, m2"])
        #expect(titles { ($0[0].links, $0[1].links) = (first, nil) } == ["link-down: m1, m2"])
        #expect(titles { $0[0].links = first }.isEmpty)
        #expect(titles { ($0[0].links, $0[1].links) = (nil, nil) }.isEmpty)
    }

    @Test func thePublicCauseLacksOnlyTheError() {
        let report = FindingReport(Finding(linkBetween: "a (old)", "b", error: "10.0.0.1 refuses"))
        #expect(report.publicCause == "the link between a (old) and b is down" && report.cause.hasSuffix("(10.0.0.1 refuses)"))
    }

    @Test func aMemberThatAnotherOneHearsIsNotSilent() {
        #expect(titles { ($0[0].links, $0[1].contact) = (MemberLinks(heard: [2]), .silent(error: "EOF")) } == ["status-refused: m2!"])
    }

    @Test func aFailedReadIsAFindingUnlessAnotherExplainsIt() {
        #expect(titles { $0[2].readError = "timeout" } == ["calls-fail: m3!"])
        #expect(titles { ($0[2].readError, $0[2].hasLeader) = ("timeout", false) } == ["no-leader: m3!"])
    }
}
