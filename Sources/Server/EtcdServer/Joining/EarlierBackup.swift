// Finds out whether `--backup-to` has the backup of an earlier cluster, beside which no empty one may be founded.

import EtcdBackup
import EtcdBase
import EtcdFileIO
import EtcdMemberTasks
import EtcdS3
import EtcdServerConfiguration
import EtcdThreads
import Synchronization

final class EarlierBackup: Sendable {
    private static let pause: Duration = .seconds(2)
    /// A large backup is read less often: the thread rests this many times as long as it has read.
    private static let restFactor: Int = 10

    private let settings: BackupConfiguration
    private let spool: String
    /// Nil until the backup is asked for the first time.
    private let known: Mutex<BackupKnowledge?> = Mutex(nil)
    private let hasEnded: Atomic<Bool> = Atomic(false)
    /// Whether the last failure was a refusal, which can come after a whole listing.
    private let isRefused: Atomic<Bool> = Atomic(false)

    init(_ configuration: ServerConfiguration) {
        settings = configuration.backup
        spool = configuration.localBackupDirectory
    }

    private var location: String { settings.bucket?.description ?? settings.directory }

    /// A bucket is read on another thread, again and again until it answers, because a member that can join must not wait for it.
    func knowledge(mayBeOld: Bool) -> BackupKnowledge {
        guard settings.isEnabled else { return .none }
        if !mayBeOld {
            let found: BackupKnowledge = read()
            known.withLock { $0 = found }
            return found
        }
        return known.withLock { known in
            if let known { return known }
            let first: BackupKnowledge =
                settings.bucket == nil ? read() : .unknown("is still looking for the backup of an earlier cluster in \(location)")
            known = first
            if isOpen(first) { startThread(named: "etcd-bucket", stackBytes: 1 << 20) { [self] in keepReading() } }
            return first
        }
    }

    /// Whether a later reading could tell the member more.
    private func isOpen(_ knowledge: BackupKnowledge) -> Bool {
        switch knowledge {
        case .none, .unused, .unknown, .unreachable: true
        case .found, .unreadable: settings.restoresItself
        }
    }

    private func keepReading() {
        var refusals = RetryPause(Self.pause ... .seconds(60))
        while !hasEnded.load(ordering: .acquiring) {
            let begun: Instant = HostClock.now()
            let found: BackupKnowledge = read()
            known.withLock { $0 = found }
            if case .unreachable = found {
                sleepThread(isRefused.load(ordering: .relaxed) ? refusals.failed() : Self.pause)
                continue
            }
            guard isOpen(found) else { return }
            sleepThread(Self.pause + (HostClock.now() - begun) * Self.restFactor)
        }
    }

    func end() { hasEnded.store(true, ordering: .releasing) }

    func open() throws -> BackupDirectory {
        let key: BackupKey? = try BackupKey(file: settings.keyFile)
        return try BackupDirectory(location: location, key: key, access: settings.access).adding(
            spool: spool, in: POSIXFileSystem())
    }

    /// A backup with a client's write shows that this is no first start. So may one that cannot be read.
    private func read() -> BackupKnowledge {
        let automatic: String =
            settings.restoresItself
            ? "if the first member of --initial-cluster does not restore it, "
            : "with --auto-restore and the same --backup-to on all members, the first one restores it; otherwise "
        let advice: String =
            (settings.commandText.isEmpty ? automatic : "")
            + "restore a backup on one machine" + (settings.bucket == nil ? "" : ", with the member's AWS_ variables")
            + " (Documentation/Operations/Recovery.md#restore-a-backup), or to start empty, "
            + (settings.bucket == nil ? "move the files of \(location) away" : "give --backup-to another prefix")
            + " and start the member again"
        do {
            guard try settings.bucket != nil || POSIXFileSystem().exists(location) else { return .none }
            return BackupKnowledge(
                try open().survey(sharingSpool: settings.restoresItself),
                obstacle: "has a backup of an earlier cluster in \(location); \(advice)")
        } catch BackupError.bucket(let error) {
            isRefused.store(error.isRefusal, ordering: .relaxed)
            return .unreachable("may have a backup of an earlier cluster, but cannot read its bucket (\(error)); it keeps trying")
        } catch {
            return .unreadable("may have a backup of an earlier cluster, but cannot read it (\(error)); \(advice)")
        }
    }
}
