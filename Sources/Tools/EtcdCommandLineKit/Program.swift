// Runs a program that consists of commands: parses the command line, runs the command, prints errors and returns the exit code.

import CEtcdArguments
import CEtcdSystem
import EtcdGoCompatibility

#if canImport(Glibc)
import Glibc
#elseif canImport(Musl)
import Musl
#endif

package enum Program {
    /// The command line of the process, with the program's name first. Swift's `CommandLine` is not used, because it can be empty
    /// although the process has arguments. If the command line cannot be read, the program exits: without arguments it would do
    /// something other than what was requested.
    private static let words: [[UInt8]] = {
        let count = cetcd_arguments_count()
        guard count > 0 else {
            Terminal.error("cannot read the command line\n")
            exit(1)
        }
        return (0..<count).compactMap { index in
            cetcd_arguments_get(index).map { text in
                UnsafeBufferPointer(start: text, count: strlen(text)).map { UInt8(truncatingIfNeeded: $0) }
            }
        }
    }()

    /// The whole command line, the program's name first.
    package static var commandLine: [String] { words.map { String(decoding: $0, as: UTF8.self) } }

    /// The name by which the program was called, without folders.
    package static var name: String { commandLine.first?.split(separator: "/").last.map(String.init) ?? "" }

    /// The arguments after the program's name. Bytes that are not valid UTF-8 are preserved (``Swift/String/rawBytes``).
    package static var arguments: [String] { words.dropFirst().map { String(rawBytes: $0) } }

    /// The folder in a call `PROGRAM __manual FOLDER`, which writes the manual pages there; nil for any other call.
    package static func manualFolder(_ words: [String]) -> String? {
        words.count == 2 && words[0] == "__manual" ? words[1] : nil
    }

    /// - Parameter format: returns the output format of a call.
    /// - Returns: the process's exit code.
    package static func run(
        _ root: Command, _ words: [String], helpFooter: String = "", format: (Invocation) -> String = { $0.string("write-out") }
    ) async -> Int32 {
        crash_install()
        do {
            try await execute(root, words, helpFooter: helpFooter, format: format)
            return finish(CommandExit(0))
        } catch {
            return finish(error as? CommandExit ?? CommandExit(1, "\(error)"))
        }
    }

    /// Prints why a command has failed, and whether output was lost.
    /// - Returns: the process's exit code.
    package static func finish(_ exit: CommandExit) -> Int32 {
        if let message = exit.message { Terminal.error("Error: \(message)\(exit.causeSuffix)\n") }
        guard let failure = Terminal.outputFailure else { return exit.code }
        Terminal.error("Error: write /dev/stdout: \(failure)\n")
        return exit.code == 0 ? 1 : exit.code
    }

    private static func execute(_ root: Command, _ words: [String], helpFooter: String, format: (Invocation) -> String) async throws {
        if words.first == "__complete" {
            for line in Completion.candidates(root, Array(words.dropFirst())) { Terminal.out(line + "\n") }
            return
        }
        switch Parser.parse(root, words) {
        case .help(let path):
            Terminal.out(Help.text(path) + helpFooter)
        case .failure(let message, let path):
            Terminal.error("Error: \(message)\n")
            if let path { Terminal.error(Help.usage(path) + "\n") }
            throw CommandExit(path?.last?.usageExitCode ?? ExitCode.error)
        case .run(let invocation):
            handleSignalsInContainer()
            ProgressLine.enable(forFormat: format(invocation))
            if invocation.command.changesData, !invocation.bool("dry-run") { Terminal.outlastReaders() }
            try await invocation.command.run?(invocation)
        }
    }

    /// Lets signals end the first process of a container, with the exit code of Go's tools. Such a process gets only signals that it
    /// handles.
    package static func handleSignalsInContainer() {
        guard getpid() == 1 else { return }
        for number in [SIGHUP, SIGINT, SIGQUIT, SIGTERM] { signal(number) { _ in _exit(2) } }
    }

    /// The command that the arguments of `help` name, preceded by its parents. Words after the last known command are ignored;
    /// nil if the first word is unknown.
    package static func path(_ root: Command, _ words: [String]) -> [Command]? {
        var path = [root]
        for word in words {
            guard let next = path[path.count - 1].child(word) else { break }
            path.append(next)
        }
        return path.count == 1 && !words.isEmpty ? nil : path
    }
}

extension Command {
    /// Adds the command `help`, which shows the help text of any command of this program, including its own. Must be called
    /// after all other commands were added.
    /// - Parameters:
    ///   - text: returns the help text of the last command in a path.
    ///   - usage: returns the text to show for an unknown help topic.
    package mutating func addHelp(
        _ short: String, group: String? = nil, text: @escaping @Sendable ([Command]) -> String,
        usage: @escaping @Sendable ([Command]) -> String
    ) {
        var help = Command("help", "[command]", short, group: group)
        let bare = self, silent = help
        help.run = { call in
            // Help texts list the command `help`, too. Therefore the tree gets a copy of `help` that is only shown and never run.
            var tree = bare
            tree.commands.append(silent)
            guard let path = Program.path(tree, call.arguments) else {
                Terminal.error("Unknown help topic [\(call.arguments.map { "`\($0)`" }.joined(separator: " "))]\n")
                Terminal.error(usage([tree]))
                return
            }
            Terminal.out(text(path))
        }
        commands.append(help)
    }
}
