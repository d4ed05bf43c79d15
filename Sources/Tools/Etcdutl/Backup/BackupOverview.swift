// What `backup list` shows.

import EtcdBackup
import EtcdBase
import EtcdCommandLineKit
import EtcdGoCompatibility

struct BackupOverview {
    struct Chain {
        var history: String
        var source: BackupSource
        var isCorrupt: Bool
        var snapshots: [BackupSnapshot]
        var ranges: [RestorableRange]
        var lastIndex: LogIndex
        /// The number of entries after the last mark. A member that lacks a majority cannot tell that they are the newest.
        var unmarkedEntries: UInt64
        var logCount: Int
        var sizeBytes: UInt64
    }

    let histories: [BackupHistory]
    let chosen: BackupHistory?
    let verdict: String
    let chains: [Chain]
    let separate: [String]
    let damaged: [String]
    /// The files that belong to no history. Those of an earlier key can be thousands.
    private let strays: [String]

    init(_ directory: BackupDirectory, _ listed: BackupCatalog) throws {
        let reading = try BackupReading(directory, listed)
        var catalog = listed
        try catalog.noteWithheldSnapshots(in: directory)
        histories = reading.histories
        chosen = try? reading.choice(for: .newest)
        verdict = HistoryChoice.verdict(reading)
        chains = try histories.flatMap { history in history.chains.map { (history.name, $0) } }.map { history, whole in
            var chain = whole
            chain.snapshots.removeAll { catalog.snapshotFiles[$0.name] == nil }
            let snapshotBytes = chain.snapshots.compactMap { catalog.snapshotFiles[$0.name]?.sizeBytes }.reduce(0, +)
            let marked: LogIndex = max(chain.end.mark.index, chain.snapshots.last?.mark.index ?? 0)
            return Chain(
                history: history, source: chain.source, isCorrupt: chain.end.isCorrupt, snapshots: chain.snapshots,
                ranges: try restorableRanges(of: chain, directory), lastIndex: chain.end.index,
                unmarkedEntries: chain.end.index - min(chain.end.index, marked),
                logCount: chain.files.count, sizeBytes: chain.files.reduce(snapshotBytes) { $0 + $1.file.sizeBytes })
        }
        separate = catalog.separateSnapshots.map(\.name.description)
        damaged = catalog.damaged.map(\.error.description)
        let unopened = Set(catalog.filesOfOtherKey)
        strays =
            separate.map { "full snapshot without a log\(unopened.isEmpty ? "" : " that this key opens"): \($0)" }
            + catalog.damaged.filter { !unopened.contains($0.file) && !$0.error.isWithheld }.map(\.error.description)
            + (catalog.keyError.map { ["\($0); number of such logs: \(unopened.count)"] } ?? []) + [catalog.withheldText].compactMap(\.self)
    }

    var text: String {
        var lines: [String] = []
        var unnamed = histories[...]
        // A member begins a new chain after a gap or a repair, and is named once for all of them.
        func isSameMember(_ one: Chain, _ other: Chain) -> Bool { one.history == other.history && one.source == other.source }
        let firsts: [Int] = chains.map { chain in chains.firstIndex { isSameMember($0, chain) } ?? 0 }
        for position in chains.indices.sorted(by: { (firsts[$0], $0) < (firsts[$1], $1) }) {
            let chain: Chain = chains[position]
            if let history = unnamed.first, history.name == chain.history {
                lines.append(HistoryChoice.line(unnamed.removeFirst()))
            }
            if firsts[position] == position {
                let own: [Chain] = chains.filter { isSameMember($0, chain) }
                lines.append(
                    "member \(hexadecimal(chain.source.memberID)) of cluster \(hexadecimal(chain.source.clusterID)): "
                        + "\(humanizedBytes(own.reduce(0) { $0 + $1.sizeBytes })), files of the log: \(own.reduce(0) { $0 + $1.logCount })")
            }
            if chain.isCorrupt { lines.append("  the member has found its data corrupt during the next period") }
            for range in chain.ranges {
                lines.append(
                    "  can be restored: \(timeText(range.first.time)) to \(timeText(range.last.time)), "
                        + "revisions \(range.first.revision) to \(range.last.revision)")
                if let missing = range.missing {
                    lines.append("  missing: entries \(missing.lowerBound) to \(missing.upperBound) of the log")
                }
            }
            let unmarked: String = chain.unmarkedEntries > 0 ? ", entries at the end without a time: \(chain.unmarkedEntries)" : ""
            lines.append("  last entry of the log: \(chain.lastIndex)" + unmarked)
            for snapshot in chain.snapshots {
                lines.append(
                    "  full snapshot: \(timeText(snapshot.mark.time)), revision \(snapshot.mark.revision), \(snapshot.name)")
            }
        }
        lines += strays
        if !histories.isEmpty { lines += [""] + HistoryChoice.tree(histories, chosen: chosen) + [verdict] }
        if lines.isEmpty { lines = ["no backups"] }
        return lines.map { $0 + "\n" }.joined()
    }

    var json: JSONValue {
        func mark(_ mark: BackupMark) -> JSONValue {
            .object(["time": .string(timeText(mark.time)), "index": .unsigned(mark.index), "revision": .signed(mark.revision)])
        }
        func parent(_ one: Ancestor) -> JSONValue {
            .object([
                "id": .string(one.name), "forkIndex": one.forkIndex.map { .unsigned($0) } ?? .null,
                "entriesLeftOut": one.forkIndex == nil ? .null : .unsigned(one.entriesLeftOut),
                "doubt": one.doubt.map { .string($0.rawValue) } ?? .null,
            ])
        }
        return .object([
            "histories": .array(
                histories.map { history in
                    .object([
                        "id": .string(history.name), "continues": .array(histories.filter(history.continues).map { .string($0.name) }),
                        "chosen": .bool(history.id == chosen?.id), "abandoned": .bool(history.isAbandoned),
                        "parent": history.ancestors.last.map(parent) ?? .null,
                    ])
                }),
            "chains": .array(
                chains.map { chain in
                    .object([
                        "clusterID": .unsigned(chain.source.clusterID), "memberID": .unsigned(chain.source.memberID),
                        "history": .string(chain.history), "corrupt": .bool(chain.isCorrupt),
                        "snapshots": .array(
                            chain.snapshots.map { .object(["file": .string($0.name.description), "taken": mark($0.mark)]) }),
                        "restorable": .array(chain.ranges.map { .object(["from": mark($0.first), "to": mark($0.last)]) }),
                        "lastIndex": .unsigned(chain.lastIndex), "entriesWithoutTime": .unsigned(chain.unmarkedEntries),
                        "logFiles": .unsigned(UInt64(chain.logCount)), "sizeBytes": .unsigned(chain.sizeBytes),
                    ])
                }),
            "separateSnapshots": .array(separate.map { .string($0) }), "damaged": .array(damaged.map { .string($0) }),
        ])
    }
}
