// The status page: what needs attention in each state of a cluster, and that names remain text.

import EtcdBase
import EtcdClientListener
import EtcdCondition
import EtcdMember
import EtcdMembership
import EtcdMessages
import EtcdWireFormat
import Testing

@testable import EtcdServer
@testable import EtcdStatusPage

extension StatusPageData {
    /// With what the serving member would have observed of these members.
    fileprivate var seen: StatusPageData {
        var data = self
        data.observed.members = members.map { shown in
            var member = ObservedMember(id: shown.member.id, name: shown.member.name, peerURLs: [], isLearner: shown.member.isLearner)
            if shown.contact == .local { member.hasLeader = leader != 0 }
            if shown.contact == .unreachable { member.contact = .silent(error: "no connection") }
            return member
        }
        return data
    }
}

@Suite("Status page")
struct StatusPageTests {
    /// A member of three, as `m1` sees it. `m1` has the identifier 1.
    private func member(_ id: MemberID, name: String? = nil, isLearner: Bool = false) -> StatusPageData.Member {
        let urls = (peer: ["http://10.0.0.\(id):2380"], client: ["http://10.0.0.\(id):2379"])
        let member = ClusterMember(
            id: id, name: name ?? "m\(id)", peerURLs: urls.peer, clientURLs: urls.client, isLearner: isLearner)
        var shown = StatusPageData.Member(member: member)
        shown.contact = id == 1 ? .local : .reachable
        shown.report = StatusReport(
            version: "3.7.1", sizeBytes: 40_000_000, sizeInUseBytes: 30_000_000, quotaBytes: 2_000_000_000, appliedIndex: 900,
            hasLeader: true, own: SelfReport())
        shown.entriesBehind = 0
        return shown
    }

    private var healthy: StatusPageData {
        var data = StatusPageData(time: 1_795_901_292)
        (data.leader, data.term, data.observed.revision) = (2, 4, 77)
        data.members = [member(1), member(2), member(3)]
        return data
    }

    private func page(_ data: StatusPageData) -> String { StatusPage(data.seen).html.text }

    // MARK: States

    @Test("a healthy cluster has nothing to do")
    func nothingToDo() {
        #expect(healthy.seen.findings.isEmpty)
        let page = page(healthy)
        #expect(page.contains("<h1>Healthy</h1>") && !page.contains("What to do"))
        #expect(page.contains("All 3 voting members respond. The cluster keeps working if one fails."))
        #expect(page.contains("<dt>Leader</dt><dd><bdi>m2</bdi>") && page.contains("21:28:12 UTC"))
        #expect(page.contains("2 % of 2.0 GB"))
    }

    @Test("the newest backup of all members is a fact")
    func backupAges() {
        var data = healthy
        #expect(!page(data).contains("<dt>Backup</dt>"))
        for (position, age, text) in [(0, .infinity, "none"), (1, 400, "400 s old"), (2, 0, "0 s old")] as [(Int, Double, String)] {
            let outlook = RestoreOutlook(own: nil, chosen: nil, ageSeconds: age, isAutomatic: false, hasCopies: false)
            data.members[position].report?.own?.outlook = outlook
            #expect(page(data).contains("<dt>Backup</dt><dd>\(text)"))
        }
    }

    @Test("without a leader, the page says what is lost and how to recover")
    func noLeader() {
        var data = healthy
        data.leader = 0
        for position in [1, 2] { data.members[position].contact = .unreachable }
        #expect(data.seen.findings.map(\.severity) == [.critical, .critical])
        #expect(data.seen.findings.first?.text.contains("#a-lost-majority") == true)
        let page = page(data)
        #expect(page.contains("<h1>Impaired</h1>") && page.contains("1 of 3 voting members respond. 2 are needed."))
        #expect(page.contains("member-silent: m2, m3") && page.contains("<bdi>none</bdi>"))
    }

    @Test("a member that does not respond is named, with the command that replaces it")
    func unreachable() {
        var data = healthy
        data.members[2].contact = .unreachable
        data.members[2].report = nil
        let findings = data.seen.findings
        #expect(findings.map(\.title) == ["member-silent: m3"])
        #expect(findings.first?.commands == ["etcdctl member replace m3 --peer-urls=URL"])
        let page = page(data)
        #expect(page.contains("<h1>Impaired</h1>") && page.contains("If one more fails, the cluster stops."))
        #expect(page.contains("not connected") && !page.contains("one of Go etcd"))
    }

