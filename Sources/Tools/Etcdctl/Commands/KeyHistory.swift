// The changes of one key. The cluster knows those since the last compaction. Access logs know who made them, and also older ones.

import EtcdBase
import EtcdCommandLineKit
import EtcdGoCompatibility
import EtcdMessages
import EtcdServerLog
import FoundationEssentials

/// A change of a key.
struct KeyChange: Sendable, Equatable {
    enum Kind: String, Sendable {
        case create, update, delete
        /// The access log does not say whether the key existed before.
        case put
    }

    var revision: Int64
    var kind: Kind
    /// How many times the key has changed since it was created. 0 for a deletion, and if only the access log has the change.
    var version: Int64 = 0
    /// Nil for a deletion, and if only the access log has the change.
    var value: Data?
    /// The key's lease, also for a deletion; 0 for none.
    var lease: Int64 = 0
    /// The call that made the change; nil if the access logs don't have it.
    var call: AccessLogLine?
    /// When a backup first had the change, in nanoseconds since 1970; nil if it was not read from one.
    var backupTime: Int64?
}

struct KeyHistory: Sendable {
    let key: Data
    /// The cluster knows all changes from this revision on.
    let start: Int64
    /// The latest revision of the store when the command began.
    let latest: Int64
    /// The revision of the key's last change; nil if the key does not exist.
    let lastChange: Int64?
    /// In the order of revisions.
    private(set) var changes: [KeyChange] = []
    /// Calls that may have made the changes without a call: their clients have not waited for the response, or the response
    /// does not say whether a key was deleted.
    private(set) var unconfirmed: [AccessLogLine] = []
    /// How many progress reports have arrived since the last event.
    private var reports = 0

    init(key: Data, start: Int64, latest: Int64, lastChange: Int64?) {
        self.key = key
        self.start = start
        self.latest = latest
        self.lastChange = lastChange
    }

    /// Adds the key as it was at the revision `start`. A compaction keeps the last change before it.
    mutating func add(_ pair: Mvccpb_KeyValue) {
        // The events begin at `start` and contain a change at this revision.
        if pair.modRevision < start { changes.append(KeyChange(pair)) }
    }

    mutating func add(_ events: [Mvccpb_Event], backupTime: Int64? = nil) {
        reports = 0
        for event in events {
            if event.type == .delete {
                changes.append(KeyChange(revision: event.kv.modRevision, kind: .delete, lease: changes.last?.lease ?? 0))
            } else {
                changes.append(KeyChange(event.kv))
            }
            changes[changes.count - 1].backupTime = backupTime
        }
    }

    /// Adds a progress report: the member says that it has sent all events up to this revision.
    mutating func add(progress revision: Int64) {
        if revision >= latest { reports += 1 }
    }

    /// If the key does not exist, only progress reports tell when all events have arrived. Some releases of Go etcd report progress
    /// up to a tenth of a second before they send old events. So the history counts as complete after several reports.
    static let reportsMin = 15

    /// Whether all changes up to the revision `latest` have arrived.
    var isComplete: Bool {
        if let lastChange { return (changes.last?.revision ?? 0) >= lastChange }
        // The key was created after the command had begun.
        if let last = changes.last, last.revision > latest { return true }
        return reports >= Self.reportsMin && (changes.last?.kind ?? .delete) == .delete
    }

    // MARK: Access logs

    /// Adds the callers, and the changes that only the logs have.
    mutating func add(_ calls: [AccessLogLine]) {
        let key = Bytes(key)
        // A later call at the same revision has changed nothing. Only the first one can have made the change.
        let calls = calls.sorted { ($0.revision, $0.time) < ($1.revision, $1.time) }
        let byRevision = Dictionary(grouping: calls.filter(\.hasChanges), by: \.revision)
        let revocations = Dictionary(grouping: calls.filter(\.isLeaseRevocation), by: \.lease)
        let older = older(calls, key)
        // A deletion at the revision `start` is the first change that the cluster has. Only the logs know the lease.
        if let first = changes.first, first.kind == .delete { changes[0].lease = older.last?.lease ?? 0 }
        for index in changes.indices {
            let change = changes[index]
            changes[index].call = byRevision[change.revision]?.first { $0.omittedKeys > 0 || $0.change(of: key) != nil }
            if changes[index].call == nil, change.kind == .delete, change.lease != 0 {
                changes[index].call = revocations[change.lease]?.first { $0.revision == change.revision }
            }
        }
        addUnconfirmed(calls)
        changes = older + changes
    }

    private mutating func addUnconfirmed(_ calls: [AccessLogLine]) {
        let unexplained = changes.filter { $0.call == nil }
        if unexplained.isEmpty { return }
        let deletions = unexplained.filter { $0.kind == .delete }
        let candidates = calls.filter { call in
            guard call.isUnconfirmed else { return call.unlocks(Bytes(key)) && deletions.contains { $0.revision == call.revision } }
            // Only the line of a revocation has a lease of its own. A revocation deletes the keys of this lease.
            return call.lease == 0 || deletions.contains { $0.lease == call.lease }
        }
        // A call occurs twice if the member has renamed its log meanwhile.
        for call in candidates.sorted(by: { $0.time < $1.time }) where call != unconfirmed.last { unconfirmed.append(call) }
    }

