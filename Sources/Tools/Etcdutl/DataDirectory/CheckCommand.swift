// check data-dir: reads the files of a stopped member for the checks in `DataDirectoryChecks`. It changes nothing.

import EtcdBBolt
import EtcdBackend
import EtcdBase
import EtcdCertificates
import EtcdCommandLineKit
import EtcdCondition
import EtcdDataDirectory
import EtcdFileIO
import EtcdMembership
import EtcdMessages
import EtcdRaftMessages
import EtcdReplica
import EtcdRestore
import EtcdServerLog
import EtcdStateMachine
import EtcdWAL

enum CheckCommand {
    static let command: Command = {
        var command = Command("check", "<subcommand>", "Checks the files of a stopped member")
        command.commands = [dataDirectory]
        return command
    }()

    private static let dataDirectory = Command(
        "data-dir",
        "<data dir>",
        "Checks whether a member can start on a data directory, and whether the data is intact",
        flags: [
            Flag("wal-dir", nil, .string, "", "the log's directory (default: member/wal in the data directory)"),
            CertificateEnd.flag,
        ]
    ) { call in
        try exactly(1, call)
        _ = try OutputFormat(call)
        let directory = DataDirectory(call.arguments[0], wal: call.string("wal-dir"))
        if let obstacle = try? MemberDirectory(directory, call.disk).unfinishedRestore() { throw failure(obstacle.text(directory)) }
        let hasLog: Bool = (try? WALDirectory.holdsLog(call.disk, directory.wal)) == true
        // Without a log either, the path is probably wrong.
        if !hasLog { try requireFile(directory.database) }
        let findings = try contents(directory, hasLog: hasLog, call) + surroundings(directory, call)
        Terminal.out(try findings.text(format: call.string("write-out")))
        try findings.requireSuccess()
    }

    // MARK: The log and the database

    private static func contents(_ directory: DataDirectory, hasLog: Bool, _ call: Invocation) throws(CommandExit) -> [CheckFinding] {
        var checks = DataDirectoryChecks(path: directory.path)
        checks.hasFoundLog = hasLog
        let file: SharedDatabase
        do throws(BBoltError) {
            file = try directory.openStartingDatabase(call).file
        } catch {
            if case .locked = error {
                throw failure("a member uses \(directory.path). Stop it, or use etcdctl check upgrade")
            }
            checks.circumstances = Circumstances(directory, nil)
            checks.losslessRepair = RevertCommitCommand.advice(for: directory, call)
            return [checks.database([bboltText(error)])] + unreadableLog(directory, checks, call)
        }
        let reader = file.database.beginRead()
        let (damage, hasChecksums) = directory.inspect(reader, call)
        var problems = [directory.notedCorruption(call)].compactMap(\.self) + damage
        if problems.isEmpty {
            do {
                let findings = try Progress.show("checking the log and the history") { _ in try contents(directory, reader, call) }
                return [checks.soundDatabase(sizeBytes: reader.sizeBytes, hasChecksums: hasChecksums)] + findings
            } catch {
                problems = [(error as? CommandExit)?.message ?? "\(error)"]
            }
        }
        checks.circumstances = Circumstances(directory, reader)
        if !damage.isEmpty { checks.losslessRepair = RevertCommitCommand.advice(for: directory, call) }
        // The note does not say whether the member's checksums speak for it.
        let isOnlyNoted = damage.isEmpty && directory.notedCorruption(call) != nil
        return [checks.database(problems, isOnlyNoted ? .dataDisputed : .databaseDamaged)]
            + unreadableLog(directory, checks, call)
    }

    /// The other checks of the log need the database.
    private static func unreadableLog(_ directory: DataDirectory, _ checks: DataDirectoryChecks, _ call: Invocation) -> [CheckFinding] {
        do {
            _ = try WriteAheadLog.scan(call.disk, directory.wal)
            return []
        } catch {
            return [checks.log(failingWith: error)]
        }
    }

