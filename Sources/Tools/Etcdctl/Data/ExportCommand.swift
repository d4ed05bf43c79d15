// The command export. `ExportReader` reads its output.

import EtcdBase
import EtcdCommandLineKit
import EtcdMessages
import EtcdRestore

enum ExportCommand {
    static let command: Command = Command(
        "export",
        "[options] [prefix]",
        "Prints the keys of one revision as JSON lines",
        long: """
            Prints a header, a line for each key with its value and its lease, and the number of keys. Text stays text, and other bytes
            are in base64. "etcdctl import" reads the output. If the export fails, the last line is missing, and import refuses it.

            Nothing is hidden, not even Secrets. Users, roles and old revisions are not exported, so this is no backup.
            """,
        example: """
              etcdctl export /app/ > app.jsonl
              etcdctl export --match '/app/*/config' --from /backup --at '10m ago'
            """,
        flags: DataOutput.sourceFlags,
        group: "kv"
    ) { call in
        ProgressLine.disableIfOutputIsTerminal()
        try await DataOutput.run(call, formats: [.simple, .json]) { output in
            let (state, selection) = try await output.open(call)
            var cursor = StoreState.Cursor(state, selection, needsValues: true)
            let rescued = output.doubts.map { RescueWarnings($0).header } ?? ""
            try output.write("{\"etcd_export\":\(ExportReader.version),\"revision\":\(state.revision)\(rescued)}\n")
            while let pair = try await cursor.next() {
                try output.write(line(pair, isUncertain: output.doubts?.uncertainKeys.contains(Bytes(pair.key)) ?? false))
                output.progress.advance(by: 1)
            }
            try output.write("{\"count\":\(output.progress.amount)}\n")
            output.noteIfEmpty()
        }
    }

    /// The lease is text, because many tools round numbers of 64 bits.
    static func line(_ pair: Mvccpb_KeyValue, isUncertain: Bool = false) -> String {
        let others: KeyValuePairs<String, JSONValue?> = [
            "lease": pair.lease == 0 ? nil : .string(leaseText(pair.lease)), "create_revision": .signed(pair.createRevision),
            "uncertain": isUncertain ? .bool(true) : nil,
        ]
        return JSONValue.object([Bytes(pair.key).member("key"), Bytes(pair.value).member("value")], others).line + "\n"
    }
}
