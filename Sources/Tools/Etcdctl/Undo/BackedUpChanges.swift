// history --from: reads the changes of keys from continuous backups, without a cluster.

import EtcdBackup
import EtcdCommandLineKit
import EtcdMessages

struct BackedUpChanges {
    private let backups: BackupStates
    private let history: BackupHistory
    private let since: Moment?

    /// - Returns: nil without `--from`.
    init?(_ call: Invocation) async throws {
        try BackupStates.checkFlags(call)
        guard call.changed.contains("from") else {
            if call.changed.contains("since") { throw badArguments("--since needs --from") }
            return nil
        }
        since = call.changed.contains("since") ? try Moment(call.string("since"), flag: "--since") : nil
        backups = try await BackupStates.read(call)
        let (all, name): ([BackupHistory], String) = (backups.histories, call.string("history"))
        let candidates: [BackupHistory] = name.isEmpty ? all.candidates(for: .newest) : all.filter { $0.isNamed(name) }
        guard candidates.count == 1 else {
            throw CommandExit(
                ExitCode.error, "--history must name exactly one history in \(backups.path):" + all.map { $0.line() }.joined())
        }
        history = candidates[0]
    }

    /// Passes the changes of the keys in `interval` to `add`, and says on standard error which revisions were read.
    /// - Returns: the result, the revision from which on none is missing, and the last one.
    func reduce<Value: Sendable>(
        in interval: KeyInterval, into empty: Value, _ add: @escaping @Sendable (inout Value, Mvccpb_Event, _ time: Int64?) -> Void
    ) async throws -> (value: Value, start: Int64, latest: Int64) {
        let begun: ContinuousClock.Instant = .now
        let (value, ranges): (Value, [Range<Int64>]) = try await Progress.showing({
            "reading the backups, \(Progress.seconds(since: begun))"
        }) {
            try await backups.reduce(history, since: since, in: interval, into: empty, add)
        }
        let read: String = ranges.map { "\($0.lowerBound) to \($0.upperBound - 1)" }.joined(separator: " and ")
        Terminal.error("From history \(history.name) of the backups: \(ranges.isEmpty ? "no revisions" : "revisions " + read).\n")
        let latest: Int64 = ranges.last.map { $0.upperBound - 1 } ?? history.lastRevision
        return (value, ranges.last?.lowerBound ?? latest + 1, latest)
    }
}
