// The backup and the spool of the member that a command restores or recovers. They may have more than the command's source.

import EtcdBackup
import EtcdBase
import EtcdCommandLineKit
import EtcdFileIO
import EtcdGoCompatibility
import EtcdS3
import EtcdServerConfiguration
import EtcdThreads
import Synchronization

struct OwnBackup {
    static let spoolFlag: Flag = Flag(
        "backup-spool-dir", nil, .string, "",
        "With --from=s3://: also restore the files in this spool directory, which a lost member had not uploaded yet "
            + "(default for a cluster of one: the member's own spool directory)")
    /// The disaster may have taken the backup, too, and must not hold up the way out of it.
    private static let patience: Duration = .seconds(30)

    private let site: RestoreSite
    /// Nil if the member has none, or if it cannot be read.
    let reading: BackupReading?

    /// - Parameter source: the backup that is restored.
    init(_ site: RestoreSite, source: BackupReading? = nil) {
        self.site = site
        guard let settings = site.settings?.backup, settings.isEnabled else {
            reading = nil
            return
        }
        let isSource = source?.backup.path == settings.bucket?.description ?? settings.directory
        reading = isSource ? source : Self.read(settings, spool: Self.spool(of: site), variables: site.bucketVariables)
    }

    var lastRevision: Int64 { reading?.lastRevision ?? 0 }

    private final class Answer: Sendable {
        let result: Mutex<Result<BackupReading?, any Error>?> = Mutex(nil)
    }

    private static func read(_ settings: BackupConfiguration, spool: String?, variables: [String: String]) -> BackupReading? {
        let answer = Answer()
        startThread(stackBytes: 1 << 20) {
            let result = Result<BackupReading?, any Error> {
                let disk = POSIXFileSystem()
                let backup = try BackupDirectory(
                    location: settings.directory, key: BackupKey(file: settings.keyFile), access: settings.access,
                    variables: variables)
                guard try backup.isBucket || disk.exists(backup.path) else { return nil }
                let reading = try (spool.map { try backup.adding(spool: $0, in: disk) } ?? backup).reading()
                if reading.histories.isEmpty, let error = reading.catalog.keyError { throw error }
                return reading
            }
            answer.result.withLock { $0 = result }
        }
        let deadline = HostClock.now() + patience
        while answer.result.withLock({ $0 == nil }), HostClock.now() < deadline { sleepThread(.milliseconds(10)) }
        var cause = "not read within \(patience.components.seconds) seconds"
        switch answer.result.withLock({ $0 }) {
        case .success(let reading): return reading
        case .failure(let error): cause = "\(error)"
        case nil: break
        }
        ConsoleLog.warn("the member's backup cannot be read, and may have newer writes than these data", ["error": .text(cause)])
        return nil
    }

    // MARK: The spool

    /// Nil if the member still has its data: its spool has nothing newer then, and may be in use.
    private static func spool(of site: RestoreSite) -> String? {
        let layout = site.settings?.layout ?? DataDirectory(site.call.string("data-dir"))
        guard !layout.path.isEmpty, (try? site.call.disk.exists(layout.database)) == false else { return nil }
        guard let settings = site.settings, settings.backup.bucket != nil else { return join(layout.path, BackupConfiguration.spoolName) }
        return settings.localBackupDirectory
    }

    static func addingSpool(to backup: BackupDirectory, _ site: RestoreSite) throws -> BackupDirectory {
        let (given, disk) = (site.call.string(spoolFlag.name), site.call.disk)
        if !given.isEmpty, !backup.isBucket { throw badArguments("--\(spoolFlag.name) requires --from=s3://BUCKET/PREFIX") }
        let named = try BackupConfiguration.spools(in: given).first { try !given.isEmpty && disk.exists($0) } ?? given
        guard let path = given.isEmpty ? spool(of: site) : named else { return backup }
        let whole = try backup.adding(spool: path, in: disk, isNamed: !given.isEmpty)
        guard whole.spooledEntries > 0 else {
            if !given.isEmpty { ConsoleLog.warn("the spool has no later entries of this backup", ["path": .text(path)]) }
            return whole
        }
        guard given.isEmpty, site.restoresOthers else {
            Terminal.out("spool: \(path), entries that the bucket lacks: \(whole.spooledEntries)\n")
            return whole
        }
        ConsoleLog.warn(
            "the member's spool has \(whole.spooledEntries) later entries, which are left out, because all members need the same data. To "
                + "restore them, copy it to every machine, and give all restores --\(spoolFlag.name)=\(path.shellWord)")
        return backup
    }

    // MARK: Warnings

    /// - Parameter note: that of the new cluster.
    func omissions(by note: HistoryNote?) -> [Omission] { reading?.omissions(of: note ?? HistoryNote()) ?? [] }

    func warnOfOmissions(by note: HistoryNote?) {
        for omission in omissions(by: note) {
            let history = omission.history
            let what =
                omission.laterEntries.map { "\($0) later entries, which are left out" }
                ?? "a history that the new cluster does not continue"
            let file = site.call.string(RestoreSite.flag.name).shellWord
            ConsoleLog.warn(
                "the member's backup has \(what), up to revision \(history.lastRevision) of \(timeText(history.lastTime)). The new cluster "
                    + "will have a finding until you give history \(history.name) up with 'etcdutl backup abandon'. To restore it instead, "
                    + "move the member's data away, and run: etcdutl snapshot restore --config-file=\(file) --history=\(history.name)")
        }
    }
}
