// The command ls: the next level of names.

import EtcdBase
import EtcdCommandLineKit
import EtcdMessages

enum ListCommand {
    static let command: Command = Command(
        "ls",
        "[options] [prefix]",
        "Lists the next level of keys",
        long: """
            Lists the keys below a prefix like a directory, with slashes as separators. A name that ends with a slash is a prefix, and
            is shown with the number of its keys. Any other name is a key.
            """,
        example: """
              etcdctl ls
              etcdctl ls /registry/pods/ --from /backup
              etcdctl ls /app/ --match '/app/*/config'
            """,
        flags: DataOutput.sourceFlags,
        group: "kv"
    ) { call in
        try await DataOutput.run(call) { output in
            let (state, selection) = try await output.open(call)
            var cursor = StoreState.Cursor(state, selection)
            var next = try await cursor.next().map { name(of: Bytes($0.key), selection) }
            if output.printer.format == .json { try output.write("{\"revision\":\(state.revision),\"names\":[") }
            while let current = next {
                var count = 0
                while next == current {
                    count += 1
                    output.progress.advance(by: 1)
                    next = try await cursor.next().map { name(of: Bytes($0.key), selection) }
                }
                try output.add(
                    simple: String(repeating: " ", count: max(0, 7 - "\(count)".count)) + "\(count)  \(output.name(current))\n",
                    rows: [["\(count)", output.name(current)]],
                    json: JSONValue.object([current.member("name")], ["keys": JSONValue(count)]).line)
            }
            try output.finish(header: ["keys", "name"], json: "]}")
            output.noteIfEmpty()
        }
    }

    private static func name(of key: Bytes, _ selection: KeySelection) -> Bytes {
        let start = selection.prefixLength(of: key)
        // A slash right after the prefix is no level of its own.
        let slash = key.array.dropFirst(start + 1).firstIndex(of: UInt8(ascii: "/"))
        return key.prefix(slash.map { $0 + 1 } ?? key.count)
    }
}
