import EtcdBBolt
import EtcdBase
import EtcdMember
import EtcdServerConfiguration
import EtcdServerLog
import EtcdStateMachine
import Synchronization
import Testing

@testable import EtcdServer

@Suite("Log lines about notices")
struct MemberLogTests {
    /// Logs the notices as those of a new member, a second after each other. In the lines, `ID` stands for the member's ID.
    static func lines(_ notices: MemberNotice...) throws -> [String] {
        let lines = Mutex<[String]>([])
        let logger = try ServerLogger(
            destinations: [.custom { line in lines.withLock { $0.append(String(decoding: line, as: UTF8.self)) } }])
        let state = try BootstrappedMember().iterations.state
        let log = MemberLog(logger, ServerConfiguration(), state)
        for notice in notices {
            state.now = state.now + .seconds(1)
            log.write(notice)
        }
        return lines.withLock { $0 }.map { $0.replacing(hexadecimal(state.settings.services.memberID), with: "ID") }
    }

    @Test(
        "a notice becomes one line",
        arguments: [
            (MemberNotice.snapshotSaved(7), #""msg":"saved snapshot to disk","snapshot-index":7}"#),
            (
                .transferBegins(to: 0xab),
                #""msg":"leadership transfer starting","local-member-id":"ID","current-leader-member-id":"0","transferee-member-id":"ab"}"#
            ),
            (.event(.malformedEntry(index: 3, reason: "odd")), #""msg":"an entry of the log could not be read","index":3,"error":"odd"}"#),
            (.corruptionChanged(nil), #""msg":"the data of this member are sound again, and it serves reads","local-member-id":"ID"}"#),
        ])
    func oneLine(notice: MemberNotice, text: String) throws {
        let lines = try Self.lines(notice)
        #expect(lines.count == 1)
        #expect(lines.first?.contains(text) == true, "\(lines)")
    }

    @Test("the end of a defragmentation has the time since its own beginning, also after another one has failed")
    func defragmentation() throws {
        let failure = MemberNotice.defragmentationFailed(.changed(path: "db", reason: "odd"))
        let lines = try Self.lines(.defragmentationBegins, .defragmentationBegins, failure, .defragmented)
        #expect(lines.count == 4)
        #expect(lines.last?.contains(#/"msg":"finished defragmenting directory".*"took":"2s"/#) == true, "\(lines)")
    }

    @Test("a removal and a failure are not logged as notices, because the host logs each only once")
    func loggedByHost() throws {
        #expect(try Self.lines(.removed, .failed(.unreadableLog("odd"))) == [])
    }
}
