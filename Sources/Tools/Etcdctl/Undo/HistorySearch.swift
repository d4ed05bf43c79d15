// undo --from: finds the history of the running cluster among those of a backup.
//
// A cluster does not tell its history, and one that has started anew has the ID of the old one. So the keys decide: the newest state of a
// history is restored and compared with the cluster.

import EtcdBackup
import EtcdBase
import EtcdClient
import EtcdCommandLineKit
import EtcdGoCompatibility
import EtcdMessages
import EtcdRestore
import FoundationEssentials
import SwiftProtobuf

struct HistorySearch {
    let backups: BackupStates
    let cluster: ClusterHistory

    static func run<Value>(_ cluster: ClusterHistory, _ call: Invocation, _ body: (HistorySearch) async throws -> Value) async throws
        -> Value
    {
        guard try KeySource(call).kind == .backup else { throw badArguments("a time needs --from with a member's --backup-to") }
        let start = ContinuousClock.now
        return try await Progress.showing({ "reading the backups, \(Progress.seconds(since: start))" }) {
            try await body(HistorySearch(backups: try await BackupStates.read(call.string("from"), call), cluster: cluster))
        }
    }

    /// - Parameters:
    ///   - revisions: the newest first, because its store usually has the older ones, too.
    ///   - name: the value of `--history`; empty if the user has named none.
    func states(at revisions: [Int64], name: String) async throws -> (BackupHistory, [StoreState]) {
        var (history, store) = try await find(.revision(revisions.min() ?? 0), name: name)
        var states: [StoreState] = []
        for revision in revisions {
            let found = try await backups.store(at: .revision(revision), of: history, reusing: store)
            let state = found.state(at: revision)
            if case .different(let reason) = try await compare(state, of: history) { throw refusal(Self.foreign, [history.line(reason)]) }
            store = found
            states.append(state)
        }
        Terminal.error("The old values are from history \(history.name) of the backups.\n")
        return (history, states)
    }

    /// The last revision before a time, to the second.
    /// - Parameter text: the time as it was typed.
    func revision(at time: Int64, _ text: String, name: String) async throws -> Int64 {
        let history: BackupHistory = try await find(.time(time), name: name).0
        func describe(_ mark: BackupMark) -> String { "\(timeText(mark.time)) (revision \(mark.revision))" }
        let reason: String
        switch try await backups.revision(at: time, in: history) {
        case .known(let revision): return revision
        case .afterLastMark(let last) where last.revision >= cluster.latest: return cluster.latest
        case .afterLastMark(let last): reason = "they end at \(describe(last))"
        case .beforeFirstMark(let first): reason = "this cluster's history there begins at \(describe(first))"
        case .clocksDisagree(let one, let other): reason = "clocks have given this time to revisions \(one.revision) and \(other.revision)"
        case .inPause(let from, let to): reason = "they pause from \(describe(from)) to \(describe(to))"
        }
        throw CommandExit(
            ExitCode.error,
            "the backups in \(backups.path) do not show the revision at \(text.quoted): \(reason). "
                + "Name a revision, which \"etcdctl history --prefix\" finds")
    }

    // MARK: Choosing

    private static let foreign = "are not of this cluster's history"

    /// - Returns: the history, and its newest state if that was restored.
    private func find(_ target: RestoreTarget, name: String) async throws -> (BackupHistory, OfflineStore?) {
        let all = backups.histories
        guard !all.isEmpty else {
            throw CommandExit(ExitCode.error, "the backups in \(backups.path) have no log, or it is missing or damaged")
        }
        let own = all.filter { $0.clusterID == cluster.header.clusterID }
        let candidates = name.isEmpty ? (own.isEmpty ? all : own.candidates(for: target)) : all.filter { $0.isNamed(name) }
        guard name.isEmpty || candidates.count == 1 else {
            throw refusal("must have exactly one history that begins with \(name.quoted)", all.map { $0.line() })
        }
        var matches: [(history: BackupHistory, store: OfflineStore?, isExact: Bool)] = []
        var (lines, differing): ([String], Int) = ([], 0)
        for history in candidates {
            let (verdict, store) = try await judge(history)
            switch verdict {
            case .same(let isExact):
                // Each store takes the room of a database, so only one is kept.
                matches.append((history, matches.isEmpty ? store : nil, isExact))
                lines.append(history.line("it agrees with the cluster"))
            case .unknown(let reason):
                if !name.isEmpty { return (history, store) }
                lines.append(history.line(reason))
            case .different(let reason):
                differing += 1
                lines.append(history.line(reason))
            }
        }
        if matches.contains(where: \.isExact) { matches.removeAll { !$0.isExact } }
        if matches.count == 1 { return (matches[0].history, matches[0].store) }
        if differing == candidates.count { throw refusal(Self.foreign, lines) }
        throw refusal("do not show which history is this cluster's. If you know, name it with --history", lines)
    }

    private func judge(_ history: BackupHistory) async throws -> (Agreement, OfflineStore?) {
        guard history.clusterID == cluster.header.clusterID else {
            return (
                .different("its files are of cluster \(hex(history.clusterID)), and this is cluster \(hex(cluster.header.clusterID))"), nil
            )
        }
        // The backup may have grown since the command began.
        let (last, latest) = (history.lastRevision, try await cluster.currentRevision())
        guard last <= latest else { return (.different("the cluster is only at revision \(latest)"), nil) }
        // A restored cluster shares old keys with the history that it was restored from, but may lack the later revisions of that history.
        // Each entry adds at most one revision, so a restore shows even if the cluster has written no backups since.
        let entries = try? await cluster.client.call(.status, .init(), timeout: cluster.timeout).raftIndex
        if try await cluster.isCompacted(last),
            backups.histories.contains(where: { $0.continues(history) }) || UInt64(latest - last) > entries ?? .max
        {
            return (.unknown("it has ended, and the cluster may have been restored to an earlier moment"), nil)
        }
        let store: OfflineStore
        do {
            store = try await backups.store(at: .revision(last), of: history)
        } catch let error as CommandExit where error.code == ExitCode.error {
            return (.unknown(error.message ?? ""), nil)
        }
        return (try await compare(store.state(at: last), of: history), store)
    }

    private func refusal(_ text: String, _ lines: [String]) -> CommandExit {
        CommandExit(ExitCode.error, "the backups in \(backups.path) \(text):\(lines.joined())")
    }

    /// All clusters that were restored from one backup have its keys.
    private func compare(_ state: StoreState, of history: BackupHistory) async throws -> Agreement {
        try await cluster.agreement(with: state, origin: history.firstRevision)
    }
}
