// The output of undo. It is printed as the work goes on, also in JSON, so that no list of keys has to stay in memory.

import EtcdBase
import EtcdCommandLineKit
import FoundationEssentials

/// What the undone revisions have done, all in all.
struct UndoScope {
    private(set) var created = 0, updated = 0, deleted = 0
    /// From the first to the last of these keys; nil if there is none.
    private(set) var interval: KeyInterval?

    /// Keys must be added in their order.
    mutating func add(_ difference: KeyDifference) {
        if difference.before == 0 { created += 1 } else if difference.after == 0 { deleted += 1 } else { updated += 1 }
        let start = interval?.start ?? difference.key
        interval = KeyInterval(only: difference.key)
        interval?.start = start
    }
}

struct UndoReport {
    let printer: Printer
    let revisions: ClosedRange<Int64>
    let isDryRun: Bool
    private var put = 0, deleted = 0, unchanged = 0
    private(set) var left = 0
    private var warnings: [String] = []
    private var hasKeys = false

    init(_ printer: Printer, revisions: ClosedRange<Int64>, isDryRun: Bool) {
        (self.printer, self.revisions, self.isDryRun) = (printer, revisions, isDryRun)
    }

    /// - Parameters:
    ///   - isOpenEnded: whether the same command would take more revisions the next time.
    ///   - hasTime: whether the revisions were given as times.
    func begin(_ scope: UndoScope, isOpenEnded: Bool, hasTime: Bool) {
        let (first, last) = (revisions.lowerBound, revisions.upperBound)
        if printer.format == .json {
            return Terminal.out("{\"since\":\(first),\"until\":\(last),\"dry_run\":\(isDryRun),\"keys\":[")
        }
        let subject = first == last ? "Revision \(first)" : "Revisions \(first) to \(last)"
        Terminal.out("\(subject) deleted \(scope.deleted), updated \(scope.updated) and created \(scope.created) keys.\n")
        if hasTime { return Terminal.out("To repeat this command, use --since=\(first) --until=\(last) in place of its times\n") }
        if isOpenEnded { Terminal.out("The last revision to undo is \(last). To repeat this command, add --until=\(last)\n") }
    }

    mutating func add(_ steps: some Sequence<UndoStep>) {
        var text = ""
        for step in steps {
            let action: String
            var reason: UndoAction.Reason?
            switch step.action {
            case .put: (action, put) = ("put", put + 1)
            case .delete: (action, deleted) = ("delete", deleted + 1)
            case .leave(let cause): (action, reason, left) = ("leave", cause, left + 1)
            case .keep:
                unchanged += 1
                continue
            }
            let key = Data(step.key.array)
            if printer.format == .json {
                text += "\(hasKeys ? "," : ""){\"key\":\"\(key.base64EncodedString())\",\"action\":\"\(action)\""
                text += reason.map { ",\"reason\":\"\($0.name)\",\"message\":\(jsonText($0.text))}" } ?? "}"
            } else {
                text += "\(action) \(printer.quoted(key))\(reason.map { ": \($0.text)" } ?? "")\n"
            }
            hasKeys = true
        }
        if !text.isEmpty { Terminal.out(text) }
    }

    /// Lists a key again that was put, but should have been left.
    mutating func retract(_ step: UndoStep) {
        put -= 1
        add([step])
    }

    mutating func warn(_ text: String) {
        guard !warnings.contains(text) else { return }
        warnings.append(text)
        Terminal.error("Warning: \(text)\n")
    }

    /// - Parameters:
    ///   - written: the revisions of the command's own transactions.
    ///   - error: why the work has ended early.
    func end(written: Set<Int64>, error: String?) {
        var range: (first: Int64, last: Int64)?
        if let first = written.min(), let last = written.max() { range = (first, last) }
        let counts = "\(put) put back, \(deleted) deleted, \(unchanged) already as before, \(left) left."
        // After `| head`, nobody reads the last line.
        defer { if Terminal.outputFailure != nil, error == nil, !isDryRun { Terminal.error("The undo has run to its end: \(counts)\n") } }
        if printer.format == .json {
            var text = "],\"put\":\(put),\"deleted\":\(deleted),\"unchanged\":\(unchanged),\"left\":\(left)"
            if let range { text += ",\"first_written\":\(range.first),\"last_written\":\(range.last)" }
            if !warnings.isEmpty { text += ",\"warnings\":[\(warnings.map(jsonText).joined(separator: ","))]" }
            if let error { text += ",\"error\":\(jsonText(error))" }
            return Terminal.out(text + "}\n")
        }
        if isDryRun { return Terminal.out("Dry run, nothing was written. It would be: \(counts)\n") }
        let revisions = range.map {
            $0.first == $0.last ? " Written at revision \($0.last)." : " Written at revisions \($0.first) to \($0.last)."
        }
        Terminal.out(counts + (revisions ?? "") + "\n")
    }
}

extension UndoAction.Reason {
    fileprivate var name: String {
        switch self {
        case .changed, .changedMeanwhile: "changed"
        case .deleted: "deleted"
        case .leaseEnded: "lease_ended"
        case .tooLarge: "too_large"
        }
    }

    fileprivate var text: String {
        switch self {
        case .changed(let revision): "changed later, at revision \(revision)"
        case .deleted(let revision): "deleted later" + (revision.map { ", at revision \($0)" } ?? "")
        case .changedMeanwhile: "changed while this command ran"
        case .leaseEnded(let lease): "its lease \(leaseText(lease)) has ended"
        case .tooLarge: "too large for --max-request-bytes of etcdctl or of the member"
        }
    }
}
