// Interrupts each way to restore at each operation of the disk, in each layout.

import EtcdBase
import EtcdCondition
import EtcdFileIO
import EtcdRestore
import EtcdSimulatedDisk
import Testing

@testable import EtcdDataDirectory

@Suite struct InterruptedRestoreTests {
    private static let layouts: [(wal: String, mounts: [String])] = [
        ("", []), ("log", ["d", "log"]), ("d/member/log", []), ("", ["d/member"]), ("", ["d/member/wal"]),
        ("log", ["d/member/snap", "log"]),
    ]

    /// Checks what a start does, and leaves the disk as a member with `auto` does.
    private func start(_ machine: inout Machine, _ step: Int) throws -> Machine.Start {
        var plain = machine
        plain.disk = machine.disk.copy()
        let start = try machine.start(isAutomatic: true)
        machine.disk = machine.disk.copy()
        if machine.way != .automatic { #expect(try plain.start(isAutomatic: false) == start, "step \(step)") }
        let allowed: [Machine.Start] =
            switch machine.way {
            case .ownData: [.old, .new, .refused(.unfinishedRecovery)]
            case .automatic: [.empty, .new]
            case .file, .backup, .survivor: [.empty, .new, .refused(.unfinishedRestore)]
            }
        #expect(allowed.contains(start), "step \(step)")
        return start
    }

    /// Follows the remedy, which is to repeat the command.
    private func finish(_ machine: inout Machine, _ step: Int) throws {
        if try start(&machine, step) != .new {
            try machine.restore()
            machine.disk = machine.disk.crash(seed: UInt64(step))
            #expect(try machine.start(isAutomatic: true) == .new, "step \(step)")
        }
        #expect(try !machine.disk.exists("d/restore.tmp"), "step \(step)")
        guard machine.way == .ownData else { return }
        let copy = try #require(try machine.files.copy(1), "step \(step)")
        #expect(try Recovery([copy], SilentHost(machine.disk)).plan.revision == 7, "step \(step)")
        #expect(try machine.files.newestCopy() == copy.member && machine.disk.exists(copy.member + "/keep"), "step \(step)")
    }

    @Test(arguments: Machine.Way.allCases, layouts)
    func thePowerFails(way: Machine.Way, layout: (wal: String, mounts: [String])) throws {
        let fresh = try Machine(way, wal: layout.wal, mounts: layout.mounts)
        var random = SeededRandom(seed: 1)
        var hasRefused = false
        for step in 1... {
            var machine = fresh
            machine.disk = fresh.disk.copy()
            machine.disk.plan(DiskFaults(powerFailsAtOperation: step))
            let isComplete = (try? machine.restore()) != nil
            let isBegun = try machine.disk.copy().exists(Installation(.intoVacancy, in: machine.files).database)
            machine.disk = machine.disk.crash(seed: random.next())
            let first = try start(&machine, step)
            if isComplete { #expect(first == .new) }
            if way != .automatic, isBegun { #expect(first != .empty, "step \(step)") }
            if case .refused = first {
                hasRefused = true
                // The repetition is killed, too.
                machine.disk.plan(DiskFaults(powerFailsAtOperation: .random(in: 1...step, using: &random)))
                try? machine.restore()
                machine.disk = machine.disk.copy()
                #expect(try machine.files.unfinishedRestore() != nil || machine.files.hasLog, "step \(step)")
            }
            try finish(&machine, step)
            if isComplete { break }
        }
        #expect(hasRefused == (way != .automatic))
    }

    @Test(arguments: [Machine.Way.file, .ownData, .automatic], [layouts[1], layouts[3]])
    func aSyncFails(way: Machine.Way, layout: (wal: String, mounts: [String])) throws {
        let fresh = try Machine(way, wal: layout.wal, mounts: layout.mounts)
        for step in 1... {
            var machine = fresh
            machine.disk = fresh.disk.copy()
            machine.disk.plan(DiskFaults(failingSynchronization: step))
            let isComplete = (try? machine.restore()) != nil
            #expect(isComplete == (machine.disk.synchronizationCount < step), "step \(step)")
            machine.disk = machine.disk.copy()
            try finish(&machine, step)
            if isComplete { break }
        }
    }

    @Test func aRecoveryDoesNotMixItsLogWithWhatIsLeftOfAnOlderCopy() throws {
        let machine = try Machine(.ownData, wal: "log")
        try machine.disk.createDirectory("log/.aside.1", mode: 0o700)
        try machine.disk.replaceContents(of: "log/.aside.1/0000000000000000-0000000000000000.wal", with: "older")
        try machine.restore()
        #expect(try machine.files.copy(2)?.wal == "log/.aside.2" && machine.disk.list("log/.aside.1").count == 1)
    }

    @Test(arguments: [Machine.Way.file, .automatic], ["snap/db", "wal/1.wal", "snap/1.snap.db", "db.repaired"])
    func dataThatAppearDuringTheCopyAreKept(way: Machine.Way, name: String) throws {
        let machine = try Machine(way, wal: "log", mounts: ["d/member/wal"])
        let staged = try machine.stage()
        let data = try machine.disk.contents(of: "snapshot.db")
        try machine.disk.replaceContents(of: "d/member/" + name, with: data)
        #expect(throws: DirectoryError.notEmpty("d")) { try staged.commit(gate: nil, hasForceFlag: false) }
        let isKept = try machine.disk.contents(of: "d/member/" + name) == data
        #expect(try isKept && !machine.files.has(.standing))
    }

    @Test func aRecoveryThatHasTouchedNothingDoesNotKeepAMemberFromJoiningAgain() throws {
        let machine = try Machine(.ownData)
        try machine.files.write(.standing, .evicted)
        _ = try machine.stage()
        #expect(try machine.start(isAutomatic: true) == .empty && machine.files.unfinishedRestore() == nil)
    }

    @Test func aStartKeepsOtherFilesInTheFolderOfRestores() throws {
        let machine = try Machine(.ownData)
        try machine.disk.createDirectory("d/restore.tmp", mode: 0o700)
        for name in ["snapshot.db", "log-metadata"] { try machine.disk.replaceContents(of: "d/restore.tmp/\(name)", with: "data") }
        #expect(try machine.files.removeStaging() == "d/restore.tmp")
        #expect(try machine.disk.list("d/restore.tmp") == ["snapshot.db"])
    }

    @Test func aStartKeepsOtherFilesAmongThoseOfARestore() throws {
        let machine = try Machine(.ownData)
        let member = "d/restore.tmp/member"
        for path in ["d/restore.tmp", member, member + "/snap", member + "/wal"] { try machine.disk.createDirectory(path, mode: 0o700) }
        for name in ["notes.txt", "history", "snap/db", "snap/saved.db", "wal/0-0.wal"] {
            try machine.disk.replaceContents(of: "\(member)/\(name)", with: "data")
        }
        #expect(try machine.files.removeStaging() == "d/restore.tmp")
        #expect(try machine.disk.list(member).sorted() == ["notes.txt", "snap"] && machine.disk.list(member + "/snap") == ["saved.db"])
    }

    @Test func noRestoreDeletesBehindALinkInThePlaceOfItsFolder() throws {
        let machine = try Machine(.ownData)
        try machine.disk.mount("d/restore.tmp")
        try machine.disk.replaceContents(of: "d/restore.tmp/log-metadata", with: "data")
        #expect(throws: DirectoryError.notEmpty("d/restore.tmp")) { try machine.stage() }
        #expect(try machine.disk.list("d/restore.tmp") == ["log-metadata"])
    }

    @Test(arguments: layouts)
    func noRestoreTouchesAMembersData(layout: (wal: String, mounts: [String])) throws {
        let used = try Machine(.ownData, wal: layout.wal, mounts: layout.mounts)
        try used.disk.createDirectory("d/restore.tmp", mode: 0o700)
        for kind in [Installation.Kind.intoVacancy, .automatic] {
            let operations = used.disk.operationCount
            #expect(throws: DirectoryError.notEmpty("d")) { try Installation(kind, in: used.files).begin() }
            #expect(used.disk.operationCount == operations)
        }
    }
}
