// The checks of check data-dir, on what the files of a stopped member contain.

import EtcdBackend
import EtcdBase
import EtcdCommandLineKit
import EtcdCondition
import EtcdMessages
import EtcdRaftMessages
import EtcdReplica
import Testing

@testable import EtcdStateMachine
@testable import Etcdutl

@Suite("check data-dir")
struct DataDirectoryCheckTests {
    private let checks = DataDirectoryChecks(path: "d", circumstances: Circumstances(name: "m1", others: .sound))

    @Test("a log that lacks what the database has applied fails, also if it has other entries there")
    func order() {
        #expect(checks.order(.covered, applied: 9, hasStart: true).outcome == .passed)
        #expect(checks.order(.ahead, applied: 9, hasStart: true).repair.hasPrefix("start this release"))
        #expect(checks.order(.contradicted, applied: 9, hasStart: true).repair == "etcdctl member replace m1 --peer-urls=URL")
        #expect(checks.order(.covered, applied: 9, hasStart: false).outcome == .failed)
    }

    @Test("members that differ between log and database are named, with the command that corrects them")
    func members() {
        #expect(checks.members(nil).outcome == .passed)
        let correction = MembershipCorrection(stored: ConfState(voters: [1], learners: [2]), logged: ConfState(voters: [1, 2]))
        let found = checks.members(correction)
        #expect(found.message == "the database has the voters 1 and the learners 2, the log 1 2 and none")
        #expect(found.repair == "etcdutl migrate --data-dir=d --target-version=3.5")
    }

    @Test("damage, keys of the v2 API and alarms fail")
    func contents() {
        #expect(checks.log("wal: crc mismatch").message == "d: wal: crc mismatch")
        #expect(checks.database(["page 3: unreachable", "page 4: unreachable"]).message.hasSuffix("and 1 more errors"))
        #expect(checks.v2Keys("/a").outcome == .failed && checks.v2Keys(nil).outcome == .passed)
        #expect(checks.alarms([AlarmMember(memberID: 0xAB, alarm: .corrupt)]).message == "CORRUPT at member ab")
    }

    @Test("a disk needs space for a second database")
    func space() {
        let needed: UInt64 = 1000 + (128 << 20)
        #expect(checks.space(freeBytes: needed, databaseBytes: 1000).outcome == .passed)
        #expect(checks.space(freeBytes: needed - 1, databaseBytes: 1000).outcome == .failed)
    }

    @Test("a clock that is behind the last write fails")
    func clock() {
        #expect(checks.clock(newest: 100, now: 100).outcome == .passed)
        #expect(checks.clock(newest: 160, now: 100).message == "60 s earlier than the last write")
    }
}
