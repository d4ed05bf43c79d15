// The Helm chart restores beside a member that may still run, and commits later, when it has stopped all members.

import EtcdCondition
package import EtcdDataDirectory
package import EtcdFileIO

extension MemberDirectory {
    /// Can be repeated after an interruption at any step.
    /// - Parameters:
    ///   - restored: a data directory on this volume; nil for a member that shall join.
    ///   - record: the file that records this restore on the volume.
    /// - Returns: the directories that were moved.
    package func take(_ restored: DataDirectory?, record: String?, needsAuthentication: Bool) throws -> [(from: String, to: String)] {
        func vacate() throws -> [(from: String, to: String)] { try apply(.vacate(record: record)).map { [(layout.member, $0)] } ?? [] }
        guard let restored else { return try vacate() }
        guard try disk.exists(restored.member) else {
            if try disk.exists(layout.member) { return [] }
            throw RestoreError("neither \(restored.member) nor \(layout.member) exists. Restore again, with a new ID")
        }
        // The member replaces this number of voters with that of its list.
        try MemberDirectory(restored, disk).write(.gate, Gate(restoredWith: Gate.healingVoters, needsAuthentication: needsAuthentication))
        let moves = try vacate()
        try disk.createDirectory(layout.path, mode: 0o700)
        try disk.syncDirectory(parentDirectory(of: layout.path))
        try apply(.install(from: restored))
        return moves + [(restored.member, layout.member)]
    }

    /// Whether the volume has a log from after this restore. The record alone would also fit a restore that was interrupted.
    package func hasTaken(record: String) throws -> Bool { try disk.exists(record) && remnantOfLog() != nil }
}
