// Sets a member's files aside while the power fails, with each of its directories on a volume of its own.

import EtcdBase
import EtcdCondition
import EtcdDataDirectory
import EtcdFileIO
import EtcdSimulatedDisk
import Testing

@Suite("Setting files aside")
struct SettingAsideTests {
    private func write(_ text: String, to path: String, _ disk: SimulatedDisk) throws {
        try disk.createDirectory(parentDirectory(of: path), mode: 0o700)
        let file = try disk.open(path, .createNew)
        try file.write(Bytes(text), at: 0)
        try file.synchronizeData()
        file.close()
        for parent in sequence(first: path, next: { $0 == "." ? nil : parentDirectory(of: $0) }).dropFirst() {
            try disk.syncDirectory(parent)
        }
    }

    private func texts(below path: String, _ disk: SimulatedDisk) throws -> [String] {
        guard let status = try disk.status(path) else { return [] }
        return try status.isDirectory ? disk.list(path).flatMap { try texts(below: "\(path)/\($0)", disk) } : ["\(disk.contents(of: path))"]
    }

    @Test(
        "the newest files are kept whole, older ones go, and those of others stay where they are",
        arguments: [[], ["log"], ["d/member"], ["d/member/wal"], ["d/member/snap"], ["d/member", "d/member/snap", "log"]])
    func powerFailure(mounts: [String]) throws {
        let layout = DataDirectory("d", wal: mounts.contains("log") ? "log" : "")
        let own = [layout.database, layout.snapshots + "/1.snap", layout.keyIndex, layout.wal + "/1.wal", layout.wal + "/2.wal"]
        let foreign = mounts.map { $0 + "/notes.tmp" }
        for step in 1... {
            var disk = SimulatedDisk(seed: UInt64(step))
            var files: MemberDirectory { MemberDirectory(layout, disk) }
            for path in mounts { try disk.mount(path) }
            for path in foreign { try write("foreign", to: path, disk) }
            for path in own { try write("old", to: path, disk) }
            try files.apply(.setAside(as: .evicted))
            for path in own { try write(path, to: path, disk) }
            disk.plan(DiskFaults(powerFailsAtOperation: disk.operationCount + step))
            let isComplete = (try? files.apply(.setAside(as: .evicted))) != nil
            disk = disk.crash(seed: UInt64(step))
            let left = try own.count(where: disk.exists)
            let note = try files.read(.standing)
            #expect(note == .evicted || left == 0 || left == own.count, "step \(step): a start would use a part of the files")
            if note != nil || left > 0 { try files.apply(.setAside(as: .evicted)) }
            _ = try files.removeOlderCopies()
            let found = try texts(below: "d", disk) + texts(below: "log", disk)
            #expect(Set(found).isSuperset(of: own) && !found.contains("old"), "step \(step)")
            #expect(try !own.contains(where: disk.exists) && foreign.allSatisfy(disk.exists) && files.newestCopy() != nil)
            if isComplete { break }
        }
    }

    @Test("the copies from before a restore stay, and later ones go as usual", arguments: [[], ["d/member"]])
    func restore(mounts: [String]) throws {
        let (layout, disk) = (DataDirectory("d"), SimulatedDisk(seed: 1))
        let files = MemberDirectory(layout, disk)
        for path in mounts { try disk.mount(path) }
        for text in ["damaged", "before the restore", "damaged again", "newest"] {
            try write(text, to: layout.database, disk)
            try files.apply(text == "before the restore" ? .vacate(record: nil) : .setAside(as: .evicted))
        }
        #expect(try files.removeOlderCopies().count == 1)
        #expect(
            try Set(texts(below: "d", disk)).subtracting(["\(StandingNote.evicted.encoded)"]) == [
                "", "damaged", "before the restore", "newest",
            ])
    }
}
