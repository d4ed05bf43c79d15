// Damages small logs byte by byte. Opening a log must cut off a torn tail, refuse any other damage, and never return
// records that were not written.

import EtcdBase
import EtcdFileIO
import EtcdRaftMessages
import EtcdSimulatedDisk
import Testing

@testable import EtcdWAL

@Suite struct DamageTests {
    let options = WriteAheadLog.Options(segmentSizeBytes: 8192)

    /// Creates a log with five saves. Returns the records of each save, and the offsets at which the saves begin and end.
    private func build(_ disk: SimulatedDisk, lastBatch: Int = 1) throws -> (saves: [[Appended]], ends: [Int]) {
        var random = SeededRandom(seed: 11)
        var log = try WriteAheadLog.create(disk, "wal", metadata: "meta", options: options)
        var saves: [[Appended]] = []
        var ends: [Int] = [Int(log.offset)]
        var index: UInt64 = 0
        for round in 0..<5 {
            var entries: [Entry] = []
            for _ in 0..<(round == 4 ? lastBatch : 2) {
                index += 1
                entries.append(entry(index, term: 3, text(20 + Int(random.next() % 30), &random)))
            }
            let state = HardState(term: 3, vote: 0x1234_5678_9abc, commit: index - 1)
            try log.save(entries, state)
            saves.append(entries.map { .entry($0) } + [.state(state)])
            ends.append(Int(log.offset))
        }
        try log.close()
        return (saves, ends)
    }

    /// Opens the damaged log and expects the first `kept` saves completely, followed by any number of the later records. Then
    /// appends a record and reads everything again.
    private func openAndGoOn(_ disk: SimulatedDisk, _ saves: [[Appended]], keeping kept: Int) throws {
        var log = try WriteAheadLog.open(disk, "wal", at: origin, options: options)
        let taken = log.takeContents()
        let contents = try #require(taken)
        let found = LogModel(contents)
        let sure = saves[..<kept].flatMap { $0 }
        let all = saves.flatMap { $0 }
        #expect((sure.count...all.count).contains { LogModel(all[..<$0]) == found })
        let next = entry(UInt64(found.entries.count) + 1, term: 9, "after the accident")
        let state = HardState(term: 9, vote: 1, commit: 0)
        try log.save([next], state)
        try log.close()
        let again = LogModel(try WriteAheadLog.read(disk, "wal", at: origin))
        #expect(again.entries == found.entries + [next])
        #expect(again.hardState == state)
    }

