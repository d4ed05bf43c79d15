// The owner of a member's data directory. This file has the access to its notes. All functions of this module block.

package import EtcdBackup
import EtcdBase
package import EtcdFileIO

package struct MemberDirectory: Sendable {
    package let layout: DataDirectory
    package let disk: any FileSystem

    package init(_ layout: DataDirectory, _ disk: any FileSystem) {
        self.layout = layout
        self.disk = disk
    }

    package func path<Value>(of note: Note<Value>) -> String { "\(layout.member)/\(note.file.rawValue)" }

    package func has<Value>(_ note: Note<Value>) throws(FileError) -> Bool { try disk.exists(path(of: note)) }

    /// Throws errors of the system, which prove nothing about the file.
    package func read<Value>(_ note: Note<Value>) throws(FileError) -> Value? {
        guard try has(note) else { return nil }
        do {
            return note.decode(try disk.contents(of: path(of: note)))
        } catch {
            guard error.isUnreadable else { throw error }
            return note.decode(Bytes())
        }
    }

    /// Takes any file that it cannot read for a damaged one.
    package subscript<Value>(note: Note<Value>) -> Value? {
        (try? has(note)) == true ? note.decode((try? disk.contents(of: path(of: note))) ?? Bytes()) : nil
    }

    /// A crash leaves the old note or the new one, or an empty mark.
    /// - Parameter value: nil removes the note.
    package func write<Value>(_ note: Note<Value>, _ value: Value?) throws(FileError) {
        guard let value else { return try remove(note) }
        try disk.createDirectory(layout.member, mode: 0o700)
        try disk.syncDirectory(layout.path)
        guard note.isMark else { return try disk.replaceContents(of: path(of: note), with: note.encode(value)) }
        let file = try disk.open(path(of: note), .createOrTruncate)
        defer { file.close() }
        try disk.syncDirectory(layout.member)
        try file.write(note.encode(value), at: 0)
        try file.synchronizeData()
    }

    package func remove<Value>(_ note: Note<Value>) throws(FileError) {
        guard try has(note) else { return }
        try disk.remove(path(of: note))
        try disk.syncDirectory(layout.member)
    }

    package func markForced(_ isForced: Bool) throws(FileError) {
        if try has(.forced) != isForced { try write(.forced, isForced ? () : nil) }
    }

    /// An empty note if there is no file.
    package func history() throws -> HistoryNote {
        if let note = try has(.history) ? read(.history) : HistoryNote() { return note }
        throw BackupError.damaged(path: path(of: .history), reason: "its checksum is wrong")
    }

    /// If the last process has left `Note.readFailed`, reads the whole database without a mapping. The mark alone proves nothing: the
    /// file may have been replaced since.
    package func checkMarkedDatabase() throws(FileError) {
        guard try has(.readFailed) else { return }
        if try disk.exists(layout.database) {
            let file = try disk.open(layout.database, .read)
            defer { file.close() }
            let pieceBytes = 1 << 20
            for offset in stride(from: 0, to: try file.size(), by: pieceBytes) { _ = try file.read(count: pieceBytes, at: offset) }
        }
        try remove(.readFailed)
    }
}
