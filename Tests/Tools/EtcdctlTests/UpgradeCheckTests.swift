// The checks of check upgrade, on what members say.

import EtcdBase
import EtcdCommandLineKit
import EtcdCondition
import EtcdMessages
import SwiftProtobuf
import Testing

@testable import Etcdctl

@Suite("check upgrade")
struct UpgradeCheckTests {
    private func report(_ number: UInt64, version: String = "3.6.11", _ change: (inout MemberReport) -> Void = { _ in }) -> MemberReport {
        var report = MemberReport(
            .with {
                $0.id = number
                $0.name = "m\(number)"
            })
        report.status.version = version
        report.status.leader = 1
        report.members = [1, 2, 3].map { id in Etcdserverpb_Member.with { $0.id = id } }
        report.hash = .with {
            $0.hash = 7
            $0.hashRevision = 40
            $0.compactRevision = 10
        }
        change(&report)
        return report
    }

    private func versions(_ versions: String..., to target: SemanticVersion, cluster: String? = nil) -> CheckFinding {
        let reports = versions.enumerated().map { number, version in
            report(UInt64(number + 1), version: version) { report in
                let former = "etcd_cluster_version{cluster_version=\"3.0\"} 0\n"
                report.page = cluster.map { MetricsPage(text: former + "etcd_cluster_version{cluster_version=\"\($0)\"} 1\n") }
            }
        }
        return UpgradeChecks.versions(reports, target: target)
    }

    private func check(_ name: String, _ reports: MemberReport...) -> CheckFinding? {
        UpgradeChecks.findings(reports, target: SemanticVersion(3, 7)).first { $0.check == name }
    }

    @Test("a healthy cluster passes")
    func passes() throws {
        let findings = UpgradeChecks.findings([report(1), report(2), report(3)], target: SemanticVersion(3, 7))
        #expect(findings.map(\.check) == ["responses", "members", "versions", "hashes", "alarms", "space", "clocks", "permissions"])
        #expect(!findings.contains { $0.outcome == .failed })
        try findings.requireSuccess()
    }

    @Test("a member's metrics tell what is wrong with its backup")
    func backups() {
        func problem(failing: Int, snapshot: Int) -> String? {
            MetricsPage(text: "etcd_backup_failing \(failing)\netcd_backup_has_full_snapshot \(snapshot)\n").backupProblem
        }
        #expect(problem(failing: 1, snapshot: 1) == "the backup fails")
        #expect(problem(failing: 0, snapshot: 0) == "the backup has no full snapshot")
        #expect(problem(failing: 0, snapshot: 1) == nil && MetricsPage(text: "").backupProblem == nil)
    }

    @Test("one minor version at a time, from the patch release that etcd's guides name")
    func steps() {
        let (v6, v7, v8) = (SemanticVersion(3, 6), SemanticVersion(3, 7), SemanticVersion(3, 8))
        #expect(versions("3.6.11", to: v7).outcome == .passed)
        #expect(versions("3.7.0", to: SemanticVersion(3, 7, 1)).outcome == .passed)
        // An upgrade that has begun may go on.
        #expect(versions("3.6.11", "3.7.1", to: v7).outcome == .passed)
        #expect(versions("3.6.11", "3.7.1", to: v8).repair.contains("--to 3.7"))
        #expect(versions("3.5.30", to: v7).repair.contains("--to 3.6"))
        let early = versions("3.5.30", "3.5.1", to: v6)
        #expect(early.outcome == .failed && early.message.hasPrefix("m2 has 3.5.1,"))
        #expect(versions("3.6.10", to: v7).outcome == .failed)
    }

    @Test("the way back is open while the cluster's version has not risen")
    func downgrades() {
        let target = SemanticVersion(3, 5)
        #expect(versions("3.7.1", to: target, cluster: "3.5").outcome == .passed)
        #expect(versions("3.7.1", to: target, cluster: "3.7").repair.contains("downgrade enable 3.5"))
        #expect(versions("3.7.1", to: target).outcome == .failed)
    }

