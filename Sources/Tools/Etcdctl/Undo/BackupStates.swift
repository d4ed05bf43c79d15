// undo --from: restores past states from continuous backups into temporary files. No other command of etcdctl reads backups.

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

struct BackupStates: Sendable {
    let histories: [BackupHistory]
    private let directory: BackupDirectory
    private let catalog: BackupCatalog
    private let folder: String
    private let disk = POSIXFileSystem()

    var path: String { directory.path }

    /// - Parameter keyPath: empty if the backups are not encrypted.
    init(path: String, keyPath: String) throws(CommandExit) {
        do {
            // Reading needs no salt.
            let key =
                keyPath.isEmpty ? nil : try BackupKey(contents: try POSIXFileSystem().contents(of: keyPath).array, path: keyPath) { [] }
            directory = BackupDirectory(path, fileSystem: disk, key: key)
            catalog = try directory.catalog()
        } catch {
            throw failed(error, ExitCode.io)
        }
        for (_, error) in catalog.damaged { Terminal.error("Warning: ignoring a file of the backups: \(error)\n") }
        histories = directory.histories(in: catalog)
        guard !histories.isEmpty else { throw CommandExit(ExitCode.error, "\(path) has no backups: --from takes a member's --backup-to") }
        folder = FileManager.default.temporaryDirectory.appendingPathComponent("etcdctl-undo-\(UUID())").path
    }

    /// A store that has the state at `revision`.
    /// - Parameter known: a store of the same history, which is returned if it has that state.
    func store(at revision: Int64, of history: BackupHistory, reusing known: RestoredStore? = nil) async throws -> RestoredStore {
        if let known, known.view.compactRevision <= revision, revision <= known.revision { return known }
        // The files have all keys without encryption, so they must not outlast an interrupted command.
        let interruption = Interruption(exitCode: ExitCode.interrupted) { [disk, folder] in try? disk.removeTree(folder) }
        defer { interruption.end() }
        do {
            try disk.createDirectory(folder, mode: 0o700)
            // A database stays readable without its name.
            defer { try? disk.removeTree(folder) }
            return try await onThread { Result { try restore(revision, of: history, to: folder + "/db") } }.get()
        } catch {
            throw failed(error, ExitCode.io)
        }
    }

    private func restore(_ revision: Int64, of history: BackupHistory, to target: String) throws -> RestoredStore {
        func refusal(_ reason: String) -> CommandExit {
            CommandExit(ExitCode.error, "cannot read revision \(revision) from history \(history.name) in \(path): \(reason)")
        }
        var checked = catalog
        let found: HistoryPlan
        do throws(RestoreObstacle) {
            defer {
                for (_, error) in checked.damaged.dropFirst(catalog.damaged.count) {
                    Terminal.error("Warning: ignoring a file of the backups: \(error)\n")
                }
            }
            found = try directory.checkedPlan(for: .revision(revision), in: history, &checked)
        } catch {
            throw refusal(Self.text(of: error))
        }
        // A restore only warns of this, because it may be the last resort. Here the wrong values would enter a sound cluster.
        if case .snapshot(let member) = found.corruptPart {
            throw refusal("only the files of member \(hex(member)) have it, and that member has found its data corrupt")
        }
        let file = try disk.open(target, .createNew)
        var (snapshot, offset) = (try directory.snapshot(found.plan.snapshot), UInt64(0))
        while let piece = try snapshot.next() {
            try file.write(piece, at: offset)
            offset += UInt64(piece.count)
        }
        file.close()
        var options = DatabaseOptions()
        options.noSync = true
        let replay = try BackupReplay(found.plan, from: directory, onto: target, fileSystem: disk, options: options)
        guard replay.revision == revision else { throw refusal("its log leads to revision \(replay.revision)") }
        options.readOnly = true
        return try RestoredStore(try Database.open(target, fileSystem: disk, options: options), revision: revision)
    }

    private static func text(of obstacle: RestoreObstacle) -> String {
        switch obstacle.reason {
        case .noSnapshot: "there is no full snapshot"
        case .tooOld(let first): "the oldest full snapshot is of revision \(first.revision)"
        case .revisionNotReached: "the backup ends before it"
        case .unreadable(let error): error.description
        default: "files up to it are missing or damaged. \"etcdutl backup verify\" says more"
        }
    }
}

struct RestoredStore: Sendable {
    /// The newest revision in the store.
    let revision: Int64
    private let database: Database
    private let reader: ReadTransaction
    fileprivate let view: StoreView

    fileprivate init(_ database: Database, revision: Int64) throws {
        (self.database, reader, self.revision) = (database, database.beginRead(), revision)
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
