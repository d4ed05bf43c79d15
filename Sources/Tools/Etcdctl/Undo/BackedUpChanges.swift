// history --from: reads the changes of keys from continuous backups, without a cluster.

import EtcdBackup
import EtcdCommandLineKit
import EtcdMessages

/// Which revisions a walk through the backups has read, and which it should have.
struct ReadRevisions: Sendable {
    private let wanted: Int64
    /// The revision after the first snapshot, or the wanted one if that is later.
    private(set) var first: Int64 = 0
    private(set) var last: Int64 = 0
    private(set) var gaps: [ClosedRange<Int64>] = []

    /// - Parameter wanted: earlier revisions do not matter.
    init(wanted: Int64) { self.wanted = wanted }

    /// - Returns: whether the revision is wanted, and was not read before.
    mutating func add(_ revision: Int64, after previous: Int64) -> Bool {
        skip(through: previous)
        guard revision > last else { return false }
        last = revision
        return revision >= wanted
    }

    /// Records that the store has reached a revision, whether or not its changes were read.
    mutating func skip(through revision: Int64) {
        if first == 0 {
            first = max(revision + 1, wanted)
        } else if revision >= max(last + 1, wanted) {
            gaps.append(max(last + 1, wanted)...revision)
        }
        last = max(last, revision)
    }
}

final class BackedUpChanges {
    private let backups: BackupStates
    private let history: BackupHistory
    private let since: Moment?
    private var gaps: [ClosedRange<Int64>] = []

    /// - Returns: nil without `--from`.
    init?(_ call: Invocation) async throws {
        try BackupStates.checkFlags(call)
        guard call.changed.contains("from") else {
            if call.changed.contains("since") { throw badArguments("--since needs --from") }
            return nil
        }
        since = call.changed.contains("since") ? try Moment(call.string("since"), flag: "--since") : nil
        backups = try await BackupStates.read(call.string("from"), call)
        let (all, name): ([BackupHistory], String) = (backups.histories, call.string("history"))
        let candidates: [BackupHistory] = name.isEmpty ? all.candidates(for: .newest) : all.filter { $0.isNamed(name) }
        guard candidates.count == 1 else {
            let list: String = all.map { $0.line() }.joined()
            throw CommandExit(ExitCode.error, "--history must name exactly one history in \(backups.path):" + list)
        }
        history = candidates[0]
        guard name.isEmpty, all.count > 1 else { return }
        let others: String = all.filter { $0.name != candidates[0].name }.map { $0.line() }.joined()
        Terminal.error("Only the newest history is read. --history chooses an earlier one:\(others)\n")
    }

    /// Passes the changes of the keys in `interval` to `add`, and says on standard error which revisions were read.
    /// - Returns: the result, the revision from which on none is missing, and the last one.
    func reduce<Value: Sendable>(
        in interval: KeyInterval, into empty: Value, _ add: @escaping @Sendable (inout Value, Mvccpb_Event, _ time: Int64?) -> Void
    ) async throws -> (value: Value, start: Int64, latest: Int64) {
        let begun: ContinuousClock.Instant = .now
        let text: @Sendable () -> String = { "reading the backups, \(Progress.seconds(since: begun))" }
        let (value, read): (Value, ReadRevisions) = try await Progress.showing(text) {
            try await backups.reduce(history, since: since, in: interval, into: empty, add)
        }
        let range: String = read.first > read.last ? "no revision after \(read.last)" : "revisions \(read.first) to \(read.last)"
        Terminal.error("From history \(history.name) of the backups: \(range).\n")
        gaps = read.gaps
        return (value, read.gaps.last.map { $0.upperBound + 1 } ?? read.first, read.last)
    }

    /// Throws if `reduce` has missed revisions. To be called after the others are printed.
    func requireAllRevisions() throws(CommandExit) {
        if gaps.isEmpty { return }
        let list: String = gaps.map { "\($0.lowerBound) to \($0.upperBound)" }.joined(separator: " and ")
        throw CommandExit(ExitCode.error, "the backups do not show revisions \(list). \"etcdutl backup verify\" says why")
    }
}