    @Test("members that differ from a majority are named, and only these are to be replaced")
    func minorities() {
        let other = report(2) { $0.hash?.hash = 8 }
        let found = UpgradeChecks.hashes([report(1), other, report(3)])
        #expect(found.message.hasPrefix("m2 has other keys") && found.repair == "etcdctl member replace m2 --peer-urls=URL")
        // Without a majority, nobody knows who is right.
        let undecided = UpgradeChecks.hashes([report(1), other])
        #expect(undecided.outcome == .failed && !undecided.repair.contains("member replace"))
        let stale = report(3) { $0.members?.removeLast() }
        #expect(UpgradeChecks.members([report(1), report(2), stale]).repair.contains("replace m3"))
    }

    @Test("hashes after different compactions are not compared, and a learner has none")
    func incomparableHashes() {
        let later = report(2) {
            $0.hash?.compactRevision = 20
            $0.hash?.hash = 8
        }
        #expect(UpgradeChecks.hashes([report(1), later, report(3)]).repair == "repeat the check")
        let silent = report(2) { $0.hash = nil }
        #expect(UpgradeChecks.hashes([report(1), silent]).repair.contains("--command-timeout"))
        var learner = MemberReport(.with { $0.isLearner = true })
        learner.status.leader = 1
        #expect(UpgradeChecks.hashes([report(1), learner]).outcome == .passed)
    }

    @Test("after a compaction, the other hash of etcd 3.5 is no reason to replace a member")
    func otherVersions() {
        let old = report(2, version: "3.5.30") { $0.hash?.hash = 8 }
        #expect(UpgradeChecks.hashes([report(1), old, report(3)]).outcome == .skipped)
        #expect(UpgradeChecks.hashes([report(1), report(2, version: "3.5.30")]).outcome == .passed)
        let differing = UpgradeChecks.hashes([report(1), old, report(3) { $0.hash?.hash = 9 }])
        #expect(differing.outcome == .failed && !differing.repair.contains("member replace"))
        let unnumbered = report(1, version: "3.5.30") { $0.hash?.hashRevision = 0 }
        #expect(UpgradeChecks.hashes([unnumbered]).message == "the keys have the hash 7 on all voters")
    }

