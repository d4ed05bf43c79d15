// history --prefix: the revisions that have changed keys with a prefix.

import EtcdCommandLineKit
import EtcdGoCompatibility
import EtcdMessages
import FoundationEssentials

struct PrefixHistory: Sendable {
    private struct Summary {
        var revision: Int64
        var created: Int64 = 0, updated: Int64 = 0, deleted: Int64 = 0
        var firstKeys: [Data] = []
    }

    /// Enough to recognise a change by, and few enough for one line.
    private static let keysShown = 3

    private var summaries: [Summary] = []

    static func show(_ prefix: Data, _ call: Invocation) async throws {
        for name in ["access-log", "values"] where call.changed.contains(name) {
            throw badArguments("--\(name) works only for one key, and not with --prefix")
        }
        do {
            let cluster = try await ClusterHistory(call, KeyInterval(prefix: prefix))
            let (history, start) = try await cluster.reduce(from: 1, through: cluster.latest, needsPuts: true, into: PrefixHistory()) {
                $0.add($1)
            }
            let printer = try Context.printer(call)
            if printer.format == .json { return Terminal.out(history.json(prefix, start: start, latest: cluster.latest)) }
            let draw = printer.format == .table ? TextTable.drawing : KeyHistory.text
            Terminal.out(draw(["revision", "created", "updated", "deleted", "keys"], history.rows(printer)))
            if start > 1 { Terminal.error("The revisions before \(start) are compacted.\n") }
        } catch {
            throw failed(error)
        }
    }

    private mutating func add(_ event: Mvccpb_Event) {
        if summaries.last?.revision != event.kv.modRevision { summaries.append(Summary(revision: event.kv.modRevision)) }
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

    private func rows(_ printer: Printer) -> [[String]] {
        summaries.map { summary in
            let others = summary.created + summary.updated + summary.deleted - Int64(summary.firstKeys.count)
            let keys = summary.firstKeys.map(printer.quoted).joined(separator: " ") + (others > 0 ? " and \(others) more" : "")
            return [summary.revision, summary.created, summary.updated, summary.deleted].map { "\($0)" } + [keys]
        }
    }

    private func json(_ prefix: Data, start: Int64, latest: Int64) -> String {
        let revisions = summaries.map { summary in
            let keys = summary.firstKeys.map { "\"\($0.base64EncodedString())\"" }.joined(separator: ",")
            return "{\"revision\":\(summary.revision),\"created\":\(summary.created),\"updated\":\(summary.updated),"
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
