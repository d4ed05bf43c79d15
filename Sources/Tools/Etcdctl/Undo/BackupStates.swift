// undo --from: restores past states from continuous backups into temporary files. No other part of etcdctl reads backups.

import EtcdBBolt
import EtcdBackend
import EtcdBackup
import EtcdBase
import EtcdClient
import EtcdCommandLineKit
import EtcdFileIO
import EtcdMVCC
import EtcdMessages
import EtcdReplica
import FoundationEssentials
import SwiftProtobuf

#if canImport(Glibc)
import Glibc
#elseif canImport(Musl)
import Musl
#endif

struct BackupStates: Sendable {
    let path: String
    /// Empty if the backups are not encrypted.
    let keyPath: String
    let clusterID: UInt64

    private var disk: POSIXFileSystem { POSIXFileSystem() }

    /// - Parameter revisions: the newest first, because its database usually has the older ones, too.
    func states(at revisions: [Int64]) async throws -> [StoreState] {
        let folder = FileManager.default.temporaryDirectory.appendingPathComponent("etcdctl-undo-\(UUID())").path
        // The files have all keys without encryption, so they must not outlast an interrupted command.
        let signals = Signals()
        Task {
            await signals.arrived.wait()
            try? disk.removeTree(folder)
            _exit(ExitCode.interrupted)
        }
        do {
            try disk.createDirectory(folder, mode: 0o700)
            // A database stays readable without its name.
            defer { try? disk.removeTree(folder) }
            return try await onThread { Result { try restore(revisions, in: folder) } }.get()
        } catch {
            throw failed(error, ExitCode.io)
        }
    }

    private func restore(_ revisions: [Int64], in folder: String) throws -> [StoreState] {
        // Reading needs no salt.
        let key = keyPath.isEmpty ? nil : try BackupKey(contents: try disk.contents(of: keyPath).array, path: keyPath) { [] }
        let directory = BackupDirectory(path, fileSystem: disk, key: key)
        var last: RestoredStore?
        return try revisions.map { revision in
            if let last, last.view.compactRevision <= revision { return last.state(at: revision) }
            let store = try restore(revision, from: directory, to: "\(folder)/\(revision).db")
            last = store
            return store.state(at: revision)
        }
    }

    private func restore(_ revision: Int64, from directory: BackupDirectory, to target: String) throws -> RestoredStore {
        func refusal(_ reason: String) -> CommandExit {
            CommandExit(ExitCode.error, "cannot read revision \(revision) from the backups in \(path): \(reason)")
        }
        var catalog = try directory.catalog()
        let plan: RestorePlan
        do throws(RestoreObstacle) {
            plan = try directory.checkedPlan(for: .revision(revision), &catalog)
        } catch {
            throw refusal(Self.text(of: error))
        }
        for (_, error) in catalog.damaged { Terminal.error("Warning: ignoring a file of the backups: \(error)\n") }
        if let other = plan.source?.clusterID, other != clusterID {
            throw refusal("they are of cluster \(hex(other)), and this is cluster \(hex(clusterID))")
        }
        let file = try disk.open(target, .createNew)
        var (snapshot, offset) = (try directory.snapshot(plan.snapshot), UInt64(0))
        while let piece = try snapshot.next() {
            try file.write(piece, at: offset)
            offset += UInt64(piece.count)
        }
        file.close()
        var options = DatabaseOptions()
        options.noSync = true
        let replay = try BackupReplay(plan, from: directory, onto: target, fileSystem: disk, options: options)
        guard replay.revision == revision else { throw refusal("they lead to revision \(replay.revision)") }
        options.readOnly = true
        return try RestoredStore(try Database.open(target, fileSystem: disk, options: options))
    }

    private static func text(of obstacle: RestoreObstacle) -> String {
        switch obstacle.reason {
        case .noSnapshot: "there is no full snapshot"
        case .tooOld(let first): "the oldest full snapshot is of revision \(first.revision)"
        case .revisionNotReached: "they end before it"
        case .unreadable(let error): error.description
        default: "they have no single, complete log up to it. \"etcdutl backup verify\" and \"etcdutl backup list\" say more"
        }
    }
}

private struct RestoredStore: Sendable {
    let database: Database
    let reader: ReadTransaction
    let view: StoreView

    init(_ database: Database) throws {
        (self.database, reader) = (database, database.beginRead())
        var store = Store()
        _ = try store.restore(reader)
        view = store.currentView(try Backend(reader: reader))
    }

    func state(at revision: Int64) -> StoreState {
        StoreState(revision: revision) { requests in
            // Otherwise the whole file would end up in the memory of the process.
            defer { reader.dropResidentPages() }
            return try requests.map { request in
                let encoded: [UInt8] = try request.serializedBytes()
                let body = try view.range(try RangeRequest(decoding: Bytes(encoded))).body
                return try Etcdserverpb_RangeResponse(serializedBytes: body.array)
            }
        }
    }
}
