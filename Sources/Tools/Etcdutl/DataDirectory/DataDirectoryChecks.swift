// The checks of `check data-dir`: pure functions from the contents of a stopped member's files to findings. `CheckCommand` reads
// the files.

import EtcdBackend
import EtcdBase
import EtcdCommandLineKit
import EtcdCondition
import EtcdFileIO
import EtcdGoCompatibility
import EtcdMVCC
import EtcdMessages
import EtcdRaftMessages
import EtcdReplica
import EtcdStateMachine
import EtcdWAL

struct DataDirectoryChecks {
    /// The path of the data directory, for the suggested repair commands.
    let path: String
    /// What the files tell about the member and its cluster.
    var circumstances = Circumstances(name: "NAME", others: .unknown)
    /// Takes the place of the usual advice for a damaged database, because it was tried.
    var losslessRepair: String?
    /// Without the log, a repair that loses nothing cannot be tried.
    var hasFoundLog: Bool = true

    private func remedy(_ code: Finding.Code) -> String { Remedy(code, circumstances).line }

    /// Adds the directory to a problem that does not name it, because the checks of several members often share one output.
    private func naming(_ problem: String) -> String { problem.contains(DataDirectory(path).member) ? problem : "\(path): \(problem)" }

    func log(_ failure: String?) -> CheckFinding {
        guard let failure else { return .passed("log", "readable to its end") }
        return .failed("log", naming(failure), repair: remedy(.logDamaged))
    }

    /// A log that was not found or could not be opened may be sound.
    func log(failingWith error: any Error) -> CheckFinding {
        switch error as? WALError {
        case .noFiles?, .file?, .locked?:
            let repair = "check --wal-dir, its mount and its permissions. Only if the log is lost for good: \(remedy(.logDamaged))"
            return .failed("log", naming("\(error)"), repair: repair)
        default: return log("\(error)")
        }
    }

    /// A power failure leaves the same signs, so this is only a warning.
    func log(inDoubt sign: String) -> CheckFinding {
        .warned(
            "log", naming("\(sign), so acknowledged writes may be missing"),
            repair: circumstances.others == .absent ? "check the last writes after the start" : "start this member after the other voters")
    }

    func soundDatabase(sizeBytes: UInt64, hasChecksums: Bool) -> CheckFinding {
        let doubt: String = hasChecksums ? "" : ". Its values have no checksums, so a changed value would not be noticed"
        return .passed("database", "sound, \(humanizedBytes(sizeBytes))\(doubt)")
    }

    /// - Parameter problems: at least one.
    func database(_ problems: [String], _ code: Finding.Code = .databaseUnusable) -> CheckFinding {
        let more = problems.count == 1 ? "" : ", and \(problems.count - 1) more errors"
        let first: String = hasFoundLog ? "" : "first repeat this check with the member's --wal-dir. Only if the log is lost for good: "
        return .failed("database", naming(problems[0]) + more, repair: losslessRepair ?? first + remedy(code))
    }

    /// Checks that the log contains all entries that the database has applied.
    /// - Parameters:
    ///   - applied: the index of the last entry that the database has applied.
    ///   - hasStart: whether the log has a snapshot at or before the index `applied`.
    func order(_ position: DatabasePosition, applied: LogIndex, hasStart: Bool) -> CheckFinding {
        guard hasStart else {
            return .failed(
                "order", "the log begins after index \(applied), where the database ends", repair: remedy(.databaseUnusable))
        }
        return switch position {
        case .covered: .passed("order", "the log has all that the database has applied, up to index \(applied)")
        case .ahead:
            .failed(
                "order", "the log lacks entries that the database has applied, up to index \(applied)",
                repair: "start this release, which continues from the database. For Go etcd: \(remedy(.logDamaged))")
        case .contradicted:
            .failed(
                "order", "the log has lost entries that the database has applied, and has others in their place",
                repair: remedy(.logDamaged))
        }
    }

