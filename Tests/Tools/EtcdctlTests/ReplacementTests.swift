// The steps of member replace, which follow from the list of members alone.

import EtcdCondition
import EtcdMessages
import SwiftProtobuf
import Testing

@testable import Etcdctl

@Suite("member replace")
struct ReplacementTests {
    private let replacement = MemberReplacement(name: "m1", peerURLs: ["http://new"])

    private func member(_ id: UInt64, _ name: String, _ url: String, isLearner: Bool = false) -> Etcdserverpb_Member {
        .with {
            $0.id = id
            $0.name = name
            $0.peerUrls = [url]
            $0.isLearner = isLearner
        }
    }

    @Test("each step leads to the next, whichever was the last before an interruption")
    func steps() {
        let (old, other) = (member(1, "m1", "http://old"), member(2, "m2", "http://m2"))
        #expect(replacement.next([old, other]) == .add(replacing: old))
        let added = member(3, "", "http://new", isLearner: true)
        #expect(replacement.next([old, other, added]) == .promote(added))
        // It has started, and has the old member's name.
        let started = member(3, "m1", "http://new", isLearner: true)
        #expect(replacement.next([old, other, started]) == .promote(started))
        let promoted = member(3, "m1", "http://new")
        #expect(replacement.next([old, other, promoted]) == .remove(old, successor: promoted))
        #expect(replacement.next([other, promoted]) == .done(promoted))
    }

    @Test("the old member may have been removed first")
    func removedFirst() {
        let other = member(2, "m2", "http://m2")
        #expect(replacement.next([other]) == .add(replacing: nil))
        let added = member(3, "", "http://new", isLearner: true)
        #expect(replacement.next([other, added]) == .promote(added))
    }

    @Test("no member is removed for one that has another name or has never started")
    func refusals() {
        let old = member(1, "m1", "http://old")
        func isRefused(_ members: Etcdserverpb_Member...) -> Bool {
            if case .refuse = replacement.next(members) { true } else { false }
        }
        #expect(isRefused(old, member(2, "m2", "http://new")))
        #expect(isRefused(old, member(3, "", "http://new")))
        #expect(isRefused(old, member(4, "m1", "http://other")))
    }

    /// Members m1, m2 and so on, with these hashes.
    private func reports(_ hashes: UInt32...) -> [MemberReport] {
        hashes.enumerated().map { index, hash in
            var report = MemberReport(member(UInt64(index + 1), "m\(index + 1)", "http://m\(index + 1)"))
            (report.endpoint, report.hash) = ("m\(index + 1)", .with { $0.hash = hash })
            return report
        }
    }

    private func objection(_ reports: [MemberReport]) -> String? {
        replacement.objection(KnownDamage(reports), reports, old: reports[0].member)
    }

    @Test("a damaged member may leave, but a sound one stays while another is damaged")
    func damage() {
        #expect(objection(reports(7, 7, 7)) == nil)
        #expect(objection(reports(8, 7, 7)) == nil)
        #expect(objection(reports(7, 8, 7))?.hasPrefix("m2 has other keys than the majority") == true)
        #expect(objection(reports(7, 8))?.hasPrefix("m1, m2 have different keys") == true)
    }

    @Test("members with known damage have no say about the others")
    func knownDamage() throws {
        var all = reports(8, 8, 7)
        all[0].status = try all[0].status.adding { $0.damage = "database-damaged" }
        all[2].status.errors = ["memberID:2  alarm:CORRUPT", "memberID:3 alarm:NOSPACE "]
        #expect(Set(KnownDamage(all).reasons.keys) == [1, 2])
        #expect(objection(all) == nil)
        #expect(objection([all[0]])?.contains("For m1: stop the member, and run etcdutl repair-keys") == true)
    }

    @Test("a member's own status shows its damage, and no other trouble counts as damage")
    func ownStatus() throws {
        func reason(_ errors: String...) -> String? { KnownDamage.reason(in: .with { ($0.header.memberID, $0.errors) = (10, errors) }) }
        #expect(reason("etcdserver: no leader", "memberID:10 alarm:NOSPACE ", "memberID:2 alarm:CORRUPT ") == nil)
        #expect(reason("memberID:10 alarm:CORRUPT ") == "member a has the alarm CORRUPT")
        #expect(reason("alarm:CORRUPT ")?.hasSuffix("can mean any member") == true)
        #expect(reason("a text about damage") == nil)
        let damaged = try Etcdserverpb_StatusResponse.with { $0.header.memberID = 10 }.adding { $0.damage = "of-a-later-release" }
        #expect(KnownDamage.reason(in: damaged) == "member a reports damage (of-a-later-release)")
    }

    @Test("no voter is removed first unless the cluster will take its successor")
    func placeOfSuccessor() throws {
        var voters = reports(7, 7, 7, 7, 7)
        func obstacle(_ more: Etcdserverpb_Member...) -> String? {
            let all = voters + more.map(MemberReport.init)
            return MemberReplacement.obstacle(toRemoving: voters[0].member, KnownDamage(all), all)
        }
        let (waiting, replica) = (member(9, "", "http://new", isLearner: true), member(8, "r", "http://r", isLearner: true))
        #expect(obstacle(waiting)?.contains("Nothing was removed; make room") == true && obstacle(replica) == nil)
        voters[1].status = try voters[1].status.adding { $0.learnersMax = 1 }
        #expect(obstacle(replica)?.contains("--max-learners") == true && obstacle() == nil)
        voters[4].failure = "it does not respond"
        #expect(obstacle()?.contains("Nothing was removed; start the members that are down") == true)
    }

    @Test("only an even number of voters has a free place")
    func vacancy() {
        let all = (1...4).map { member($0, "m\($0)", "http://m\($0)") }
        let learner = member(9, "", "http://new", isLearner: true)
        #expect(MemberReplacement.hasVacancy(all, clusterID: 7))
        for members in [Array(all.prefix(3)), all.prefix(3) + [learner], all + [learner]] {
            #expect(!MemberReplacement.hasVacancy(members, clusterID: 7))
        }
    }

    @Test("hashes after different compactions blame nobody")
    func incomparable() {
        var all = reports(7, 8, 7)
        all[1].hash?.compactRevision = 5
        #expect(KnownDamage(all).reasons.isEmpty && KnownDamage(all).lacksComparison)
    }

    @Test("the settings for the start have a name of its own for each member")
    func settings() {
        let members = [member(0xA1, "m1", "http://old"), member(2, "m2", "http://m2"), member(3, "", "http://new", isLearner: true)]
        #expect(
            replacement.startSettings(members) == """
                ETCD_NAME="m1"
                ETCD_INITIAL_CLUSTER="a1=http://old,m2=http://m2,m1=http://new"
                ETCD_INITIAL_ADVERTISE_PEER_URLS="http://new"
                ETCD_INITIAL_CLUSTER_STATE="existing"

                """)
    }
}
