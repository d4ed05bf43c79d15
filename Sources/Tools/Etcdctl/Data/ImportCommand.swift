// The command import: adds the keys of an export, a snapshot or a backup to a running cluster.

import EtcdBase
import EtcdClient
import EtcdCommandLineKit
import EtcdGoCompatibility
import EtcdMessages
import FoundationEssentials

enum ImportCommand {
    static let command: Command = Command(
        "import",
        "[options] {<file> | - | --from <source>}",
        "Adds the keys of an export, a snapshot or a backup",
        long: """
            Adds the keys that the cluster lacks, in the order of their creation. It deletes nothing. All input is checked before the
            first write.

            <file> or standard input has the output of "etcdctl export", of "etcdctl get -w json", of the JSON gateway's /v3/kv/range or
            of "consul kv export". It can also be a hand-made file, with lines such as {"key":"a","value":"1"}.

            A key is left as it is if it differs in the cluster, if the cluster lacks its lease, or if another client changes it
            while the command runs. Such keys are listed, and the exit code is then 1.

            The keys are written in many transactions, so clients can see a part of them. An interrupted command can be repeated.
            """,
        example: """
              etcdctl import app.jsonl --dry-run
              echo '{"key":"/app/mode","value":"fast"}' | etcdctl import - --overwrite --dry-run
            """,
        flags: KeySelection.flags + KeySource.flags + [
            Flag("overwrite", nil, .bool, "", "also replace the keys that differ"),
            Flag("without-leases", nil, .bool, "", "write all keys without a lease, so that they never expire"),
            Flag("with-uncertain", nil, .bool, "", "for an export of a damaged file: also write the keys that it marks as uncertain"),
            Flag("dest-prefix", nil, .string, "", "write the keys with this prefix in place of --prefix"),
            Flag(
                "base64", nil, .string, "", "what is base64-encoded in a hand-written file: values, or all (keys and values)",
                choices: ExportReader.EncodedFields.allCases.map(\.rawValue)),
            Flag("dry-run", nil, .bool, "", "show what would be done, and write nothing"),
        ],
        group: "kv"
    ) { call in
        guard call.arguments.count + (call.changed.contains("from") ? 1 : 0) == 1 else {
            throw badArguments("import command needs either a file, - for standard input, or --from. --prefix selects keys")
        }
        if !call.arguments.isEmpty { try call.refuse(KeySource.flags.map(\.name), "needs --from") }
        if call.arguments.isEmpty { try call.refuse(["base64"], "is for a hand-made file, and not for --from") }
        if call.arguments.isEmpty { try call.refuse(["with-uncertain"], "is for an export, and not for --from") }
        let user = Settings.text("user", call)
        if call.arguments == ["-"], !user.isEmpty, !user.contains(":"), Settings.text("password", call).isEmpty {
            throw badArguments("standard input has the keys, so the password cannot be asked for. Set ETCDCTL_PASSWORD, or name a file")
        }
        try await DataOutput.run(call) { try await run(call, $0) }
    }

    private static func run(_ call: Invocation, _ output: DataOutput) async throws {
        let selection = try KeySelection(call)
        let destination = try destination(selection, call)
        let base64 = try encodedFields(call)
        let source = try KeySource(call)
        let client = try await ClusterHistory.client(for: call)
        var cluster: ClusterHistory?
        do {
            cluster = try await ClusterHistory(client, call, selection, probing: destination?.prefix ?? selection.intervals[0].start)
        } catch let error as ClientError where error.matches(.permissionDenied) {
            // The user needs a permission only for the keys of the input, which are not known yet.
        }
        var keys = try await read(source, selection, base64: base64, call, output)
        keys.destination = destination
        if cluster == nil, let first = keys.entries.first {
            cluster = try await ClusterHistory(client, call, selection, probing: Bytes(try await keys.pair(first).key))
        }
        var report = WriteReport(output.printer, call)
        for warning in keys.warnings { report.warn(warning) }
        var writer = cluster.map { KeyWriter($0, report) }
        try await writer?.checkNamespaces(advice: "Take a state from before its deletion", source: keys.namespace)
        if keys.entries.isEmpty, !selection.isEverything { throw CommandExit(ExitCode.error, "no key of the source is selected") }
        report.begin()
        guard var writer else { return report.end(error: nil) }
        try await writer.run(keys: keys.entries.count, advice: { _ in "The import is incomplete: repeat the command" }) { writer in
            let warning = try await revisionWarning(source: keys.revision, writer.cluster)
            var rest = keys.entries[...]
            while !rest.isEmpty { try await writeBatch(&rest, of: keys, revisionWarning: warning, &writer, call) }
        }
    }