    /// - Parameter correction: how the members in the database differ from those in the log; nil if they agree.
    func members(_ correction: MembershipCorrection?) -> CheckFinding {
        guard let correction else { return .passed("members", "the same in the log and in the database") }
        func list(_ ids: [MemberID]) -> String { ids.isEmpty ? "none" : ids.map(hexadecimal).joined(separator: " ") }
        let (stored, logged) = (correction.stored, correction.logged)
        let isForeign = Set(stored.voters + stored.learners).isDisjoint(with: logged.voters + logged.learners) && !stored.voters.isEmpty
        let warning = isForeign ? "if the database was copied from another cluster, put this member's own back. Only if it was not: " : ""
        return .failed(
            "members",
            "the database has the voters \(list(stored.voters)) and the learners \(list(stored.learners)), the log "
                + "\(list(logged.voters)) and \(list(logged.learners))",
            repair: warning + "etcdutl migrate --data-dir=\(path) --target-version=3.5")
    }

    func version(_ meta: StoredMeta) -> CheckFinding {
        let own = SemanticVersion.server.withoutPatch
        guard let version = meta.storageVersion else {
            if meta.hasTerm || meta.consistentIndex == 0 { return .passed("version", "3.5, which this release opens") }
            return .failed("version", "older than 3.5", repair: "start etcd 3.5 on it first")
        }
        if version.withoutPatch <= own {
            return .passed("version", "\(version.minorDescription), which this release opens")
        }
        return .failed(
            "version", "\(version.minorDescription) is newer than this release", repair: "start etcd \(version.minorDescription)")
    }

    /// - Parameter key: a key of the v2 API that would be lost; nil if there is none.
    func v2Keys(_ key: String?) -> CheckFinding {
        guard let key else { return .passed("v2-keys", "none") }
        return .failed(
            "v2-keys", "there are keys of the v2 API, such as \(key)",
            repair: "start etcd 3.5 with --enable-v2, copy the keys, and delete them with recursive=true")
    }

    func alarms(_ alarms: [AlarmMember]) -> CheckFinding {
        if alarms.isEmpty { return .passed("alarms", "none") }
        let texts = alarms.map { "\($0.alarm.name) at member \(hexadecimal($0.memberID))" }
        let isCorrupt = alarms.contains { $0.alarm == .corrupt }
        return .failed(
            "alarms", texts.joined(separator: ", "),
            repair: (isCorrupt ? remedy(.corruptAlarm) : "etcdutl defrag --data-dir=\(path)")
                + "; when the cluster runs: etcdctl alarm disarm")
    }

    /// The number of bytes that a member writes when it starts: two segments of the log, 64 MB each.
    private static let startBytes: UInt64 = 128 << 20

    /// Checks the free space. A member also needs space for a second database, when it defragments or receives a leader's snapshot.
    func space(freeBytes: UInt64?, databaseBytes: UInt64) -> CheckFinding {
        guard let freeBytes else { return .skipped("disk", "the free space is unknown") }
        let needed = databaseBytes + Self.startBytes
        if freeBytes >= needed { return .passed("disk", "\(humanizedBytes(freeBytes)) are free") }
        return .failed(
            "disk", "\(humanizedBytes(freeBytes)) are free, and the member may need \(humanizedBytes(needed))",
            repair: "make space on the disk of \(path)")
    }

    /// - Parameters:
    ///   - newest: the time of the last write to any file, in seconds since 1970.
    ///   - now: the current time, in seconds since 1970.
    func clock(newest: Int64?, now: Int64) -> CheckFinding {
        guard let newest else { return .skipped("clock", "the files have no times") }
        if newest <= now + 1 { return .passed("clock", "later than the last write") }
        return .failed("clock", "\(newest - now) s earlier than the last write", repair: "chronyc makestep")
    }

    func keys(_ hash: HashKVResult) -> CheckFinding {
        let compaction = hash.compactRevision < 0 ? "" : ", compacted at \(hash.compactRevision)"
        return .passed(
            "keys",
            "the hash up to revision \(hash.revision) is \(hash.hash)\(compaction); for the other members: "
                + "etcdctl endpoint hashkv --rev=\(hash.revision)")
    }
}
