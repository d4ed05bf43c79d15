// The JSON of the members' own requests. Its names are those of FORMATS.md, so that members of two releases understand each other.

import EtcdBackup
import EtcdBase
import EtcdCondition
import EtcdDataDirectory
import EtcdMember
import EtcdMembership
import EtcdMessages
import EtcdRaft
import EtcdReplica
import EtcdStateMachine
import Testing

@testable import EtcdServer

@Suite("Messages between members")
struct PeerMessageTests {
    private let member = ClusterMember(id: .max, name: "m1", peerURLs: ["http://a:1"])
    private let listed = #"{"id":18446744073709551615,"peerURLs":["http://a:1"],"name":"m1"}"#
    private let traits = #"{"learnersMax":2,"wantsVote":true}"#

    @Test("a standing")
    func standing() throws {
        let text = """
            {"name":"m1","number":7,"holds":"cluster","cluster":{"id":9,"members":[\(listed)],"leader":7,"admits":true,"origin":"ab"},
            "traits":\(traits),"wouldFound":false,"obstacle":null,"backupRevision":12,
            "gate":{"cause":"restored","voters":2,"root":false,"backup":true},"heard":{"18446744073709551615":\(traits)},
            "databaseBytes":4096,"log":{"position":{"version":1,"term":4,"logTerm":3,"logIndex":8},"inDoubt":true,"voters":[\(listed)],
            "removed":[5]},"willRestore":true,"writesBackups":false,"backupEnd":{"history":1,"index":2},"later":[]}
            """
        var view = ClusterView(id: 9, members: [member], leader: 7, admits: true)
        view.origin = ClusterOrigin(0xab)
        var expected = Standing(name: "m1", number: 7, holding: .cluster(view), traits: MemberTraits(learnersMax: 2, wantsVote: true))
        expected.backupRevision = 12
        expected.gate = Gate(.restored, voters: 2, needsBackup: true)
        expected.heard[.max] = expected.traits
        expected.databaseBytes = 4096
        let position = VoteFloor(term: 4, logEnd: EntryPosition(term: 3, index: 8))
        expected.log = LogStanding(position: position, isInDoubt: true, voters: [member], removed: [5])
        expected.willRestore = true
        expected.writesBackups = false
        expected.backupEnd = BackupEnd(history: 1, index: 2)
        #expect(Standing(decoding: Bytes(text)) == expected && Standing(decoding: expected.encoded) == expected)
        for (right, wrong) in [
            (#""holds":"cluster""#, #""holds":"more""#), (#""number":7"#, #""number":-7"#), (#""cluster":{"#, #""c":{"#),
        ] {
            #expect(Standing(decoding: Bytes(text.replacing(right, with: wrong))) == nil)
        }
    }

    @Test("a wish and its answers")
    func joining() throws {
        let text = """
            {"wish":"admission","members":[3],"name":"m1","peerURLs":["http://a:1"],"number":7,"token":"t","traits":\(traits),
            "version":"3.7.1"}
            """
        let request = JoinRequest(
            .admission(replacing: 3), asker: ListedMember(member), number: 7, token: "t",
            traits: MemberTraits(learnersMax: 2, wantsVote: true), version: SemanticVersion(3, 7, 1))
        #expect(JoinRequest(decoding: Bytes(text)) == request && JoinRequest(decoding: request.encoded) == request)
        let answers: [String: JoinAnswer] = [
            #"{"granted":[\#(listed)],"removedIDs":null}"#: .granted([member]),
            #"{"granted":[],"removedIDs":[4]}"#: .granted([], removed: [4]),
            #"{"removed":true}"#: .removed, #"{"refused":"no","removed":true}"#: .refused("no", isRemoved: true),
        ]
        for (text, answer) in answers {
            #expect(JoinAnswer(decoding: Bytes(text)) == answer && JoinAnswer(decoding: answer.encoded) == answer)
        }
        #expect(JoinAnswer(decoding: "{}") == nil)
    }

    @Test("a digest counts only from the member that was asked, for the index that was asked")
    func digests() throws {
        let text: Bytes = """
            {"member":2,"index":9,"revision":5,"compactRevision":1,"rows":18446744073709551615,"users":1,"passwords":2,"leases":3,\
            "members":4,"sound":true,"room":false,"earlierRevision":null,"peerURLs":5}
            """
        let mark = StateMark(index: 9, revision: 5, compactRevision: 1, users: 1, passwords: 2, leases: 3, members: 4, peerURLs: 5)
        let answer = DigestAnswer.digest(DataDigest(mark: mark, rows: .max, isSound: true, hasRoom: false))
        #expect([text, answer.encoded(by: 2)].allSatisfy { DigestAnswer(decoding: $0, of: 2, at: 9) == answer })
        #expect(DigestAnswer(decoding: text, of: 3, at: 9) == nil && DigestAnswer(decoding: text, of: 2, at: 8) == nil)
        #expect(DigestAnswer(decoding: #"{"member":2,"refusal":"new"}"#, of: 2, at: 9) == .refused(.unknown))
        #expect(DigestRequest(index: 1, since: 2).jsonBytes == #"{"index":1,"since":2}"#)
    }

    @Test("a member's report arrives whole", arguments: Finding.Code.allCases)
    func reports(code: Finding.Code) {
        var report = SelfReport(findings: [FindingReport(Finding(code, cause: "a \"cause\"\n", Circumstances(name: "m", others: .absent)))])
        report.links = MemberLinks(heard: [.max], lost: [1: "timeout"])
        report.origin = ClusterOrigin(.max)
        report.outlook = RestoreOutlook(own: "a", chosen: "a", ageSeconds: .infinity, isAutomatic: true, hasCopies: false)
        #expect(SelfReport(jsonBytes: report.jsonBytes) == report)
    }

    @Test("a request for a copy")
    func copies() {
        let request = CopyRequest(from: 1, number: 2, indexMin: 3, peerURLs: [4: ["http://a:1"]])
        #expect(request.encoded == #"{"from":1,"index":3,"number":2,"peerURLs":{"4":["http://a:1"]}}"#)
        #expect(CopyRequest(decoding: request.encoded) == request)
        #expect(CopyRequest(decoding: #"{"from":1,"number":2}"#) == CopyRequest(from: 1, number: 2, indexMin: nil))
        #expect(CopyRequest(decoding: #"{"from":1,"number":2,"peerURLs":{"x":[]}}"#) == nil)
    }
}
