// Tests that a log file returns what was written, and that damage is noticed.

import EtcdBase
import EtcdFileIO
import EtcdRaftMessages
import EtcdSimulatedDisk
import Testing

@testable import EtcdBackup

@Suite("Log files of a backup")
struct LogFileTests {
    @Test("a finished file contains its entries and marks, and the next file continues it", arguments: [false, true])
    func content(isSealed: Bool) throws {
        let directory = try BackupDirectory(SimulatedDisk(seed: 1), key: isSealed ? testKey() : nil)
        var log = try directory.newLog(after: 6)
        #expect(log.nextIndex == 7 && !log.hasEntries)
        try log.append(entries(7...9))
        try log.append(entries(8...10))
        #expect(throws: BackupError.missingEntries(expected: 11, found: 12)) { try log.append(entries(12...12)) }
        try log.mark(BackupMark(time: 9 * second, index: 9, revision: 30))
        try log.mark(BackupMark(time: 10 * second, index: 10, revision: 31))
        let file = try log.finish()
        let suffix = isSealed ? ".entries.sealed" : ".entries"
        #expect(file.name.description.hasPrefix("log-0000000000000007-000000000000000a-"))
        #expect(try file.path.hasSuffix(suffix) && directory.names.count == 1)

        let contents = try directory.contents(of: file)
        #expect(contents.isFinished && contents.entries == entries(7...10) && contents.end == log.position)
        #expect(contents.marks.map(\.time) == [9 * second, 10 * second] && contents.marks.map(\.index) == [9, 10])
        var next = try directory.beginLog(after: log.position)
        try next.append(entries(11...11))
        let following = try directory.contents(of: try next.finish())
        #expect(following.start == contents.end && following.end.digest != contents.end.digest)
    }

    @Test("a file is due after 60 seconds if it has entries, or when it is large")
    func due() throws {
        let directory = try BackupDirectory(SimulatedDisk(seed: 1))
        var log = try directory.newLog()
        try log.mark(mark(0))
        try log.mark(BackupMark(time: second, index: 0, revision: 1))
        #expect(!log.isDue(at: 1000 * second))
        try log.append(entries(1...1))
        #expect(!log.isDue(at: 60 * second) && log.isDue(at: 61 * second))
        #expect(log.isDue(at: -3600 * second), "the clock was set back")
        try log.append([Entry(term: 2, index: 2, data: Bytes(Array(repeating: 1, count: Int(BackupLogWriter.sizeBytesMax))))])
        #expect(log.isDue(at: second))
    }

    @Test("every changed bit of a finished file is noticed", arguments: [false, true])
    func damage(isSealed: Bool) throws {
        let disk = SimulatedDisk(seed: 1)
        let directory = try BackupDirectory(disk, key: isSealed ? testKey() : nil)
        var log = try directory.newLog()
        try log.write(1...2)
        let file = try log.finish()
        for offset in 0..<file.sizeBytes {
            let bit = Int(offset % 8)
            #expect(disk.flipBit(of: file.path, at: offset, bit: bit))
            #expect(throws: BackupError.self, "byte \(offset)") { try directory.contents(of: file) }
            #expect(disk.flipBit(of: file.path, at: offset, bit: bit))
        }
        _ = try directory.contents(of: file)
    }

    @Test("a file that the disk has changed is not finished")
    func damageWhileWriting() throws {
        let disk = SimulatedDisk(seed: 1)
        var log = try BackupDirectory(disk).newLog()
        try log.write(1...2)
        try log.sync()
        let path = try "backup/\(#require(disk.list("backup").first))"
        #expect(disk.flipBit(of: path, at: 100, bit: 3))
        let damage = BackupError.damaged(path: path, reason: "it does not have the content that was written")
        #expect(throws: damage) { try log.finish() }
    }

