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

    private let settings: BackupConfiguration
    /// Nil until the bucket is asked for the first time.
    private let ofBucket: Mutex<BackupKnowledge?> = Mutex(nil)
    private let hasEnded: Atomic<Bool> = Atomic(false)

    init(_ settings: BackupConfiguration) { self.settings = settings }

    /// A bucket is read on another thread, again and again until it answers, because a member that can join must not wait for it.
    func knowledge() -> BackupKnowledge {
        guard settings.isEnabled else { return .none }
        guard let url = settings.bucket else { return read() }
        return ofBucket.withLock { known in
            if let known { return known }
            startThread(named: "etcd-bucket", stackBytes: 1 << 20) { [self] in
                while !hasEnded.load(ordering: .acquiring) {
                    let found: BackupKnowledge = read()
                    ofBucket.withLock { $0 = found }
                    guard case .unknown = found else { return }
                    sleepThread(Self.pause)
                }
            }
            let first: BackupKnowledge = .unknown("is still looking for the backup of an earlier cluster in \(url)")
            known = first
            return first
        }
    }

    func end() { hasEnded.store(true, ordering: .releasing) }

    /// A backup with a client's write shows that this is no first start. So may one that cannot be read.
    private func read() -> BackupKnowledge {
        let (location, keyFile): (String, String) = (settings.bucket?.description ?? settings.directory, settings.keyFile)
        let advice: String =
            "restore a backup on one machine" + (settings.bucket == nil ? "" : ", with the member's AWS_ variables")
            + " (Documentation/Operations/Auto.md#restore), or to start empty, "
            + (settings.bucket == nil ? "move the files of \(location) away" : "give --backup-to another prefix")
            + " and start the member again"
        do {
            let disk: POSIXFileSystem = POSIXFileSystem()
            guard try settings.bucket != nil || disk.exists(location) else { return .none }
            let key: BackupKey? = try keyFile.isEmpty ? nil : BackupKey(contents: disk.read(keyFile), path: keyFile, salt: { [] })
            let backup: BackupDirectory = try BackupDirectory(location: location, key: key, usesInstanceRole: settings.usesInstanceRole)
            let catalog: BackupCatalog = try backup.catalog()
            let revision: Int64? = catalog.chains.map(\.end.mark.revision).max()
            guard revision ?? 0 > 1 || !catalog.damaged.isEmpty || catalog.chains.isEmpty && !catalog.snapshotFiles.isEmpty else {
                return .none
            }
            // A cluster may have been founded and given up before its first write, since such a backup forbids no founding.
            let candidates: [BackupHistory] = try backup.answering { backup.histories(in: catalog).candidates(for: .newest) }
            let used: [BackupHistory] = candidates.filter(\.mayHaveWrites)
            let isOnlyOne: Bool = candidates.count > 1 && used.count == 1 && catalog.separateSnapshots.isEmpty
            return .found(
                "has a backup of an earlier cluster in \(location); \(advice)", revision: catalog.damaged.isEmpty ? revision : nil,
                history: isOnlyOne ? used[0].name : nil)
        } catch BackupError.bucket(let error) {
            return .unknown("may have a backup of an earlier cluster, but cannot read its bucket (\(error)); it keeps trying")
        } catch {
            return .found("may have a backup of an earlier cluster, but cannot read it (\(error)); \(advice)", revision: nil)
        }
    }
}
