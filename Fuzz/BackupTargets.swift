// Fuzz targets for backups: log files, and the chunks of encrypted ones.

import EtcdBackup
import EtcdBase
import EtcdRaftMessages
import EtcdSimulatedDisk

private let directoryPath = "/backup"
private let entries = (1...6).map { Entry(term: 2, index: UInt64($0), data: Bytes("entry \($0)")) }

private let key: BackupKey = {
    let (secret, salt) = ([UInt8](repeating: 7, count: BackupKey.byteCount), [UInt8](repeating: 9, count: 32))
    guard let key = try? BackupKey(contents: secret, path: "key", salt: { salt }) else { preconditionFailure("the key is refused") }
    return key
}()

/// A finished log file with a mark after each entry.
private func wellFormedLog(_ key: BackupKey?) -> (file: BackupFile, bytes: [UInt8]) {
    let disk = SimulatedDisk(seed: 1)
    let directory = BackupDirectory(directoryPath, fileSystem: disk, key: key)
    do {
        try directory.create()
        let beginning = BackupMark(time: 0, index: 0, revision: 1)
        var start = BackupPosition.newChain(BackupSource(clusterID: 1, memberID: 2), term: 2, mark: beginning)
        start.lineage = directory.lineage(at: start, note: HistoryNote(entries: entries), among: []) { _ in nil }.anchored(after: entries)
        var log = try directory.beginLog(after: start)
        for entry in entries {
            try log.append([EncodedEntry(entry)])
            try log.mark(BackupMark(time: Int64(entry.index) * 1_000_000_000, index: entry.index, revision: Int64(entry.index) + 1))
            // Each part that is synced becomes a chunk of its own.
            try log.sync()
        }
        let written = try log.finish()
        return (written, file(disk, written.path))
    } catch {
        preconditionFailure("\(error)")
    }
}

private let plainLog = wellFormedLog(nil)
private let sealedLog = wellFormedLog(key)

func fuzzBackupLogs(_ input: UnsafeRawBufferPointer) {
    var choices = Choices(input)
    let kind = choices.byte()
    let bytes = kind & 1 == 0 ? choices.remaining() : edited(plainLog.bytes, by: &choices)
    _ = HistoryNote(decoding: Bytes(bytes))
    _ = try? BackupLogContents(decoding: Bytes(bytes), path: plainLog.file.path)
    let directory = BackupDirectory(directoryPath, fileSystem: disk(with: bytes, at: plainLog.file.path))
    _ = try? directory.catalog()
    _ = try? directory.contents(of: plainLog.file)
}

/// Edits an encrypted log file. No edit may give it other entries.
func fuzzSealedBackups(_ input: UnsafeRawBufferPointer) {
    var choices = Choices(input)
    let kind = choices.byte()
    let bytes = kind & 7 == 0 ? choices.remaining() : edited(sealedLog.bytes, by: &choices)
    let directory = BackupDirectory(directoryPath, fileSystem: disk(with: bytes, at: sealedLog.file.path), key: key)
    _ = try? directory.catalog()
    guard let contents = try? directory.contents(of: sealedLog.file) else { return }
    precondition(contents.entries == entries, "an encrypted file was changed unnoticed")
}