    private func older(_ calls: [AccessLogLine], _ key: Bytes) -> [KeyChange] {
        var older: [KeyChange] = []
        let end = min(start, changes.first?.revision ?? start)
        for call in calls where call.revision < end && call.revision != older.last?.revision {
            if call.isLeaseRevocation, call.lease == older.last?.lease, older.last?.kind == .put {
                older.append(KeyChange(revision: call.revision, kind: .delete, lease: call.lease, call: call))
            }
            guard let accessed = call.change(of: key) else { continue }
            if accessed.operation == .put {
                let lease = accessed.keepsLease ? older.last?.lease ?? 0 : accessed.lease
                older.append(KeyChange(revision: call.revision, kind: .put, lease: lease, call: call))
            } else if accessed.end == nil || older.last?.kind == .put {
                // The key may have been missing when the range was deleted. It existed if its last change was a put.
                older.append(KeyChange(revision: call.revision, kind: .delete, call: call))
            }
        }
        return older
    }
}

extension KeyChange {
    fileprivate init(_ pair: Mvccpb_KeyValue) {
        self.init(
            revision: pair.modRevision, kind: pair.createRevision == pair.modRevision ? .create : .update, version: pair.version,
            value: pair.value, lease: pair.lease)
    }
}

// MARK: - Output

extension KeyHistory {
    /// The titles and the rows of a table.
    /// - Parameters:
    ///   - callers: whether access logs were read.
    ///   - values: whether to show values, and not only their sizes.
    func table(callers: Bool, values: Bool) -> (header: [String], rows: [[String]]) {
        var header = ["revision", "change", "version", "size"]
        let hasTimes: Bool = changes.contains { $0.backupTime != nil }
        if hasTimes { header.append("backed up") }
        if callers { header += ["time", "caller", "address", "method"] }
        if values { header.append("value") }
        let rows = changes.map { change in
            var row = [
                "\(change.revision)", change.kind.rawValue, change.version == 0 ? "-" : "\(change.version)",
                change.value.map { "\($0.count)" } ?? "-",
            ]
            if hasTimes { row.append(change.backupTime.map(timeText) ?? "-") }
            if callers {
                let call = change.call
                row += [call?.time, call?.caller, call?.address, call?.method].map { text in text.map(Self.printable) ?? "-" }
            }
            if values { row.append(change.value?.quoted ?? "-") }
            return row
        }
        return (header, rows)
    }

    /// The titles and the rows of a table of the unconfirmed calls.
    var unconfirmedTable: (header: [String], rows: [[String]]) {
        let rows = unconfirmed.map { call in
            [call.time, call.caller, call.address, call.method, call.code].map { text in text.map(Self.printable) ?? "-" }
        }
        return (["time", "caller", "address", "method", "code"], rows)
    }

    /// The text without control characters, which a terminal would interpret.
    private static func printable(_ text: String) -> String { String(text.quoted.dropFirst().dropLast()) }

    /// Lines with aligned columns.
    static func text(_ header: [String], _ rows: [[String]]) -> String {
        let lines = [header.map { $0.uppercased() }] + rows
        let widths = header.indices.map { column in lines.map { $0[column].count }.max() ?? 0 }
        return lines.map { line in
            let cells = zip(line, widths).map { $0 + String(repeating: " ", count: $1 - $0.count) }
            return cells.joined(separator: "  ").trimmingWhiteSpace + "\n"
        }.joined()
    }

    /// Keys and values are encoded as in all JSON of etcdctl.
    func json(values: Bool) -> String {
        var members: [JSONValue.Member] = [
            .init(key: "key", value: .string(key.base64EncodedString())), .init(key: "revision", value: .signed(latest)),
            .init(key: "complete_from", value: .signed(start)),
            .init(key: "changes", value: .array(changes.map { $0.json(hasValue: values) })),
        ]
        if !unconfirmed.isEmpty {
            let calls = unconfirmed.map { JSONValue.object($0.jsonMembers + [.init(key: "code", value: .string($0.code))]) }
            members.append(.init(key: "unconfirmed_calls", value: .array(calls)))
        }
        return JSONValue.object(members).terminalLine
    }
}

extension KeyChange {
    fileprivate func json(hasValue: Bool) -> JSONValue {
        var members: [JSONValue.Member] = []
        func add(_ name: String, _ value: JSONValue?) { if let value { members.append(.init(key: name, value: value)) } }
        add("revision", .signed(revision))
        add("change", .string(kind.rawValue))
        if version != 0 { add("version", .signed(version)) }
        add("size", value.map { .signed(Int64($0.count)) })
        if hasValue { add("value", value.map { .string($0.base64EncodedString()) }) }
        add("backup_time", backupTime.map { .string(timeText($0)) })
        if lease != 0 { add("lease", .signed(lease)) }
        return .object(members + (call?.jsonMembers ?? []))
    }
}

extension AccessLogLine {
    fileprivate var jsonMembers: [JSONValue.Member] {
        let members: [(String, String?)] = [("time", time), ("caller", caller), ("address", address), ("method", method)]
        return members.compactMap { name, text in text.map { JSONValue.Member(key: name, value: .string($0)) } }
    }
}