    @Test("each alarm names its member and the commands that end it")
    func alarms() {
        var data = healthy
        (data.observed.noSpaceAlarms, data.observed.corruptAlarms) = ([2], [3])
        data.members[1].report?.own?.findings = [FindingReport(Finding(.storeFull, cause: "full"))]
        let findings = data.seen.findings
        #expect(findings.map(\.severity) == [.critical, .critical], "the full store says the same as the alarm")
        #expect(
            findings.first?.commands
                == ["etcdctl compaction --physical 77", "etcdctl defrag --cluster", "etcdctl alarm disarm"])
        #expect(findings.last?.text.contains("It names m3.") == true)
        #expect(findings.last?.commands == ["etcdctl endpoint hashkv --cluster -w table"])
    }

    @Test("a warning comes at 80 % of the quota")
    func quota() {
        var data = healthy
        func finding(_ bytes: UInt64) -> Finding? {
            StoreRoom(sizeBytes: bytes, quotaBytes: 2_000_000_000).finding(refusesWrites: false, revision: 77)
        }
        #expect(finding(1_599_000_000) == nil)
        data.members[0].report?.sizeBytes = 1_700_000_000
        data.members[2].report?.own?.findings = [finding(1_600_000_000)].compactMap { $0.map(FindingReport.init) }
        #expect(data.seen.findings.map(\.title) == ["store-filling: m3"])
        #expect(data.seen.findings.first?.text.contains("(80 %)") == true && page(data).contains("<h1>Needs attention</h1>"))
        #expect(page(data).contains("<path class=\"used\" d=\"M0 0H85V4H0z\"/>"))
    }

    @Test("a member whose report cannot be read is not taken for healthy")
    func unreadable() {
        var data = healthy
        data.members[2].report?.own = nil
        #expect(data.seen.findings.map(\.title) == ["status-refused: m3"] && page(data).contains("Finish the upgrade"))
    }

    @Test("a member that has not answered is not taken for healthy")
    func unanswered() {
        var data = healthy
        (data.members[2].report, data.members[2].hasAnswered) = (nil, false)
        #expect(data.seen.findings.map(\.title) == ["status-refused: m3"] && page(data).contains("<h1>Needs attention</h1>"))
    }

    @Test("a voter with a stalled disk is no spare")
    func stalledVoters() {
        var data = healthy
        data.members[1].report?.own?.findings = [FindingReport(Finding(.diskStalled, cause: "it hangs"))]
        #expect(page(data).contains("but only 2 can store writes. If one more fails, the cluster stops."))
        data.members[2].report = data.members[1].report
        #expect(page(data).contains("but only 1 can store writes. 2 are needed."))
    }

    @Test("a running repair needs no replacement, and a finished one is a notice")
    func repairs() {
        var data = healthy
        data.members[0].report?.own?.lastRepair = "It has taken its database from m2"
        data.members[2].report?.own?.findings = [FindingReport(code: "database-damaged", cause: "page 3")]
        #expect(data.seen.findings.map(\.title) == ["database-damaged: m3", "m1 has repaired itself"])
        #expect(!page(data).contains("member replace"))
    }

    @Test("learners and members that lag are no reason to worry, or only if they lag far")
    func progress() {
        var data = healthy
        data.members.append(member(4, isLearner: true))
        data.members[2].entriesBehind = 5000
        #expect(data.seen.findings.map(\.title) == ["m4 is a learner"])
        #expect(data.seen.findings.first?.commands == ["etcdctl member promote 4"])
        let page = page(data)
        #expect(page.contains("<h1>Healthy</h1>") && page.contains("All 3 voting") && page.contains("5,000 entries"))
        // A member of Go etcd does not report that it lags.
        (data.members[2].entriesBehind, data.members[2].report) = (5001, nil)
        #expect(data.seen.findings.first?.title == "member-lags: m3")
    }

    @Test("a member is shown with its own findings")
    func ownFindings() {
        var data = healthy
        data.members[1].report?.own?.findings = [FindingReport(Finding(.diskSlow, cause: "slow", detail: "300 ms"))]
        #expect(data.seen.findings.map(\.title) == ["disk-slow: m2"])
        #expect(page(data).contains("slow (300 ms)") && !page(data).contains("<pre>"))
    }

    @Test("what a member of Go etcd does not say is unknown")
    func unknown() {
        var data = healthy
        data.members[1].report = nil
        data.members[1].entriesBehind = nil
        let page = page(data)
        #expect(page.contains("data-label=\"Version\">unknown</td>") && page.contains("one of Go etcd"))
    }

    @Test("a report has the fields of a Status response that the page shows")
    func report() throws {
        var writer = WireWriter()
        writer.field(2, "3.7.1")
        for (number, value) in [(3, 5), (7, 6), (9, 4), (12, 100), (99, 1)] as [(Int, Int64)] { writer.field(number, value) }
        let own = SelfReport(findings: [FindingReport(Finding(.diskSlow, cause: "slow"))])
        writer.explicit(SelfReport.statusField, own.jsonBytes)
        let report = try StatusReport(writer.bytes)
        #expect(
            report
                == StatusReport(
                    version: "3.7.1", sizeBytes: 5, sizeInUseBytes: 4, quotaBytes: 100, appliedIndex: 6, own: own))
        #expect(throws: WireError.self) { try StatusReport([0xff]) }
    }

    @Test("a member that lags learns from the others what is committed")
    func commitIndex() {
        let others = [StatusReport(appliedIndex: 7), StatusReport(appliedIndex: 9)]
        #expect(StatusReports.commitIndex(known: 5, others) == 9 && StatusReports.commitIndex(known: 10, others) == 10)
    }

    // MARK: Names from others

    @Test("names cannot become HTML, flags or further commands")
    func hostileNames() {
        var data = healthy
        let hostile = "<script>alert(1)</script>\"'&\u{7}\u{9b}\u{202e}"
        data.members[2] = member(3, name: hostile)
        data.members[2].contact = .unreachable
        let page = page(data)
        #expect(page.ranges(of: "<script>").count == 1 && !page.contains("alert(1)</script>"))
        #expect(page.contains("&lt;script&gt;alert(1)&lt;/script&gt;&quot;&#39;&amp;\\u0007\\u009b\\u202e"))
        #expect("m-1.a_b".shellWord == "m-1.a_b" && "a; rm 'x'".shellWord == "'a; rm '\\''x'\\'''" && "".shellWord == "''")
        #expect(Array("a'\u{301}b".shellWord.utf8) == Array("'a'\\''\u{301}b'".utf8), "the mark belongs to no quote for a shell")
        data.members[2] = member(3, name: "--endpoints=evil")
        data.members[2].contact = .unreachable
        #expect(data.seen.findings.first?.commands.last == "etcdctl member replace --peer-urls=URL -- '--endpoints=evil'")
    }

    @Test("only addresses of web pages become links")
    func links() {
        var data = healthy
        #expect(page(data).contains("<a href=\"http://10.0.0.2:2379/status\">"))
        data.members[1] = StatusPageData.Member(
            member: ClusterMember(id: 2, name: "m2", peerURLs: [], clientURLs: ["javascript:alert(1)"]), contact: .reachable)
        #expect(!page(data).contains("href=\"javascript"))
    }

    @Test("addresses are shown to administrators only", arguments: [StatusPages.Audience.user, .monitoring])
    func audience(_ audience: StatusPages.Audience) {
        var data = healthy
        data.audience = audience
        data.members[1].report?.own?.links = MemberLinks(lost: [3: "dial tcp 10.0.0.3:2380: i/o timeout"])
        data.members[2].report?.own?.links = MemberLinks(lost: [2: ""])
        #expect(page(data).contains("the link between m2 and m3 is down."))
        #expect(!page(data).contains("10.0.0.") && page(data).contains("Addresses, clients and keys are shown"))
    }

    @Test("the busiest clients and keys are shown as text")
    func usage() {
        var data = healthy
        #expect(!page(data).contains("Who and what is busy"))
        data.usage = StatusUsage(clients: [UsageRates(name: "<b>", values: [12, 2_000_000])])
        let page = page(data)
        #expect(page.contains("<bdi>&lt;b&gt;</bdi></th><td>12</td><td>2.0 MB</td>") && page.contains("No requests since"))
    }

    // MARK: The policy

    @Test("the policy allows the page's own style and script by their hashes, and nothing else")
    func policy() throws {
        let fields = Dictionary(uniqueKeysWithValues: StatusPageAssets.fields.map { ($0.0, $0.1) })
        let policy = try #require(fields["Content-Security-Policy"])
        let rules = policy.split(separator: "; ")
        #expect(rules.first == "default-src 'none'" && !policy.contains("unsafe") && !policy.contains("http"))
        for rule in ["style-src", "script-src"] {
            #expect(rules.contains { $0.hasPrefix("\(rule) 'sha256-") && $0.utf8.count == rule.utf8.count + 54 })
        }
        let page = page(healthy)
        #expect(!page.contains(" style=") && !page.contains(" onclick=") && !page.contains("src="))
    }
}

@Suite("Numbers for people")
struct PeopleNumberTests {
    @Test(
        arguments: [
            (0, "0"), (0.004, "0"), (0.25, "0.25"), (0.5, "0.5"), (0.05, "0.05"), (9.999, "10"), (12.34, "12.3"), (99.99, "100"),
            (1234.5, "1,235"), (1_000_000, "1,000,000"),
        ] as [(Double, String)])
    func short(number: Double, text: String) { #expect(shortNumber(number) == text) }

    @Test func durations() { #expect(durationText(0.0004) == "0.4 ms" && durationText(1.25) == "1.25 s") }
}
