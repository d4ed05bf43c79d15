// What `--backup-command` has copied. The directory `.copied` has an empty file with the name of each copied file, and for each member
// a hash of the command that has got its newest full snapshot. The command itself may have a password.

import Crypto
import EtcdBackup
import EtcdBase
import EtcdFileIO

struct CopyRecord {
    private let directory: String
    private let commandPath: String
    private let commandHash: Bytes
    private let fileSystem: any FileSystem
    /// In memory, too, so that a clean-up of the directory does not make copied files count as lost.
    private var names: Set<BackupFileName> = []

    init(backup: String, member: MemberID, command: [String], in fileSystem: any FileSystem) {
        directory = backup + "/.copied"
        commandPath = "\(directory)/command-\(hexadecimal(member))"
        commandHash = Bytes(Array(SHA256.hash(data: Array(command.joined(separator: "\0").utf8))))
        self.fileSystem = fileSystem
    }

    func has(_ name: BackupFileName) -> Bool { names.contains(name) }

    /// - Parameter foreign: returns the files of other histories. If no command has used the directory yet, they were copied back from
    ///   the command's destination for a restore, and count as copied.
    /// - Returns: whether the same command has got the newest snapshot, and the files since.
    mutating func load(foreign: () throws -> [BackupFileName]) throws -> Bool {
        if try !fileSystem.exists(directory) {
            let known: [BackupFileName] = try foreign()
            try fileSystem.createDirectory(directory, mode: 0o700)
            for name in known { try add(name) }
        }
        names.formUnion(try fileSystem.list(directory).compactMap { BackupFileName($0) })
        guard try fileSystem.exists(commandPath) else { return false }
        if try fileSystem.contents(of: commandPath) == commandHash { return true }
        // The earlier command misses files from now on, so a return to it is a change, too.
        try fileSystem.remove(commandPath)
        return false
    }

    /// Records that the command gets a full snapshot.
    func noteSnapshot() throws(FileError) { try write(commandHash, to: commandPath) }

    mutating func add(_ name: BackupFileName) throws(FileError) {
        names.insert(name)
        try write(Bytes(), to: "\(directory)/\(name)")
    }

    mutating func remove(_ name: BackupFileName) {
        names.remove(name)
        try? fileSystem.remove("\(directory)/\(name)")
    }

    private func write(_ bytes: Bytes, to path: String) throws(FileError) {
        try fileSystem.createDirectory(directory, mode: 0o700)
        let file: any File = try fileSystem.open(path, .createOrTruncate)
        defer { file.close() }
        try file.write(bytes, at: 0)
    }
}