    @Test("a member's findings are shown, and a report that cannot be read fails")
    func reports() throws {
        var sick = report(2)
        sick.status = try sick.status.adding { $0.findings = [FindingReport(Finding(.diskStalled, cause: "it hangs"))] }
        let found = check("disk-stalled", report(1), sick, report(3))
        #expect(found?.outcome == .failed && found?.message == "m2: it hangs" && check("report", report(1), sick) == nil)
        sick.status = try report(2).status.adding(report: #"{"code":"disk-stalled"}"#)
        #expect(check("report", report(1), sick)?.outcome == .failed)
        #expect(Unchecked.all(in: sick).map(\.text) == ["not checked: the findings of m2 (its report has the form of another release)"])
    }

    @Test("members without a response or a leader fail")
    func responses() {
        let away = report(3) { $0.failure = "connection refused" }
        #expect(check("responses", report(1), report(2), away)?.message == "m3: it does not respond (connection refused)")
        let removed = report(3) { $0.failure = "etcdserver: the member has been permanently removed from the cluster" }
        let foreign = report(2) { $0.status.header.clusterID = 9 }
        #expect(check("responses", report(1), report(2), removed)?.outcome == .failed)
        #expect(check("responses", report(1) { $0.status.header.clusterID = 8 }, foreign, away)?.outcome == .failed)
        let leaderless = report(1) { $0.status.leader = 0 }
        #expect(check("responses", leaderless)?.outcome == .failed)
    }

    @Test("alarms and a nearly full quota come with the commands that end them")
    func space() {
        var full = report(2) {
            $0.status.dbSize = 81
            $0.page = MetricsPage(text: "etcd_server_quota_backend_bytes 100\n")
        }
        #expect(check("space", report(1), full)?.message == "m2: its database nears the quota, at which writes stop (81 %)")
        full.status.errors = ["memberID:2 alarm:NOSPACE "]
        let found = check("alarms", full)
        #expect(found?.message.hasSuffix("It names m2") == true && found?.repair.hasSuffix("etcdctl alarm disarm") == true)
        #expect(check("space", full)?.outcome == .skipped)
    }

    @Test("clocks fail only if their difference is certain, however slow the responses were")
    func clocks() throws {
        func at(_ date: String, received: Double) throws -> ClockReading {
            try #require(ClockReading(response: "HTTP/1.0 200 OK\r\nDate: \(date)\r\n\r\n", sent: 1_798_043_603, received: received))
        }
        let reading = try at("Wed, 23 Dec 2026 16:33:23 GMT", received: 1_798_043_603.5)
        #expect(reading.offsetMin == -0.5 && reading.offsetMax == 1)
        func finding(_ other: ClockReading) -> CheckFinding {
            UpgradeChecks.clocks([
                report(1) { $0.page = MetricsPage(text: "", clock: reading) },
                report(2) { $0.page = MetricsPage(text: "", clock: other) },
            ])
        }
        #expect(finding(try at("Wed, 23 Dec 2026 16:33:28 GMT", received: 1_798_043_608)).outcome == .passed)
        let ahead = finding(try at("Wed, 23 Dec 2026 16:33:28 GMT", received: 1_798_043_603.5))
        #expect(ahead.message == "m2 is at least 3 s ahead of m1")
    }

    @Test("certificates fail when they have ended or end soon")
    func certificates() {
        func finding(_ ends: Int64...) -> CheckFinding {
            let certificates = ends.enumerated().map { CertificateEnd(owner: "m\($0.offset)", seconds: $0.element) }
            return CertificateEnd.finding(certificates, now: 1_000_000, margin: 86_400, repair: "renew")
        }
        #expect(finding().outcome == .skipped)
        #expect(finding(1_000_000 + 3 * 86_400).message == "the first ends in 3 days")
        #expect(finding(2_000_000, 1_086_400).message == "that of m1 ends in 1 day")
        #expect(finding(1_000_000 - 2 * 86_400).message == "that of m0 ended 2 days ago")
    }

    @Test("findings are printed as lines, with the repair below, and as JSON")
    func formats() throws {
        let findings: [CheckFinding] = [.passed("a", "good"), .failed("b", "bad", repair: "mend")]
        #expect(try findings.text(format: "simple") == "PASS  a: good\nFAIL  b: bad\n      repair: mend\n")
        #expect(
            try findings.text(format: "json")
                == #"{"passed":false,"checks":[{"check":"a","result":"PASS","finding":"good","repair":""},"#
                + #"{"check":"b","result":"FAIL","finding":"bad","repair":"mend"}]}"# + "\n")
        #expect(throws: CommandExit.self) { try findings.requireSuccess() }
        #expect(throws: CommandExit.self) { try findings.text(format: "protobuf") }
    }

    @Test("permissions with empty ranges get a warning, even if only one member has them")
    func permissions() {
        func outcome(_ key: Bytes, _ end: Bytes, of role: String = "r") -> CheckFinding.Outcome {
            let permission = Authpb_Permission.with { ($0.key, $0.rangeEnd) = (key.data, end.data) }
            return UpgradeChecks.permissions([report(1), report(2) { $0.roles = [(role, [permission])] }]).outcome
        }
        #expect([outcome("b", "a"), outcome("b", "b"), outcome("", "b")].allSatisfy { $0 == .warned })
        #expect([outcome("b", ""), outcome("b", "c"), outcome("b", [0]), outcome("", [0], of: "root")].allSatisfy { $0 == .passed })
        #expect(UpgradeChecks.permissions([report(1) { $0.rolesFailure = "permission denied" }]).outcome == .skipped)
    }
}