    @Test func fileThatEndsAnywhereInTheLastBatchIsCut() throws {
        let disk = SimulatedDisk(seed: 1)
        let (saves, ends) = try build(disk, lastBatch: 12)
        for size in ends[4]..<ends[5] {
            let copy = disk.copy()
            try copy.truncate(firstSegment(), to: size)
            try openAndGoOn(copy, saves, keeping: 4)
            // Opening keeps a copy of the damaged segment. There is none if the file ends between two frames, which is possible
            // only at a multiple of 8 bytes.
            if size % 8 != 0 { #expect(try copy.contents(of: firstSegment() + ".broken").count == size) }
        }
    }

    @Test func anySectorsOfTheLastBatchMayBeMissing() throws {
        let disk = SimulatedDisk(seed: 1)
        let (saves, ends) = try build(disk, lastBatch: 60)
        let before = try disk.contents(of: firstSegment())
        let sectors = Array(ends[4] / 512...(ends[5] - 1) / 512)
        #expect(sectors.count > 5)
        for subset in 1..<(1 << sectors.count) {
            let copy = disk.copy()
            for (bit, sector) in sectors.enumerated() where subset >> bit & 1 == 1 {
                let start = max(sector * 512, ends[4])
                let length = min((sector + 1) * 512, before.count) - start
                try copy.overwrite(firstSegment(), at: start, with: Bytes([UInt8](repeating: 0, count: length)))
            }
            try openAndGoOn(copy, saves, keeping: 4)
        }
    }

    /// Disks write whole sectors, so a write that is torn within a sector does not happen in practice. The log may refuse such
    /// a tail, but must never misread it.
    @Test func zeroesFromAnyByteOnAreCutOrRefused() throws {
        let disk = SimulatedDisk(seed: 1)
        let (saves, ends) = try build(disk, lastBatch: 20)
        var refused = 0
        for start in ends[4]..<ends[5] {
            let copy = disk.copy()
            try copy.overwrite(firstSegment(), at: start, with: Bytes([UInt8](repeating: 0, count: ends[5] - start)))
            do {
                try openAndGoOn(copy, saves, keeping: 4)
            } catch let error as WALError {
                guard case .damaged(let damage) = error else { throw error }
                #expect(damage.path == firstSegment())
                #expect(Int(damage.offset) >= ends[4] && Int(damage.offset) <= start)
                refused += 1
            }
        }
        #expect(refused < ends[5] - ends[4])
    }

    @Test func everyFlippedBitIsRefusedOrHarmless() throws {
        let disk = SimulatedDisk(seed: 1)
        let (saves, ends) = try build(disk, lastBatch: 12)
        let whole = LogModel(saves.flatMap { $0 })
        var refused = 0
        for offset in 0..<ends[5] + 600 {
            for bit in 0..<8 {
                let copy = disk.copy()
                #expect(copy.flipBit(of: firstSegment(), at: UInt64(offset), bit: bit))
                do {
                    let contents = try WriteAheadLog.read(copy, "wal", at: origin)
                    #expect(LogModel(contents) == whole, "byte \(offset) bit \(bit)")
                    #expect(contents.metadata == "meta", "byte \(offset) bit \(bit)")
                } catch {
                    guard case .damaged(let damage) = error else {
                        // The log is refused in this case, too: no record of the empty snapshot at `origin` was found.
                        if case .snapshotNotFound = error { continue }
                        Issue.record("byte \(offset) bit \(bit): \(error)")
                        continue
                    }
                    #expect(damage.path == firstSegment())
                    // The damage is detected in the frame itself, or at the latest in the next one.
                    #expect(Int(damage.offset) <= offset + 80)
                    #expect(offset < ends[5] + 8, "zeroes behind the log are none of its business")
                    refused += 1
                }
            }
        }
        // Most bits matter. Only those of the padding do not.
        #expect(refused > ends[5] * 8 * 8 / 10)
    }

    /// Disks write whole sectors. A length field in the last eight bytes of a sector may be lost, although its record in
    /// the next sector was written.
    @Test func lengthLostAloneAtASectorsEndIsATornWrite() throws {
        let disk = SimulatedDisk(seed: 1)
        var log = try WriteAheadLog.create(disk, "wal", metadata: "meta", options: options)
        var random = SeededRandom(seed: 4)
        var index: UInt64 = 0
        while log.offset % 512 != 504 {
            index += 1
            try log.save([entry(index, text(Int(random.next() % 64), &random))], HardState())
        }
        let position = Int(log.offset)
        try log.save([entry(index + 1, text(100, &random))], HardState())
        try log.close()
        try disk.overwrite(firstSegment(), at: position, with: Bytes([UInt8](repeating: 0, count: 8)))
        log = try WriteAheadLog.open(disk, "wal", at: origin, options: options)
        let taken = log.takeContents()
        #expect(taken?.entries.count == Int(index))
        let offset = log.offset
        #expect(Int(offset) == position)
    }

    /// Foreign data has zeroes and small numbers, which resemble the end of the log and the length of an unfinished frame.
    @Test(arguments: 0..<4)
    func overwrittenRecordsNeverEndTheLogInSilence(seed: UInt64) throws {
        let disk = SimulatedDisk(seed: 1)
        let (saves, ends) = try build(disk, lastBatch: 40)
        let whole = LogModel(saves.flatMap { $0 })
        var random = SeededRandom(seed: seed)
        for start in stride(from: ends[0], to: ends[5] - 1024, by: 8) {
            for first: UInt64 in [0, 24, 4000, random.next() >> 8] {
                let count = [0, 1, 4, 63 - start % 512 / 8][Int(random.next() % 4)]
                let words = [first] + (0..<count).map { _ in random.next() % 3 < seed ? 0 : random.next() }
                let foreign = words.flatMap { word in (0..<8).map { UInt8(truncatingIfNeeded: word >> (8 * $0)) } }
                let copy = disk.copy()
                try copy.overwrite(firstSegment(), at: start, with: Bytes(foreign))
                guard let contents = try? WriteAheadLog.read(copy, "wal", at: origin), LogModel(contents) != whole else { continue }
                #expect(try WriteAheadLog.signOfLoss(copy, "wal", contents, options: options) != nil, "\(words.prefix(2)) at \(start)")
            }
        }
    }

    @Test func aLongRecordThatEndsAtAnyByteIsNoSignOfLoss() throws {
        for before in stride(from: 380, to: 460, by: 8) {
            let disk = SimulatedDisk(seed: 1)
            var random = SeededRandom(seed: 5)
            var log = try WriteAheadLog.create(disk, "wal", metadata: "meta", options: options)
            try log.save([entry(1, text(before, &random))], HardState())
            let start = Int(log.offset)
            try log.save([entry(2, text(2000, &random))], HardState())
            try log.close()
            for cut in start + 8..<start + 40 {
                let copy = disk.copy()
                try copy.overwrite(firstSegment(), at: cut, with: Bytes([UInt8](repeating: 0, count: 3000)))
                let contents = try WriteAheadLog.read(copy, "wal", at: origin)
                #expect(contents.entries.count == 1 && contents.tornTail != nil)
                #expect(try WriteAheadLog.signOfLoss(copy, "wal", contents, options: options) == nil)
            }
        }
    }

    @Test func damageInAnEarlierSegmentIsNeverATornTail() throws {
        let disk = SimulatedDisk(seed: 1)
        var log = try WriteAheadLog.create(disk, "wal", metadata: "meta", options: .init(segmentSizeBytes: 2048))
        var random = SeededRandom(seed: 2)
        for index in 1...10 as ClosedRange<UInt64> {
            try log.save(
                [entry(index, text(1500, &random))],
                HardState(term: 1, vote: 1, commit: index - 1)
            )
        }
        try log.close()
        let size = try disk.contents(of: firstSegment()).count
        #expect(size > 2048)
        for cut in stride(from: 8, to: size, by: 13) {
            let copy = disk.copy()
            try copy.truncate(firstSegment(), to: cut)
            #expect(throws: WALError.self, "\(cut)") { try WriteAheadLog.read(copy, "wal", at: origin) }
        }
        let copy = disk.copy()
        try copy.overwrite(firstSegment(), at: 512, with: Bytes([UInt8](repeating: 0, count: 512)))
        let error = #expect(throws: WALError.self) { _ = try WriteAheadLog.open(copy, "wal", at: origin) }
        guard case .damaged(let damage)? = error, case .checksum = damage.reason else {
            Issue.record("\(String(describing: error))")
            return
        }
        #expect(damage.offset == 64)
        #expect(try !copy.list("wal").contains { $0.hasSuffix(".broken") })
    }

    @Test func oldBytesBehindTheEndAreCleared() throws {
        let disk = SimulatedDisk(seed: 1)
        let (saves, ends) = try build(disk)
        try disk.overwrite(firstSegment(), at: ends[5] + 700, with: "something a lost sector left behind")
        try openAndGoOn(disk, saves, keeping: 5)
        let contents = try disk.contents(of: firstSegment())
        #expect(isZero(contents.dropFirst(ends[5] + 600)))
        #expect(try !disk.list("wal").contains { $0.hasSuffix(".broken") })
    }

    @Test func tornTailIsReportedWithItsCopy() throws {
        let disk = SimulatedDisk(seed: 1)
        let (_, ends) = try build(disk, lastBatch: 60)
        let last = ends[4] / 512 * 512 + 512
        try disk.overwrite(firstSegment(), at: last, with: Bytes([UInt8](repeating: 0, count: 512)))
        let before = try disk.contents(of: firstSegment())
        let contents = try WriteAheadLog.read(disk, "wal", at: origin)
        #expect(contents.tornTail?.path == firstSegment())
        #expect(contents.brokenCopy == nil)
        #expect(try disk.contents(of: firstSegment()) == before)

        var log = try WriteAheadLog.open(disk, "wal", at: origin, options: options)
        let taken = log.takeContents()
        #expect(taken?.brokenCopy == firstSegment() + ".broken")
        #expect(taken?.tornTail == contents.tornTail)
        #expect(try disk.contents(of: firstSegment() + ".broken") == before)
        #expect(try disk.contents(of: firstSegment()).count == before.count)
    }

    @Test("a torn tail is cut off on a full disk, and no partial copy stays")
    func tornTailOnFullDisk() throws {
        let disk = SimulatedDisk(seed: 1)
        let (_, ends) = try build(disk, lastBatch: 60)
        try disk.overwrite(firstSegment(), at: ends[4] / 512 * 512 + 512, with: Bytes([UInt8](repeating: 0, count: 512)))
        disk.plan(DiskFaults(capacityBytes: 8192 + 100))
        var log = try WriteAheadLog.open(disk, "wal", at: origin, options: options)
        let taken = log.takeContents()
        #expect(taken?.tornTail != nil && taken?.lacksCopy == true)
        #expect(try !disk.list("wal").contains { $0.hasSuffix(".broken") })
    }

    /// After random changes of all kinds, reading must end, either with an error or with entries that were written.
    @Test(arguments: 0..<8)
    func mutatedLogsAreReadWithoutAccident(seed: UInt64) throws {
        let disk = SimulatedDisk(seed: 1)
        let (saves, ends) = try build(disk, lastBatch: 12)
        let written = saves.flatMap { $0 }
        let sound = try disk.contents(of: firstSegment()).prefix(ends[5] + 64).array
        var random = SeededRandom(seed: seed)
        for _ in 0..<400 {
            var bytes = sound
            for _ in 0...random.next() % 4 { mutate(&bytes, &random) }
            let file = try disk.open(firstSegment(), .createOrTruncate)
            try file.write(Bytes(bytes), at: 0)
            file.close()
            guard let contents = try? WriteAheadLog.read(disk, "wal", at: origin) else { continue }
            for entry in contents.entries { #expect(written.contains(.entry(entry))) }
        }
    }

    private func mutate(_ bytes: inout [UInt8], _ random: inout SeededRandom) {
        guard !bytes.isEmpty else { return }
        let position = Int(random.next() % UInt64(bytes.count))
        let length = min(Int(random.next() % 64), bytes.count - position)
        switch random.next() % 6 {
        case 0: bytes[position] ^= 1 << UInt8(random.next() % 8)
        case 1: bytes[position] = UInt8(truncatingIfNeeded: random.next())
        case 2: bytes.removeSubrange(position..<position + length)
        case 3:
            bytes.insert(contentsOf: repeatElement(UInt8(truncatingIfNeeded: random.next()), count: length), at: position)
        case 4: bytes.removeLast(bytes.count - position)
        default:
            // Replaces a length field by random bytes.
            let field = position / 8 * 8
            for byte in field..<min(field + 8, bytes.count) { bytes[byte] = UInt8(truncatingIfNeeded: random.next()) }
        }
    }
}
