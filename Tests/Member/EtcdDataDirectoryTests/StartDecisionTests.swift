// The rules of a start, over all its situations.

import EtcdCondition
import Testing

@testable import EtcdDataDirectory

private struct StartSituation {
    let mode: StartFlags.Mode
    let forcesNewCluster: Bool, repairsDatabase: Bool, hasLog: Bool
    var note: StandingNote?
    var damage: StartDamage?

    func decision(_ obstacles: [StartObstacle] = []) -> StartDecision {
        let flags = StartFlags(mode: mode, forcesNewCluster: forcesNewCluster, repairsDatabase: repairsDatabase)
        return StartDecision(DirectoryState(hasLog: hasLog, note: note, obstacles: obstacles), flags, damage: damage)
    }
}

@Suite("Decision at the start")
struct StartDecisionTests {
    private static var all: [StartSituation] {
        let notes: [StandingNote?] = [nil, .founder(votersAwaited: 3), .learner, .superseded, .damaged(reason: ""), .evicted, .removed]
        var all: [StartSituation] = []
        for mode in StartFlags.Mode.allCases {
            for bits in 0..<8 {
                var one = StartSituation(mode: mode, forcesNewCluster: bits & 1 > 0, repairsDatabase: bits & 2 > 0, hasLog: bits & 4 > 0)
                for note in notes {
                    for damage in [nil] + StartDamage.allCases.map(Optional.some) {
                        (one.note, one.damage) = (note, damage)
                        all.append(one)
                    }
                }
            }
        }
        return all
    }

    @Test("files are given up only with auto, and only on proof")
    func givingUp() {
        for one in Self.all {
            switch one.decision() {
            case .blocked: Issue.record("\(one)")
            case .discard: #expect(one.mode == .automatic && one.note == .superseded)
            case .setAside: #expect(one.mode == .automatic && one.note == .evicted)
            case .joinAnew:
                let isProved =
                    one.note == .damaged(reason: "") || one.damage == .log || one.damage == .databaseAndMembers && one.repairsDatabase
                #expect(one.mode == .automatic && isProved && !(one.forcesNewCluster && one.hasLog), "\(one)")
            case .search, .foundCluster, .joinCluster: #expect(!one.hasLog && one.damage == nil, "\(one)")
            case .run, .forceNewCluster: #expect(one.hasLog && one.damage == nil, "\(one)")
            case .repair: #expect(one.damage == .database && one.repairsDatabase, "\(one)")
            case .refuse: #expect(one.damage != nil || one.note == .removed && one.forcesNewCluster, "\(one)")
            case .stayOut: #expect(one.mode == .automatic && (one.note == .removed || one.damage == .databaseOfRemovedMember))
            }
        }
    }

    @Test("no flag or note starts on an unfinished restore")
    func obstacles() {
        for one in Self.all {
            #expect(one.decision([.dataBelow("d"), .unfinishedRecovery]) == .blocked(.unfinishedRecovery))
            #expect((one.decision([.newerNote("n")]) == one.decision()) == (one.mode != .automatic))
        }
    }

    @Test("with auto, only the last member refuses to start")
    func comingBack() {
        for one in Self.all where one.mode == .automatic && one.repairsDatabase && !one.forcesNewCluster && one.note == nil {
            #expect((one.decision() == .refuse) == [.onlyDatabase, .onlyData].contains(one.damage), "\(one)")
        }
    }

    @Test("the database and the log each need room on their volume, and both on a shared one")
    func room() {
        func shortage(_ data: UInt64, log: UInt64? = nil, told: UInt64? = 500) -> String? {
            let volume = DiskRoom.Volume(path: "/data", device: 1, freeBytes: data)
            let other = log.map { DiskRoom.Volume(path: "/log", device: 2, freeBytes: $0) }
            return DiskRoom(database: volume, log: other ?? volume, logBytes: 100, reservedBytes: 10, oldDatabaseBytes: 200)
                .shortage(databaseBytes: told)
        }
        #expect(shortage(610) == nil && shortage(609)?.contains("/data") == true)
        #expect(shortage(510, log: 100) == nil && shortage(510, log: 99)?.contains("/log") == true)
        #expect(shortage(310, told: nil) == nil && shortage(309, told: nil) != nil && shortage(610, told: .max) != nil)
    }
}
