// Shared by all commands: checks of arguments and flags, and errors with etcdutl's exit codes.

import EtcdBBolt
import EtcdBase
import EtcdCommandLineKit
import EtcdFileIO
import EtcdRestore

func failure(_ message: String) -> CommandExit { CommandExit(ExitCode.error, message) }

/// Runs `body` and converts its errors to `CommandExit` with etcd's messages.
func exitOnError<R>(_ body: () throws -> R) throws(CommandExit) -> R {
    do {
        return try body()
    } catch let exit as CommandExit {
        throw exit
    } catch let error as BBoltError {
        throw failure(bboltText(error))
    } catch {
        throw failure("\(error)")
    }
}

/// Throws unless the call has `count` arguments. The message is that of Cobra, Go's library for commands.
func exactly(_ count: Int, _ call: Invocation) throws(CommandExit) {
    guard call.arguments.count == count else {
        throw misuse(call, "accepts \(count) arg(s), received \(call.arguments.count)")
    }
}

func atLeast(_ count: Int, _ call: Invocation) throws(CommandExit) {
    guard call.arguments.count >= count else {
        throw misuse(call, "requires at least \(count) arg(s), only received \(call.arguments.count)")
    }
}

/// Throws if one of these required flags is missing.
func require(_ names: [String], _ call: Invocation) throws(CommandExit) {
    let missing = names.filter { !call.changed.contains($0) }
    guard missing.isEmpty else {
        throw misuse(call, "required flag(s) \(missing.sorted().map { "\"\($0)\"" }.joined(separator: ", ")) not set")
    }
}

/// Prints the message and the command's usage.
func misuse(_ call: Invocation, _ message: String) -> CommandExit {
    Etcdutl.printMisuse(message, commandPath(to: call.command, below: [Etcdutl.root], in: call.raw).map(Help.usage))
}

/// The commands from the root to `command`.
private func commandPath(to command: Command, below path: [Command], in words: [String]) -> [Command]? {
    let parent = path[path.count - 1]
    if parent.name == command.name, parent.short == command.short { return path }
    for child in parent.commands {
        if let found = commandPath(to: command, below: path + [child], in: words) { return found }
    }
    return nil
}

/// Fails with etcd's message if `path` does not exist.
func requireFile(_ path: String) throws(CommandExit) {
    let status: FileStatus?
    do throws(FileError) {
        status = try POSIXFileSystem().status(path)
    } catch {
        throw failure("stat \(path): \(error.reason)")
    }
    // The URL is not repeated, because it can have a password.
    if status == nil, path.lowercased().hasPrefix("s3:") {
        throw failure(path.dropFirst(3).hasPrefix("//") ? "this command takes no URL: download the file first" : "write s3://BUCKET/PREFIX")
    }
    if status == nil { throw failure("stat \(path): no such file or directory") }
}
