// The output of undo and import. It is printed as the work goes on, unless it is a table.

import EtcdBase
import EtcdCommandLineKit
import FoundationEssentials

struct WriteReport {
    let printer: Printer
    let isDryRun: Bool
    /// The revisions of the command's own transactions.
    var written: Set<Int64> = []
    private let command: String
    private var put: Int = 0
    private var deleted: Int = 0
    private var unchanged: Int = 0
    private var left: Int = 0
    private var warnings: [String] = []
    private var remedies: Set<String> = []
    private var rows: [[String]] = []
    private var hasKeys = false

    init(_ printer: Printer, _ call: Invocation) {
        self.printer = printer
        command = call.command.name
        isDryRun = call.bool("dry-run")
    }

    /// - Parameter fields: the first ones of the JSON object, each with its comma.
    func begin(_ text: String = "", fields: String = "") {
        Terminal.out(printer.format == .json ? "{\(fields)\"dry_run\":\(isDryRun),\"keys\":[" : text)
    }

    /// Nil if no key was left.
    var leftText: String? {
        if left == 0 { return nil }
        return (["\(left) of the keys \(isDryRun ? "would be" : "were") left as they are"] + remedies.sorted()).joined(separator: ". ")
    }

    mutating func add(_ steps: some Sequence<KeyStep>) {
        var text = ""
        for step in steps {
            let action: String
            var reason: KeyAction.Reason?
            switch step.action {
            case .put: (action, put) = ("put", put + 1)
            case .delete: (action, deleted) = ("delete", deleted + 1)
            case .leave(let cause): (action, reason, left) = ("leave", cause, left + 1)
            case .keep:
                unchanged += 1
                continue
            }
            if let remedy = reason?.remedy { remedies.insert(remedy) }
            let replaces = command == "import" && step.isWrite && step.expected != 0
            let remark: String? = replaces ? "replaces the key in the cluster" : reason?.text
            let key = Data(step.key.array)
            if printer.format == .json {
                text += "\(hasKeys ? "," : ""){\"key\":\"\(key.base64EncodedString())\",\"action\":\"\(action)\""
                text +=
                    reason.map { ",\"reason\":\"\($0.name)\",\"message\":\(jsonText($0.text))}" }
                    ?? (replaces ? ",\"replaces\":true}" : "}")
            } else if printer.format == .table {
                rows.append([action, printer.quoted(key), remark ?? ""])
            } else {
                text += "\(action) \(printer.quoted(key))\(remark.map { ": \($0)" } ?? "")\n"
            }
            hasKeys = true
        }
        if !text.isEmpty { Terminal.out(text) }
    }

    /// Lists a key again that was put, but should have been left.
    mutating func retract(_ step: KeyStep) {
        put -= 1
        add([step])
    }

    mutating func warn(_ text: String) {
        guard !warnings.contains(text) else { return }
        warnings.append(text)
        Terminal.error("Warning: \(text)\n")
    }

    /// - Parameter error: why the work has ended early.
    func end(error: String?) {
        var range: (first: Int64, last: Int64)?
        if let first = written.min(), let last = written.max() { range = (first, last) }
        let counts =
            command == "undo"
            ? "\(put) put back, \(deleted) deleted, \(unchanged) already as before, \(left) left."
            : "\(put) put, \(unchanged) already the same, \(left) left."
        // After `| head`, nobody reads the last line.
        defer {
            if Terminal.outputFailure != nil, error == nil, !isDryRun { Terminal.error("The \(command) has run to its end: \(counts)\n") }
        }
        if printer.format == .json {
            var text = "],\"put\":\(put),\"deleted\":\(deleted),\"unchanged\":\(unchanged),\"left\":\(left)"
            if let range { text += ",\"first_written\":\(range.first),\"last_written\":\(range.last)" }
            if !warnings.isEmpty { text += ",\"warnings\":[\(warnings.map(jsonText).joined(separator: ","))]" }
            if let error { text += ",\"error\":\(jsonText(error))" }
            return Terminal.out(text + "}\n")
        }
        if printer.format == .table { Terminal.out(DataOutput.table(["action", "key", "reason"], rows)) }
        if isDryRun { return Terminal.out("Dry run, nothing was written. It would be: \(counts)\n") }
        let revisions = range.map {
            $0.first == $0.last ? " Written at revision \($0.last)." : " Written at revisions \($0.first) to \($0.last)."
        }
        if error != nil, command == "import" { Terminal.out("Until the error: ") }
        Terminal.out(counts + (revisions ?? "") + "\n")
    }
}

extension KeyAction.Reason {
    fileprivate var name: String {
        switch self {
        case .changed, .changedMeanwhile: "changed"
        case .deleted: "deleted"
        case .leaseEnded, .leaseMissing: "lease_ended"
        case .tooLarge: "too_large"
        case .otherValue, .otherLease: "differs"
        }
    }

    fileprivate var remedy: String? {
        switch self {
        case .otherValue, .otherLease: "--overwrite replaces those that differ"
        case .leaseMissing: "--without-leases makes keys with a lease permanent, which is wrong for locks and Kubernetes' Events"
        default: nil
        }
    }

    fileprivate var text: String {
        switch self {
        case .changed(let revision): "changed later, at revision \(revision)"
        case .deleted(let revision): "deleted later" + (revision.map { ", at revision \($0)" } ?? "")
        case .changedMeanwhile: "changed while this command ran"
        case .leaseEnded(let lease): "its lease \(leaseText(lease)) has ended"
        case .tooLarge: "too large for --max-request-bytes of etcdctl or of the member"
        case .otherValue: "its value differs in the cluster"
        case .otherLease: "its lease differs in the cluster"
        case .leaseMissing(let lease): "the cluster lacks its lease \(leaseText(lease))"
        }
    }
}
