// The command diff: the keys in which two states differ.

import EtcdBase
import EtcdCommandLineKit
import EtcdMessages
import FoundationEssentials

enum DiffCommand {
    /// 1 means that the states differ.
    private static let errorCode: Int32 = 2

    static let command: Command = {
        var command = Command(
            "diff",
            "[options] <source> [source]",
            "Shows the keys in which two states differ",
            long: """
                Lists the keys that were added, removed or changed from the first source to the second, which is the cluster by
                default. A source is a snapshot file, the data directory of a stopped member, a member's --backup-to, or the word
                "cluster". A key has changed if its value or its lease has.

                --rev, --at, --history and --wal-dir are for the first source. With "to-" they are for the second.

                The exit code is 1 if the states differ, and 2 or more after an error.
                """,
            example: """
                  etcdctl diff cluster --rev 5 --prefix /app/ --values
                  etcdctl diff /backup --at '10m ago' --match '/registry/configmaps/*' --decode
                """,
            flags: KeySelection.flags + KeySource.stateFlags + KeySource.accessFlags + DataOutput.decodeFlags
                + KeySource.stateFlags.map { Flag("to-" + $0.name, nil, $0.kind, $0.defaultText, "--\($0.name) for the second source") }
                + [Flag("values", nil, .bool, "", "show the lines that differ; --decode implies this flag")],
            group: "kv"
        ) { call in
            var differs = false
            do {
                try await DataOutput.run(call) { differs = try await compare(call, $0) }
                try Terminal.checkOutput()
            } catch {
                let exit = failed(error)
                throw CommandExit(max(errorCode, exit.code), exit.message, cause: exit.cause)
            }
            if differs { throw CommandExit(1) }
        }
        command.usageExitCode = errorCode
        return command
    }()

    private static func states(_ call: Invocation, _ selection: KeySelection) async throws -> (StoreState, StoreState) {
        guard 1...2 ~= call.arguments.count else { throw badArguments("diff command needs one or two sources as arguments") }
        let sources = try zip(call.arguments + ["cluster"], ["", "to-"]).map { try KeySource($0 == "cluster" ? nil : $0, call, side: $1) }
        try KeySource.checkAccessFlags(call, for: sources)
        let isOneCluster = sources.allSatisfy { $0.kind == .cluster }
        if isOneCluster, call.int("rev") == 0, call.int("to-rev") == 0 {
            throw badArguments("to compare the cluster with itself, give --rev")
        }
        let first = try await sources[0].open(selection)
        return (first, try await isOneCluster ? sources[1].state(of: first.reader) : sources[1].open(selection))
    }

    private static func compare(_ call: Invocation, _ output: DataOutput) async throws -> Bool {
        let showsValues = call.bool("values") || call.bool("decode")
        if !showsValues { try call.refuse(["show-secrets"], "needs --decode or --values") }
        let selection = try KeySelection(call)
        let (before, after) = try await states(call, selection)
        try await output.warnOfUnselectedObjects(in: [before, after], selection)
        output.begin()
        if output.printer.format == .json {
            try output.write("{\"from_revision\":\(before.revision),\"to_revision\":\(after.revision),\"keys\":[")
        }
        var counts: [String: Int] = [:]
        var comparison = StateComparison(before, after, in: selection, needsValues: true)
        while let (key, old, new) = try await comparison.next() {
            output.progress.advance(by: 1)
            guard old?.value != new?.value || old?.lease != new?.lease else { continue }
            let change = old == nil ? "added" : new == nil ? "removed" : "changed"
            counts[change, default: 0] += 1
            let lines = showsValues ? lines(old, new, call) : []
            let cells = [change, output.name(key)]
            let fields: KeyValuePairs<String, JSONValue?> = [
                "change": .string(change), "lines": showsValues ? .array(lines.map { .string($0) }) : nil,
            ]
            try output.add(
                simple: change + (old == nil ? "   " : " ") + ([cells[1]] + lines).joined(separator: "\n  ") + "\n",
                rows: showsValues ? DataOutput.rows(cells, lines) : [cells], json: JSONValue.object([key.member("key")], fields).line)
        }
        let sums = ["added", "removed", "changed"].map { (name: $0, count: counts[$0] ?? 0) }
        try output.finish(
            header: ["change", "key"] + (showsValues ? ["lines"] : []),
            json: "]" + sums.map { ",\"\($0.name)\":\($0.count)" }.joined() + "}")
        output.noteIfEmpty()
        if output.printer.format != .json {
            let text = sums.map { "\($0.count) \($0.name)" }.joined(separator: ", ")
            Terminal.error("From revision \(before.revision) to revision \(after.revision): \(text).\n")
        }
        return !counts.isEmpty
    }

    private static func lines(_ old: Mvccpb_KeyValue?, _ new: Mvccpb_KeyValue?, _ call: Invocation) -> [String] {
        func text(_ pair: Mvccpb_KeyValue?) -> [String] {
            guard let value = pair.map({ Bytes($0.value) }) else { return [] }
            let decoded = DecodedValue(value, showsSecrets: call.bool("show-secrets"))
            return call.bool("decode") || decoded.mayBeSecret && !call.bool("show-secrets")
                ? decoded.withoutManagedFields.lines : value.lines
        }
        var lines = LineChanges.between(text(old), text(new))
        if !call.bool("show-secrets"), let old, let new,
            DecodedValue.secrets(in: Bytes(old.value)) != DecodedValue.secrets(in: Bytes(new.value))
        {
            lines.append("(the hidden data differ)")
        }
        if lines.isEmpty, old?.value != new?.value {
            lines = ["(the difference is in the encoding, in managedFields, or is encrypted or hidden)"]
        }
        if let old, let new, old.lease != new.lease {
            lines.append("(lease: " + [old.lease, new.lease].map { $0 == 0 ? "none" : leaseText($0) }.joined(separator: ", then ") + ")")
        }
        return lines
    }
}
