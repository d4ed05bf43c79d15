// The rules of a start, over all its situations.

import EtcdCondition
import Testing

@testable import EtcdDataDirectory

private struct StartSituation {
    let isAutomatic: Bool
    let forcesNewCluster: Bool, repairsDatabase: Bool, hasLog: Bool
    var note: StandingNote?
    var damage: StartDamage?

    func decision() -> StartDecision {
        let flags = StartFlags(isAutomatic: isAutomatic, forcesNewCluster: forcesNewCluster, repairsDatabase: repairsDatabase)
        return StartDecision(DirectoryState(hasLog: hasLog, note: note), flags, damage: damage)
    }
}

@Suite("Decision at the start")
struct StartDecisionTests {
    private static var all: [StartSituation] {
        let notes: [StandingNote?] = [nil, .founder(votersAwaited: 3), .learner, .superseded, .damaged(reason: ""), .evicted, .removed]
        var all: [StartSituation] = []
        for isAutomatic in [false, true] {
            for bits in 0..<8 {
                var one = StartSituation(
                    isAutomatic: isAutomatic, forcesNewCluster: bits & 1 > 0, repairsDatabase: bits & 2 > 0, hasLog: bits & 4 > 0)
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
            case .discard: #expect(one.isAutomatic && one.note == .superseded)
            case .setAside: #expect(one.isAutomatic && one.note == .evicted)
            case .joinAnew:
                let isProved =
                    one.note == .damaged(reason: "") || one.damage == .log || one.damage == .databaseAndMembers && one.repairsDatabase
                #expect(one.isAutomatic && isProved && !(one.forcesNewCluster && one.hasLog), "\(one)")
            case .search: #expect(!one.hasLog && one.damage == nil, "\(one)")
            case .run, .forceNewCluster: #expect(one.hasLog && one.damage == nil, "\(one)")
            case .repair: #expect(one.damage == .database && one.repairsDatabase, "\(one)")
            case .refuse: #expect(one.damage != nil || one.note == .removed && one.forcesNewCluster, "\(one)")
            case .stayOut: #expect(one.isAutomatic && (one.note == .removed || one.damage == .databaseOfRemovedMember))
            }
        }
    }

    @Test("no mode starts on an unfinished restore, and only auto reads the note")
    func obstacles() {
        let state = DirectoryState(hasLog: true, obstacles: [.newerNote("n"), .unfinishedRecovery])
        #expect(state.obstacle(isAutomatic: false) == .unfinishedRecovery && state.obstacle(isAutomatic: true) == .newerNote("n"))
    }

    @Test("with auto, only the last member refuses to start")
    func comingBack() {
        for one in Self.all where one.isAutomatic && one.repairsDatabase && !one.forcesNewCluster && one.note == nil {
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
