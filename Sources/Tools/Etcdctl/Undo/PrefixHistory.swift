// history --prefix: the revisions that have changed keys with a prefix.

import EtcdBase
import EtcdCommandLineKit
import EtcdGoCompatibility
import EtcdMessages
import FoundationEssentials

struct PrefixHistory: Sendable {
    private struct Summary {
        var revision: Int64
        var created: Int64 = 0, updated: Int64 = 0, deleted: Int64 = 0
        var firstKeys: [Data] = []
        /// When a backup first had the revision, in nanoseconds since 1970.
        var time: Int64?
    }

    /// Enough to recognise a change by, and few enough for one line.
    private static let keysShown = 3

    private var summaries: [Summary] = []

    static func show(_ prefix: Data, from backups: BackedUpChanges?, _ call: Invocation) async throws {
        for name in ["access-log", "values"] where call.changed.contains(name) {
            throw badArguments("--\(name) works only for one key, and not with --prefix")
        }
        do {
            let (history, start, latest): (PrefixHistory, Int64, Int64) = try await read(KeyInterval(prefix: Bytes(prefix)), backups, call)
            let printer = try Context.printer(call)
            if printer.format == .json { return Terminal.out(history.json(prefix, start: start, latest: latest)) }
            let draw = printer.format == .table ? { TextTable.drawing($0, $1) } : KeyHistory.text
            let header: [String] = ["revision"] + (backups == nil ? [] : ["backed up"]) + ["created", "updated", "deleted", "keys"]
            Terminal.out(draw(header, history.rows(printer, hasTimes: backups != nil)))
            if start > 1, backups == nil {
                Terminal.error("The revisions before \(start) are compacted. --from reads them from backups.\n")
            }
        } catch {
            throw failed(error)
        }
    }

    /// - Returns: the history, the revision from which on it is complete, and the latest one.
    private static func read(
        _ interval: KeyInterval, _ backups: BackedUpChanges?, _ call: Invocation
    ) async throws -> (PrefixHistory, Int64, Int64) {
        if let backups { return try await backups.reduce(in: interval, into: PrefixHistory()) { $0.add($1, time: $2) } }
        let cluster = try await ClusterHistory(call, KeySelection(interval))
        let (history, start) = try await cluster.reduce(from: 1, through: cluster.latest, needsPuts: true, into: PrefixHistory()) {
            $0.add($1, time: nil)
        }
        return (history, start, cluster.latest)
    }

    private mutating func add(_ event: Mvccpb_Event, time: Int64?) {
        if summaries.last?.revision != event.kv.modRevision { summaries.append(Summary(revision: event.kv.modRevision, time: time)) }
        let last = summaries.count - 1
        if event.type == .delete {
            summaries[last].deleted += 1
        } else if event.kv.version == 1 {
            summaries[last].created += 1
        } else {
            summaries[last].updated += 1
        }
        if summaries[last].firstKeys.count < Self.keysShown { summaries[last].firstKeys.append(event.kv.key) }
    }

    private func rows(_ printer: Printer, hasTimes: Bool) -> [[String]] {
        summaries.map { summary in
            let others = summary.created + summary.updated + summary.deleted - Int64(summary.firstKeys.count)
            let keys = summary.firstKeys.map(printer.quoted).joined(separator: " ") + (others > 0 ? " and \(others) more" : "")
            let counts: [String] = [summary.created, summary.updated, summary.deleted].map { "\($0)" }
            return ["\(summary.revision)"] + (hasTimes ? [summary.time.map(timeText) ?? "-"] : []) + counts + [keys]
        }
    }

    private func json(_ prefix: Data, start: Int64, latest: Int64) -> String {
        let revisions = summaries.map { summary in
            let keys = summary.firstKeys.map { "\"\($0.base64EncodedString())\"" }.joined(separator: ",")
            let time: String = summary.time.map { "\"backup_time\":\"\(timeText($0))\"," } ?? ""
            return "{\"revision\":\(summary.revision),\(time)\"created\":\(summary.created),\"updated\":\(summary.updated),"
                + "\"deleted\":\(summary.deleted),\"first_keys\":[\(keys)]}"
        }
        return "{\"prefix\":\"\(prefix.base64EncodedString())\",\"revision\":\(latest),\"complete_from\":\(start),"
            + "\"revisions\":[\(revisions.joined(separator: ","))]}\n"
    }
}

extension Printer {
    /// A key within a line of text, without bytes that a terminal would interpret.
    func quoted(_ key: Data) -> String { isHex ? String(decoding: hexText(key), as: UTF8.self) : key.quoted }
}
