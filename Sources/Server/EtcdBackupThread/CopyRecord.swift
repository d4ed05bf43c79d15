// What `--backup-command` has copied, as empty files in the directory `.copied`: NAME if any member's command has the file, and
// NAME.MEMBER if this member's has. Members can share a directory and a snapshot, and yet copy to different places. For each member, a
// further file has a hash of the command that has got its newest full snapshot. The command itself may have a password.

import Crypto
import EtcdBackup
import EtcdBase
import EtcdFileIO

struct CopyRecord {
    private let directory: String
    private let ownSuffix: String
    private let commandPath: String
    private let commandHash: Bytes
    private let fileSystem: any FileSystem
    /// This member's copies. They are in memory, too, so that a clean-up of the directory does not make them count as lost.
    private var names: Set<BackupFileName> = []

    init(backup: String, member: MemberID, command: [String], in fileSystem: any FileSystem) {
        directory = backup + "/.copied"
        ownSuffix = "." + hexadecimal(member)
        commandPath = "\(directory)/command-\(hexadecimal(member))"
        commandHash = Bytes(Array(SHA256.hash(data: Array(command.joined(separator: "\0").utf8))))
        self.fileSystem = fileSystem
    }

    /// Whether this member's command has copied the file.
    func has(_ name: BackupFileName) -> Bool { names.contains(name) }

    /// - Parameter foreign: returns the files of other histories. If no command has used the directory yet, they were copied back from
    ///   the command's destination for a restore, and count as copied.
    /// - Returns: the files that any member's command has copied.
    mutating func load(foreign: () throws -> [BackupFileName]) throws -> Set<BackupFileName> {
        if try !fileSystem.exists(directory) {
            let known: [BackupFileName] = try foreign()
            try fileSystem.createDirectory(directory, mode: 0o700)
            for name in known { try write(Bytes(), to: "\(directory)/\(name)") }
        }
        let listed: [String] = try fileSystem.list(directory)
        names.formUnion(listed.filter { $0.hasSuffix(ownSuffix) }.compactMap { BackupFileName(String($0.dropLast(ownSuffix.count))) })
        return names.union(listed.compactMap { BackupFileName($0) })
    }

    /// - Returns: whether the same command has got the newest snapshot, and the files since.
    func confirmCommand() throws(FileError) -> Bool {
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
        for suffix in [ownSuffix, ""] { try write(Bytes(), to: "\(directory)/\(name)\(suffix)") }
    }

    mutating func remove(_ name: BackupFileName) {
        names.remove(name)
        for suffix in [ownSuffix, ""] { try? fileSystem.remove("\(directory)/\(name)\(suffix)") }
    }

    private func write(_ bytes: Bytes, to path: String) throws(FileError) {
        try fileSystem.createDirectory(directory, mode: 0o700)
        let file: any File = try fileSystem.open(path, .createOrTruncate)
        defer { file.close() }
        try file.write(bytes, at: 0)
    }
}