    @Test(
        "indices and times that no member writes are refused, because calculations with them would overflow",
        arguments: [BackupMark(time: .min, index: 1, revision: 1), BackupMark(time: second, index: .max, revision: 1)])
    func impossibleNumbers(mark: BackupMark) throws {
        func file(_ position: BackupPosition) -> LogRecordEncoder {
            var encoder = LogRecordEncoder(previous: position.digest)
            encoder.append(.header) { position.encodeHeader(into: &$0) }
            return encoder
        }
        let impossible = BackupPosition.newChain(source, term: 2, mark: mark)
        #expect(throws: BackupError.self) { try BackupLogContents(decoding: file(impossible).bytes, path: "header") }

        var encoder = file(.newChain(source, term: 2, mark: EtcdBackupTests.mark(1)))
        #expect(try BackupLogContents(decoding: encoder.bytes, path: "sound").end.index == 1)
        encoder.append(.end) { LogEnd(impossible, firstTime: 0).encode(into: &$0) }
        #expect(LogEnd(record: encoder.bytes.dropFirst(encoder.count - LogFormat.endRecordBytes)) == nil)
        encoder = file(.newChain(source, term: 2, mark: EtcdBackupTests.mark(1)))
        encoder.append(.mark) { mark.encode(into: &$0) }
        #expect(throws: BackupError.self) { try BackupLogContents(decoding: encoder.bytes, path: "mark") }
    }

    @Test("a damaged file whose name has the highest index does not stop the catalog")
    func impossibleName() throws {
        let disk = SimulatedDisk(seed: 1)
        let directory = try BackupDirectory(disk)
        var log = try directory.newLog()
        try log.write(1...2)
        _ = try log.finish()
        let previous = log.position.digest.number
        for (first, last) in [(3, LogIndex.max), (9, 9)] as [(LogIndex, LogIndex)] {
            let name = BackupFileName.log(first: first, last: last, previous: previous, isSealed: false)
            let file = try disk.open("backup/\(name)", .createNew)
            try file.write(Bytes("damaged"), at: 0)
            file.close()
        }
        let catalog = try directory.catalog()
        #expect(catalog.damaged.count == 2 && catalog.chains.map(\.end.index) == [2])
    }

    @Test("what is left of an interrupted file counts up to its last whole record")
    func cuts() throws {
        let disk = SimulatedDisk(seed: 1)
        let directory = try BackupDirectory(disk)
        var log = try directory.newLog()
        try log.write(1...4)
        let bytes = try disk.contents(of: try log.finish().path)
        var counts: Set<Int> = []
        for end in 0..<bytes.count {
            guard let contents = try? BackupLogContents(decoding: bytes.prefix(end), path: "cut") else {
                #expect(counts.isEmpty, "only the header is necessary")
                continue
            }
            #expect(!contents.isFinished && contents.entries == Array(entries(1...4).prefix(contents.entries.count)))
            #expect(contents.end.index == LogIndex(contents.entries.count))
            counts.insert(contents.entries.count)
        }
        #expect(counts == [0, 1, 2, 3, 4])
    }

    @Test("encrypted files need their key, and chunks cannot change places")
    func keys() throws {
        let disk = SimulatedDisk(seed: 1)
        let directory = try BackupDirectory(disk, key: testKey())
        var log = try directory.newLog()
        try log.write(1...2)
        let file = try log.finish()
        let content = try disk.contents(of: file.path)
        #expect(!content.description.contains("entry"))
        #expect(throws: BackupError.missingKey(path: file.path)) { try BackupDirectory(disk).contents(of: file) }
        #expect(throws: BackupError.missingKey(path: file.path)) { try BackupDirectory(disk).catalog() }
        #expect(throws: BackupError.self) { try BackupDirectory(disk, key: testKey(3)).contents(of: file) }

        // The header and the entries are one chunk each. Without the first one, or with a repetition, nothing can be read.
        let first = 40 + 8 + Int(content.array[40]) + Int(content.array[41]) << 8
        for changed in [
            content.prefix(40).array + content.dropFirst(first).array, content.prefix(first).array + content.dropFirst(40).array,
        ] {
            let output = try disk.open(file.path, .createOrTruncate)
            try output.write(Bytes(changed), at: 0)
            #expect(throws: BackupError.self) { try directory.contents(of: file) }
        }
    }

    @Test("a key file has 32 bytes, or their base64")
    func keyFiles() throws {
        let disk = SimulatedDisk(seed: 1)
        var log = try BackupDirectory(disk, key: testKey()).newLog()
        let file = try log.finish()
        let text = Array("AQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQE=\n".utf8)
        let key = try BackupKey(contents: text, path: "key") { [] }
        _ = try BackupDirectory(disk, key: key).contents(of: file)
        for wrong in [
            "", "short", "AQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEB!", "AQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEBAQEB",
        ] {
            #expect(throws: BackupError.invalidKey(path: "key")) { try BackupKey(contents: Array(wrong.utf8), path: "key") { [] } }
        }
    }
}
