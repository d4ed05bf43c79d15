// --history: how the commands name the histories of a backup, and which one they take.

import EtcdBackup
import EtcdBase
import EtcdCommandLineKit
import EtcdGoCompatibility

enum HistoryChoice {
    /// The history for a restore; nil if the backup has no log.
    /// - Throws: if several could be meant.
    static func one(of reading: BackupReading, for target: RestoreTarget, _ call: Invocation) throws(CommandExit) -> BackupHistory? {
        let histories = reading.histories
        if call.changed.contains("history") { return try named(call.string("history"), among: histories) }
        if histories.isEmpty { return nil }
        do throws(RestoreDoubt) {
            return try reading.choice(for: target)
        } catch {
            if case .revision(let revision) = target, !histories.contains(where: { $0.mayHave(revision: revision) }) {
                throw failure("no history has revision \(revision):\n" + list(histories))
            }
            let choose = reading.catalog.keyError == nil ? "Choose" : "If the key was changed, give the new one. Otherwise choose"
            throw failure("\(error). \(choose) a history with --history:\n" + list(histories.candidates(for: target)))
        }
    }

    /// What a restore without a target does now.
    static func verdict(_ reading: BackupReading) -> String {
        do throws(RestoreDoubt) {
            return "a restore takes \(try reading.choice(for: .newest).name)"
        } catch {
            return "a restore asks you to choose, because \(error)"
        }
    }

    /// Each history below its parent.
    static func tree(_ histories: [BackupHistory], chosen: BackupHistory?) -> [String] {
        var lines: [String] = []
        var shown: Set<UInt64> = []
        func add(_ history: BackupHistory, depth: Int) {
            guard shown.insert(history.id).inserted else { return }
            let branch = depth == 0 ? "" : String(repeating: "   ", count: depth - 1) + "└─ "
            let notes = [history.isAbandoned ? "abandoned" : nil, history.ancestors.last.flatMap(fork), parting(history, histories)]
                .compactMap(\.self)
            let name = (history.id == chosen?.id ? "* " : "  ") + branch + history.name
            lines.append(notes.isEmpty ? name : name + "  " + notes.joined(separator: "; "))
            for child in histories where child.ancestors.last?.id == history.id { add(child, depth: depth + 1) }
        }
        for history in histories.filter(\.ancestors.isEmpty) + histories { add(history, depth: 0) }
        return lines
    }

    private static func parting(_ history: BackupHistory, _ histories: [BackupHistory]) -> String? {
        let relatives = histories.filter(history.hasSameOrigin).map {
            $0.name + (history.lastEntry(sharedWith: $0).map { " after entry \($0)" } ?? "")
        }
        return relatives.isEmpty ? nil : "a copied disk has split it from " + relatives.joined(separator: " and ")
    }

    private static func fork(_ parent: Ancestor) -> String? {
        let place = parent.forkIndex.map { "forked after entry \($0), entries left out: \(parent.entriesLeftOut)" }
        let doubt: String? =
            switch parent.doubt {
            case .wentOn: "its parent kept running"
            case .hasNewerEntries: "the restore did not have these entries"
            case .neverOpened: "it has never served a client"
            case nil: parent.mayGoOn ? "it has run for less than two minutes, so its parent may still run" : nil
            }
        let parts = [place, doubt].compactMap(\.self)
        return parts.isEmpty ? nil : parts.joined(separator: "; ")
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

    static func list(_ shown: [BackupHistory]) -> String {
        shown.map { "  " + line($0) }.joined(separator: "\n")
    }

    static func line(_ history: BackupHistory) -> String {
        let continued = history.ancestors.filter { $0.doubt == nil && !history.isAbandoned }.map {
            $0.name + ($0.entriesLeftOut > 0 ? " (entries left out: \($0.entriesLeftOut))" : "")
        }
        return "history \(history.name): \(timeText(history.firstTime)) to \(timeText(history.lastTime)), "
            + "revisions \(history.firstRevision) to \(history.lastRevision)" + (history.snapshots.isEmpty ? ", no full snapshot" : "")
            + (history.isAbandoned ? ", abandoned" : "") + (continued.isEmpty ? "" : ", continues " + continued.joined(separator: " and "))
    }
}
