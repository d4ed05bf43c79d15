// Sets the data of a stopped member aside, and puts restored data in their place. Can be repeated after an interruption at any step.

import EtcdBase
import EtcdCommandLineKit
import EtcdCondition
import EtcdFileIO
import EtcdReplica

struct DataSwitch {
    let disk: any FileSystem
    /// The member's data directory.
    let data: String
    /// The folder with a data directory for each attempt of a restore.
    let restored: String
    /// The file that records this restore on the volume; empty if the chart asks for none.
    var record: String = ""
    var requiresAuthentication: Bool = false

    private var member: String { DataDirectory(data).member }

    /// - Parameter token: the name of the restored data directory; empty for a member that shall join.
    /// - Returns: a line for each change.
    func run(token: String) throws -> [String] {
        var lines: [String] = []
        let new = DataDirectory("\(restored)/\(token)").member
        if token.isEmpty {
            lines += try setAside()
        } else if try disk.exists(new) {
            // The member replaces this number of voters with that of its list.
            let gate: Gate = Gate(restoredWith: Gate.healingVoters, needsAuthentication: requiresAuthentication)
            try MemberFiles(DataDirectory("\(restored)/\(token)"), disk).write(gate: gate)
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

    /// Whether the volume has a log from after this restore. The record alone would also fit a restore that was interrupted.
    static func isDone(record: String, data: String, _ disk: any FileSystem) throws -> Bool {
        try disk.exists(record) && DataDirectory(data).remnantOfLog(disk) != nil
    }

    /// The record follows the old log's departure, so that it never stands beside that log.
    private func setAside() throws -> [String] {
        let directory: DataDirectory = DataDirectory(data)
        let copy: String? = try disk.exists(member) ? directory.setAside(disk) : nil
        // An earlier run may have moved them without making that durable.
        if try directory.keepCopies(disk) != nil { try disk.syncDirectory(data) }
        if !record.isEmpty { try disk.replaceContents(of: record, with: Bytes()) }
        return copy.map { ["Moved \(member) to \($0)."] } ?? []
    }
}
