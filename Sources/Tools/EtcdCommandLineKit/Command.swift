// A tree of commands that works as in etcd's own tools: subcommands accept the persistent flags of their parents, a unique
// prefix is enough to name a command, and the help text shows commands in groups.

import EtcdBase
import EtcdGoCompatibility

/// The error of a command that failed.
package struct CommandExit: Error, Sendable {
    /// The process's exit code.
    package let code: Int32
    /// The message, which is printed to standard error after `Error: `. If it is nil, nothing is printed.
    package let message: String?
    /// What lies behind the message, such as the failure before a timeout. It follows the message, whose beginning scripts rely on.
    package let cause: String?

    package init(_ code: Int32, _ message: String? = nil, cause: String? = nil) {
        self.code = code
        self.message = message
        self.cause = cause
    }

    /// The cause as the end of a line; empty if there is none.
    package var causeSuffix: String { cause.map { ": " + $0 } ?? "" }

    /// The same exit, with the message as a part of a longer one.
    package func wrapped(_ text: (String) -> String) -> CommandExit { CommandExit(code, text(message ?? ""), cause: cause) }
}

/// A parsed command line: the command with its arguments and flags.
package struct Invocation: Sendable {
    package let command: Command
    package let arguments: [String]
    private(set) var values: [String: String]
    /// The names of the flags that are set explicitly, not by their defaults.
    package private(set) var changed: Set<String>
    /// The unparsed arguments after the program's name.
    package let raw: [String]

    package func string(_ name: String) -> String { values[name] ?? "" }
    package func bool(_ name: String) -> Bool { GoNumber.bool(string(name)) ?? false }
    package func int(_ name: String) -> Int64 { (try? GoNumber.int(string(name), base: 0)) ?? 0 }
    package func unsigned(_ name: String) -> UInt64 { (try? GoNumber.unsigned(string(name), base: 0)) ?? 0 }
    package func duration(_ name: String) -> Duration { Duration(goText: string(name)) ?? .zero }
    /// The values of a `stringArray`.
    package func all(_ name: String) -> [String] {
        changed.contains(name) ? string(name).split(separator: "\0", omittingEmptySubsequences: false).map(String.init) : []
    }
    package func list(_ name: String) -> [String] {
        let text = string(name)
        return text.isEmpty ? [] : text.split(separator: ",", omittingEmptySubsequences: false).map(\.trimmingWhiteSpace)
    }
}

extension Invocation {
    /// Returns this invocation as if the flag had been given with this value; nil if the value is invalid.
    package func setting(_ flag: Flag, to text: String) -> Invocation? {
        guard flag.problem(with: text) == nil else { return nil }
        var copy = self
        copy.values[flag.name] = text
        copy.changed.insert(flag.name)
        return copy
    }
}

/// A command and its subcommands.
/// It has more than 15 properties because each part of the help text has its own.
package struct Command: Sendable {
    package let name: String
    /// The rest of the usage line, after the name.
    package let usage: String
    package let short: String
    package var long = ""
    package var example = ""
    package var group: String?
    package var aliases: [String] = []
    package var flags: [Flag] = []
    /// Flags that all subcommands accept too.
    package var persistentFlags: [Flag] = []
    package var commands: [Command] = []
    /// The names of those `commands` that etcd's own tool lacks.
    package var additions: Set<String> = []
    /// The groups of commands in the help text, in order, with their headings. Only used for the root command.
    package var groups: [(id: String, title: String)] = []
    package var isHidden = false
    /// Whether the usage line ends with `[flags]`.
    package var mentionsFlags = true
    /// The possible words for the first argument, for shell completion.
    package var choices: [String] = []
    /// Whether all words after the first argument are arguments, even if they look like flags.
    package var stopsAtArguments = false
    /// The exit code for a command line that cannot be parsed.
    package var usageExitCode: Int32 = ExitCode.error
    package var run: (@Sendable (Invocation) async throws -> Void)?

    package init(
        _ name: String,
        _ usage: String = "",
        _ short: String,
        long: String = "",
        example: String = "",
        flags: [Flag] = [],
        commands: [Command] = [],
        group: String? = nil,
        run: (@Sendable (Invocation) async throws -> Void)? = nil
    ) {
        self.name = name
        self.usage = usage
        self.short = short
        self.long = long
        self.example = example
        self.flags = flags
        self.commands = commands
        self.group = group
        self.run = run
    }

    /// Whether the command changes data for good. Each of these offers a dry run.
    var changesData: Bool { flags.contains { $0.name == "dry-run" } }

    func child(_ word: String) -> Command? {
        if let exact = commands.first(where: { $0.name == word || $0.aliases.contains(word) }) { return exact }
        let begins = commands.filter { !word.isEmpty && !$0.isHidden && $0.name.hasPrefix(word) }
        if begins.count == 1 { return begins[0] }
        // `member r` is `member remove`, as in etcd's own tool, although there is also `member replace`.
        let known = begins.filter { !additions.contains($0.name) }
        return known.count == 1 ? known[0] : nil
    }
}