    private static func destination(_ selection: KeySelection, _ call: Invocation) throws -> (prefix: Bytes, replacedBytes: Int)? {
        guard call.changed.contains("dest-prefix") else { return nil }
        try call.refuseEmpty(["dest-prefix"])
        try call.refuse(["kubernetes-namespace"], "and --dest-prefix exclude each other: an object's value names its namespace, too")
        guard selection.prefixes.count == 1 else { throw badArguments("--dest-prefix needs exactly one --prefix, which it replaces") }
        return (Bytes(call.string("dest-prefix").rawBytes), selection.prefixes[0].count)
    }

    private static func encodedFields(_ call: Invocation) throws -> ExportReader.EncodedFields? {
        guard call.changed.contains("base64") else { return nil }
        guard let fields = ExportReader.EncodedFields(rawValue: call.string("base64")) else {
            throw badArguments("--base64 takes values or all, and not \(call.string("base64").quoted)")
        }
        return fields
    }

    private static func read(
        _ source: KeySource, _ selection: KeySelection, base64: ExportReader.EncodedFields?, _ call: Invocation, _ output: DataOutput
    ) async throws -> ImportedKeys {
        let state = call.arguments.isEmpty ? try await source.open(selection) : nil
        output.begin()
        defer { output.end() }
        if let state { return try await ImportedKeys(state, selection, output.progress) }
        return try await onThread { [progress = output.progress] in
            let reader = ExportReader(base64: base64, takesUncertainKeys: call.bool("with-uncertain"))
            return Result {
                try ImportedKeys(path: call.arguments[0], reader: reader, selection, progress)
            }
        }.get()
    }

    /// What to say if keys turn out to be Kubernetes', whose clients wait for revisions above those that they have seen.
    /// - Returns: nil if the cluster has reached the revision of the source.
    private static func revisionWarning(source revision: Int64, _ cluster: ClusterHistory) async throws -> String? {
        // An export in the same pipe may have begun after this command.
        guard revision > cluster.latest, case let current = try await cluster.currentRevision(), revision > current else { return nil }
        return "these keys of Kubernetes come from revision \(revision), but the cluster is at revision \(current), "
            + "and import cannot raise it. API servers and controllers that have seen the higher revision would miss changes: "
            + "restart them after the import. To move a whole Kubernetes cluster, use a snapshot and \"etcdutl snapshot restore\""
    }

    private static func writeBatch(
        _ rest: inout ArraySlice<ImportedKeys.Entry>, of keys: ImportedKeys, revisionWarning: String?, _ writer: inout KeyWriter,
        _ call: Invocation
    ) async throws {
        var pairs: [Mvccpb_KeyValue] = []
        var bytes = 0
        while pairs.count < writer.batchKeys, bytes < KeyWriter.batchBytes, let entry = rest.popFirst() {
            let pair = try await keys.pair(entry)
            pairs.append(pair)
            bytes += 2 * pair.key.count + pair.value.count
        }
        let kubernetes = writer.cluster.selection.kubernetes
        if let revisionWarning, pairs.contains(where: { kubernetes.isObject(Bytes($0.key), Bytes($0.value)) }) {
            writer.report.warn(revisionWarning)
        }
        let (keepsLeases, overwrites) = (!call.bool("without-leases"), call.bool("overwrite"))
        let present = try await writer.cluster.state(at: 0).pairs(pairs.map { Bytes($0.key) })
        let ended = keepsLeases ? try await writer.endedLeases(among: Set(pairs.map(\.lease))) : []
        let deleted = try await deletedMeanwhile(among: zip(pairs, present).filter { $1 == nil }.map { Bytes($0.0.key) }, &writer)
        let steps = zip(pairs, present).map { pair, present in
            let action = KeyAction(
                importing: pair, lease: keepsLeases ? pair.lease : 0, present: present, overwrites: overwrites, endedLeases: ended)
            let step = KeyStep(key: Bytes(pair.key), expected: present?.modRevision ?? 0, action: action)
            let hasChanged = step.expected > writer.cluster.latest || deleted.contains(step.key)
            return step.isWrite && hasChanged ? step.leaving(.changedMeanwhile) : step
        }
        try await writer.take(steps, bytes: max(bytes, present.reduce(0) { $0 + ($1?.value.count ?? 0) }))
    }

    /// Those of the missing keys that existed when the command began.
    private static func deletedMeanwhile(among missing: [Bytes], _ writer: inout KeyWriter) async throws -> Set<Bytes> {
        let cluster = writer.cluster
        // If all revisions since the start are of this command, nobody else has written.
        guard !missing.isEmpty, try await cluster.currentRevision() - cluster.latest > writer.report.written.count else { return [] }
        do {
            return Set(try await cluster.state(at: cluster.latest).pairs(missing).compactMap { $0.map { Bytes($0.key) } })
        } catch let error as ClientError where error.matches(.compacted) {
            writer.report.warn("a compaction hides which keys were deleted while this command ran. They are put anyway")
            return []
        }
    }
}
