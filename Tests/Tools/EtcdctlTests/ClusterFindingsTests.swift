// What `check cluster` advises for a member that does not tell its status.

import EtcdCommandLineKit
import EtcdCondition
import EtcdMessages
import SwiftProtobuf
import Testing

@testable import Etcdctl

@Suite("Findings of a cluster")
struct ClusterFindingsTests {
    private func finding(name: String = "m3", isLearner: Bool = false, failure: String) -> FindingReport? {
        let sound = (1...2).map { id in
            var report = MemberReport(.with { ($0.id, $0.name) = (UInt64(id), "m\(id)") })
            report.status.leader = 1
            return report
        }
        var third = MemberReport(.with { ($0.id, $0.name, $0.isLearner) = (3, name, isLearner) })
        third.failure = failure
        return ClusterDiagnosis(ObservedCluster(reports: sound + [third])).entries.first?.report
    }

    @Test("a member that shows a certificate runs, and is not replaced")
    func certificates() {
        #expect(finding(failure: "connection refused")?.commands == ["etcdctl member replace m3 --peer-urls=URL"])
        #expect(finding(failure: "tls: x509: certificate has expired or is not yet valid")?.code == "certificate-expired")
        #expect(finding(failure: "tls: x509: certificate signed by unknown authority")?.code == "status-refused")
        #expect(finding(failure: "remote error: tls: unknown certificate authority")?.code == "status-refused")
    }

    @Test("a member that is cut off from the leader of the others has a critical finding")
    func cutOff() {
        let reports = (1...3).map { id in
            var report = MemberReport(.with { ($0.id, $0.name) = (UInt64(id), "m\(id)") })
            report.status.leader = id == 2 ? 0 : 1
            return report
        }
        let findings = ClusterDiagnosis(ObservedCluster(reports: reports))
        #expect(findings.entries.map(\.report.code) == ["no-leader"] && findings.entries.map(\.members) == [["m2"]])
        #expect(findings.criticalCount == 1)
    }

    @Test("a name cannot turn the text around it")
    func displayControls() throws {
        var report = MemberReport(.with { ($0.id, $0.name) = (1, "a\u{202E}\u{2066}\u{9B}b") })
        report.failure = "connection refused"
        let findings = ClusterDiagnosis(ObservedCluster(reports: [report]))
        let checks: [CheckFinding] = [.failed("members", report.name, repair: "")]
        for text in try [findings.text([]), findings.json([]).terminalLine]
            + ["simple", "json", "table"].map({ try checks.text(format: $0) })
        {
            #expect(text.contains("a\u{FFFD}\u{FFFD}\u{FFFD}b") || text.contains(#"a\u202e\u2066\u009bb"#))
            #expect(!text.unicodeScalars.contains("\u{202E}"))
        }
    }

    @Test("a learner that has never started is neither named after its ID nor given up")
    func unnamed() {
        #expect(finding(name: "", isLearner: true, failure: "")?.commands == ["etcdctl member list -w table"])
    }
}
