// --history: how the commands name the histories of a backup, and which one they take.

import EtcdBackup
import EtcdBase
import EtcdCommandLineKit
import EtcdGoCompatibility

enum HistoryChoice {
    /// The history for a restore; nil if the backup has no log.
    /// - Throws: if several could be meant.
    static func one(of histories: [BackupHistory], for target: RestoreTarget, _ call: Invocation) throws(CommandExit) -> BackupHistory? {
        if call.changed.contains("history") { return try named(call.string("history"), among: histories) }
        let candidates = histories.candidates(for: target)
        guard candidates.count <= 1 else {
            if case .revision(let revision) = target, !histories.contains(where: { $0.mayHave(revision: revision) }) {
                throw failure("no history has revision \(revision):\n" + list(histories))
            }
            throw failure("several histories could be meant. Choose one with --history:\n" + list(candidates, among: histories))
        }
        return candidates.first
    }

    static func named(_ name: String, among histories: [BackupHistory]) throws(CommandExit) -> BackupHistory {
        let matches = histories.filter { $0.isNamed(name) }
        guard let match = matches.first, matches.count == 1 else {
            if histories.isEmpty { throw failure("the backup has no history") }
            let flag = name.isEmpty ? "--history" : "--history=\(goQuoted(name))"
            throw failure("\(flag) must name exactly one of:\n" + list(histories))
        }
        return match
    }

    static func list(_ shown: [BackupHistory], among histories: [BackupHistory]? = nil) -> String {
        shown.map { "  " + line($0, among: histories ?? shown) }.joined(separator: "\n")
    }

    static func line(_ history: BackupHistory, among histories: [BackupHistory]) -> String {
        let continued = histories.filter(history.continues).map(\.name)
        return "history \(history.name): \(timeText(history.firstTime)) to \(timeText(history.lastTime)), "
            + "revisions \(history.firstRevision) to \(history.lastRevision)" + (history.snapshots.isEmpty ? ", no full snapshot" : "")
            + (continued.isEmpty ? "" : ", continues " + continued.joined(separator: " and "))
    }
}