    private static func contents(_ directory: DataDirectory, _ reader: ReadTransaction, _ call: Invocation) throws -> [CheckFinding] {
        let meta = try StoredMeta(reader)
        let rows = try MembershipRows(reader)
        var checks = DataDirectoryChecks(path: directory.path)
        var findings: [CheckFinding] = []
        do {
            let scanned = try WriteAheadLog.scan(call.disk, directory.wal)
            let identity = try LogMetadata(decoding: scanned.metadata)
            let stored = try Membership(clusterID: identity.clusterID, localID: identity.memberID, rows: rows)
            let log = try StoppedLog(directory, scanned, applied: meta.consistentIndex, call.disk)
            checks.circumstances = Circumstances(directory, reader, log)
            let sign = try WriteAheadLog.signOfLoss(call.disk, directory.wal, scanned, options: WriteAheadLog.Options())
            let foreign: CheckFinding? = MemberDirectory(directory, call.disk).foreignLog(scanned, meta, reader).map {
                .failed("log", $0.cause, repair: $0.advice)
            }
            findings.append(foreign ?? sign.map(checks.log(inDoubt:)) ?? checks.log(nil))
            let position = DatabasePosition(scanned, meta)
            findings.append(checks.order(position, applied: meta.consistentIndex, hasStart: log.start != nil))
            if let history = log.history(upTo: meta) {
                let members = history.corrected(stored, knowsAttributes: meta.storageVersion != nil)
                findings.append(checks.members(rows.correction(to: members)))
            }
            findings.append(checks.v2Keys(v2Key(log, rows)))
        } catch {
            checks.circumstances = Circumstances(directory, reader)
            findings.append(checks.log(failingWith: error))
        }
        let alarms = try reader.rows(of: .alarm).compactMap { try? AlarmMember(decoding: $0.key) }
        findings += [checks.version(meta), checks.alarms(alarms)]
        findings.append(checks.keys(try HashKVCommand.hashKV(reader, revision: 0)))
        return findings
    }

    /// A key of the v2 API in the member's files; nil if there is none, as in clusters since 3.6. A member refuses to start with
    /// such keys, because they would be lost.
    private static func v2Key(_ log: StoppedLog, _ rows: MembershipRows) -> String? {
        let version = rows.clusterVersion.flatMap { SemanticVersion($0.description) }
        if let version, version >= SemanticVersion(3, 6) { return nil }
        var keys = V2Keys(tree: log.tree)
        for entry in log.contents.entries { keys.apply(entry) }
        return keys.lastingKey
    }

    // MARK: The disk, the clock and certificates

    private static func surroundings(_ directory: DataDirectory, _ call: Invocation) -> [CheckFinding] {
        let checks = DataDirectoryChecks(path: directory.path)
        let now = LogClock.system.now() / 1_000_000_000
        let sizeBytes = (try? call.disk.status(directory.database))?.sizeBytes ?? 0
        let freeBytes = [directory.database, directory.wal].compactMap(freeDiskBytes).min()
        let files = [directory.database] + ((try? call.disk.list(directory.wal)) ?? []).map { join(directory.wal, $0) }
        let certificates = ["client", "peer"].compactMap { port -> CertificateEnd? in
            let path = join(directory.path, "fixtures/\(port)/cert.pem")
            guard let certificate = try? ParsedCertificate(TLSIdentity.certificates(path: path)[0]) else { return nil }
            return CertificateEnd(owner: path, seconds: certificate.notAfter)
        }
        return [
            checks.space(freeBytes: freeBytes, databaseBytes: sizeBytes),
            checks.clock(newest: files.compactMap(modificationTime).max(), now: now),
            CertificateEnd.finding(
                certificates, now: now, margin: call.duration("certificate-validity").components.seconds,
                repair: Remedy.advice(.selfSignedCertificates(join(directory.path, "fixtures")))),
        ]
    }
}
