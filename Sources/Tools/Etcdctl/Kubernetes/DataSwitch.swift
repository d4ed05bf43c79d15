// Sets the data of a stopped member aside, and puts restored data in their place. Can be repeated after an interruption at any step.

import EtcdBase
import EtcdCommandLineKit
import EtcdFileIO

struct DataSwitch {
    let disk: any FileSystem
    /// The member's data directory.
    let data: String
    /// The folder with a data directory for each attempt of a restore.
    let restored: String

    private var member: String { DataDirectory(data).member }

    /// - Parameter token: the name of the restored data directory; empty for a member that shall join.
    /// - Returns: a line for each change.
    func run(token: String) throws -> [String] {
        var lines: [String] = []
        let new = DataDirectory("\(restored)/\(token)").member
        if token.isEmpty {
            lines += try setAside()
        } else if try disk.exists(new) {
            lines += try setAside()
            if try !disk.exists(data) { try disk.createDirectory(data, mode: 0o700) }
            try disk.syncDirectory(parentDirectory(of: data))
            try disk.rename(new, to: member)
            try disk.syncDirectory(data)
            lines.append("Moved \(new) to \(member).")
        } else if try !disk.exists(member) {
            throw CommandExit(ExitCode.error, "neither \(new) nor \(member) exists. Restore again, with a new ID")
        }
        if try disk.exists(restored) { try disk.removeTree(restored) }
        return lines
    }

    private func setAside() throws -> [String] {
        guard try disk.exists(member) else { return [] }
        let copy = try DataDirectory(data).setAside(disk)
        return ["Moved \(member) to \(copy)."]
    }
}
