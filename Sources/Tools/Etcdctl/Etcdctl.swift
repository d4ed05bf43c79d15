// The program etcdctl: its commands and its manual pages.

package import EtcdCommandLineKit
import EtcdGoCompatibility
import EtcdKubernetes
import FoundationEssentials

package enum Etcdctl {
    /// The versions that `version` prints.
    private static let version = "3.7.1", apiVersion = "3.7"

    package static let root: Command = {
        var root = Command(
            "etcdctl",
            "",
            "A simple command line client for etcd3.",
            long: """
                etcdctl reads, writes and watches the keys of an etcd cluster, and manages the cluster.

                Global options can be anywhere on the command line. Each also has an environment variable, such as
                ETCDCTL_WRITE_OUT for --write-out.
                """,
            example: """
                  etcdctl put greeting "hello, world"
                  etcdctl get greeting
                  etcdctl endpoint health --cluster
                """
        )
        root.persistentFlags = globalFlags.map {
            Flag($0.name, $0.short, $0.kind, $0.defaultText, $0.usage, hidden: true, choices: $0.choices)
        }
        root.groups = [
            ("kv", "Key-value commands"), ("cluster maintenance", "Cluster maintenance commands"),
            ("concurrency", "Concurrency commands"), ("authentication", "Authentication commands"),
            ("utility", "Utility commands"),
        ]
        root.commands =
            KeyCommands.all + [HistoryCommand.command, WatchCommand.command, LeaseCommands.command] + ClusterCommands.all + [
                SnapshotCommand.command
            ]
            + ConcurrencyCommands.all + AuthCommands.all
            + [MirrorCommand.command, CheckCommand.command, TopCommand.command, UndoCommand.command, versionCommand, completion, options]
        root.commands.append(KubernetesCommand.command { try Settings.configuration($0, logger: nil) })
        root.commands += [DiffCommand.command, ExportCommand.command, ImportCommand.command, ListCommand.command, SizeCommand.command]
        root.commands.sort { $0.name < $1.name }
        root.additions = ["diff", "du", "export", "history", "import", "kubernetes", "ls", "top", "undo"]
        root.addHelp(
            "Prints the help text of a command", group: "utility", text: { Help.text($0) + footer }, usage: { Help.usage($0) })
        return root
    }()

    /// The end of each help text. It points to the command `options`, because help texts do not list the global flags.
    private static let footer =
        "Use \"etcdctl options\" for a list of global command-line options (applies to all commands).\n"

    private static let versionCommand = Command(
        "version",
        "",
        "Prints the version of etcdctl",
        example: "  etcdctl version",
        group: "utility"
    ) { _ in
        Terminal.out("etcdctl version: \(version)\nAPI version: \(apiVersion)\n")
    }

    private static let completion: Command = {
        var command = Command(
            "completion",
            "[bash|zsh|fish|powershell]",
            "Prints a completion script for a shell",
            long:
                "Prints a script for the shell. When it is loaded, the Tab key completes commands, flags and values.",
            example: """
                  source <(etcdctl completion bash)
                  etcdctl completion zsh > "${fpath[1]}/_etcdctl"
                  etcdctl completion fish > ~/.config/fish/completions/etcdctl.fish
                """,
            group: "utility"
        ) { call in
            let words = call.arguments
            guard words.count == 1, let script = Completion.script(for: words[0], program: "etcdctl") else {
                Terminal.error(
                    words.count == 1
                        ? "Error: invalid argument \(words[0].quoted) for \"etcdctl completion\"\n"
                        : "Error: accepts 1 arg(s), received \(words.count)\n"
                )
                Terminal.error(Help.usage([root, call.command]) + "\n")
                throw CommandExit(ExitCode.error)
            }
            Terminal.out(script)
        }
        command.choices = Completion.shells
        command.mentionsFlags = false
        return command
    }()

    private static let options = Command(
        "options",
        "",
        "Lists the global options",
        example: "  etcdctl options",
        group: "utility"
    ) { _ in
        Terminal.out("The following options can be passed to any command:\n\n" + Help.table(globalFlags))
    }

    /// - Returns: the exit code.
    package static func main(_ words: [String]) async -> Int32 {
        ProcessSignals.install()
        if let folder = Program.manualFolder(words) { return writeManual(into: folder) }
        return await Program.run(root, words, helpFooter: footer, format: { Settings.text("write-out", $0) })
    }

    // MARK: The manual

    private static let exits = [
        ("0", "success"),
        ("1", "an error, an unhealthy member, a failed check, a lost lock or lease, keys that were left or differ, or lost output"),
        ("2", "no connection, invalid credentials, or another error of diff"),
        ("3", "invalid input of a transaction, a watch or an import"),
        ("4", "unsupported output format or combination of options"),
        ("5", "an interrupted watch, undo or import, or a snapshot that was not saved"),
        ("6", "a file could not be read or written, or is damaged"), ("128", "invalid arguments"),
    ]

    /// The manual pages of the program and of each command.
    package static var manual: [ManualPage] {
        let environment = [
            (
                "ETCDCTL_…",
                "each global option has a variable: its name in capitals, with underscores instead of hyphens. It is an error to set both the option and its variable."
            ),
            ("\(WatchCommand.keyVariable), \(WatchCommand.endVariable)", "the arguments of watch"),
            ("HTTPS_PROXY, NO_PROXY", "the HTTP proxy for connections to members, and the hosts that are reached without it"),
        ]
        return ManualPage.pages(
            of: root,
            globalFlags: globalFlags,
            source: "etcd \(version)",
            environment: environment,
            exits: exits
        )
    }

    private static func writeManual(into folder: String) -> Int32 {
        do {
            try FileManager.default.createDirectory(atPath: folder, withIntermediateDirectories: true)
            for page in manual {
                try Data(page.roff.utf8).write(to: URL(fileURLWithPath: folder).appendingPathComponent(page.fileName))
            }
            return 0
        } catch {
            Terminal.error("Error: \(error)\n")
            return ExitCode.io
        }
    }
}
