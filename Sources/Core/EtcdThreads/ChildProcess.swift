// Runs other programs for `etcdctl lock`, `etcdctl watch` and the member's backups. A program writes to this process's standard
// output and, unless it gets a pipe for that, to its standard error. It gets no input.

import CEtcdSystem
import EtcdBase
import EtcdGoCompatibility

#if canImport(Glibc)
import Glibc
#elseif canImport(Musl)
import Musl
#endif

/// The program could not be started.
package struct ChildProcessError: Error, Equatable, CustomStringConvertible {
    package let description: String
}

/// Takes the standard error of programs, one after the other. A program waits while the pipe is full.
package final class OutputPipe: Sendable {
    /// The usual capacity of a pipe.
    private static let readBytesMax = 64 << 10

    private let readEnd: Int32
    fileprivate let writeEnd: Int32

    /// - Returns: nil if the process has no descriptors left.
    package init?() {
        var ends: [Int32] = [-1, -1]
        // SAFETY: `pipe` writes two descriptors, for which the array has room.
        guard pipe(&ends) == 0 else { return nil }
        (readEnd, writeEnd) = (ends[0], ends[1])
        for end in ends { _ = fcntl(end, F_SETFD, FD_CLOEXEC) }
        _ = fcntl(readEnd, F_SETFL, O_NONBLOCK)
    }

    deinit {
        close(readEnd)
        close(writeEnd)
    }

    /// What was written since the last call. Does not wait.
    package func take() -> [UInt8] {
        var bytes = [UInt8](repeating: 0, count: Self.readBytesMax)
        // SAFETY: `read` writes at most as many bytes as the array has.
        let count = read(readEnd, &bytes, Self.readBytesMax)
        return Array(bytes.prefix(max(0, count)))
    }
}

/// A program that was started. Call `wait`, or call `exitStatus` until it is not nil. Otherwise the ended program remains as a
/// zombie process.
package struct ChildProcess: Sendable {
    /// How a program ended.
    package enum ExitStatus: Sendable, Equatable, CustomStringConvertible {
        case exited(Int32)
        case signalled(Int32)

        /// The exit code with which the waiting process should end: the program's own exit code, or 255 if a signal ended the
        /// program.
        package var code: Int32 {
            switch self {
            case .exited(let code): code
            case .signalled: 255
            }
        }

        package var description: String {
            switch self {
            case .exited(let code): "exit status \(code)"
            case .signalled(let number): "signal: \(String(cString: strsignal(number)).lowercased())"
            }
        }
    }

    private let id: pid_t

    /// Starts the program and waits for its end. Blocks the thread.
    /// - Parameter environment: entries of the form `NAME=value`. If a name occurs twice, the first entry counts.
    package static func run(_ words: [String], environment: [String]) throws(ChildProcessError) -> ExitStatus {
        try ChildProcess(words, environment: environment).wait()
    }

    /// Starts the program.
    /// - Parameters:
    ///   - environment: entries of the form `NAME=value`. If a name occurs twice, the first entry counts.
    ///   - leadsGroup: whether the program and its child processes form a process group, so that `terminate` ends all of them.
    ///   - errors: gets the program's standard error.
    package init(_ words: [String], environment: [String], leadsGroup: Bool = false, errors: OutputPipe? = nil) throws(ChildProcessError) {
        guard let name = words.first, !name.isEmpty else { throw ChildProcessError(description: "exec: no command") }
        var actions = posix_spawn_file_actions_t()
        posix_spawn_file_actions_init(&actions)
        defer { posix_spawn_file_actions_destroy(&actions) }
        posix_spawn_file_actions_addopen(&actions, 0, "/dev/null", O_RDONLY, 0)
        if let errors { posix_spawn_file_actions_adddup2(&actions, errors.writeEnd, 2) }
        // The child would otherwise inherit NIO's sockets. Their peers would then not notice when this process closes them.
        process_close_files(&actions, 3)
        var attributes = posix_spawnattr_t()
        posix_spawnattr_init(&attributes)
        defer { posix_spawnattr_destroy(&attributes) }
        // The child gets the default behavior of signals that this process handles, ignores or blocks.
        var defaults = sigset_t(), mask = sigset_t()
        sigemptyset(&mask)
        sigemptyset(&defaults)
        for number in [SIGINT, SIGTERM, SIGPIPE] { sigaddset(&defaults, number) }
        posix_spawnattr_setsigdefault(&attributes, &defaults)
        posix_spawnattr_setsigmask(&attributes, &mask)
        // 0 means that the new group gets the program's process ID as its number.
        posix_spawnattr_setpgroup(&attributes, 0)
        let flags = POSIX_SPAWN_SETSIGDEF | POSIX_SPAWN_SETSIGMASK | (leadsGroup ? POSIX_SPAWN_SETPGROUP : 0)
        posix_spawnattr_setflags(&attributes, Int16(flags))
        var child: pid_t = 0
        let result = Self.withTerminated(words) { arguments in
            Self.withTerminated(environment) { posix_spawnp(&child, name, &actions, &attributes, arguments, $0) }
        }
        guard result == 0 else {
            throw ChildProcessError(
                description: result == ENOENT && !name.contains("/")
                    ? "exec: \(name.quoted): executable file not found in $PATH"
                    : "fork/exec \(name): \(systemText(result))"
            )
        }
        id = child
    }

    /// Waits until the program has ended. Blocks the thread.
    package func wait() throws(ChildProcessError) -> ExitStatus {
        while true {
            if let status = try exitStatus(options: 0) { return status }
        }
    }

    /// How the program has ended; nil while it runs. Must not be called again after it has returned a status.
    package func exitStatus() throws(ChildProcessError) -> ExitStatus? { try exitStatus(options: WNOHANG) }

    private func exitStatus(options: Int32) throws(ChildProcessError) -> ExitStatus? {
        var status: Int32 = 0
        switch waitpid(id, &status, options) {
        case 0: return nil
        case id:
            let signal = status & 0x7F
            return signal == 0 ? .exited((status >> 8) & 0xFF) : .signalled(signal)
        default:
            if errno == EINTR { return nil }
            throw ChildProcessError(description: "wait: \(systemText(errno))")
        }
    }

    /// Ends the program at once, and its process group if it leads one.
    package func terminate() {
        if kill(-id, SIGKILL) != 0 { _ = kill(id, SIGKILL) }
    }

    /// Passes the texts as a C array: pointers to terminated strings, and a null pointer at the end.
    private static func withTerminated<Result>(
        _ texts: [String],
        _ body: (UnsafePointer<UnsafeMutablePointer<CChar>?>) -> Result
    ) -> Result {
        let pointers = texts.map { text -> UnsafeMutablePointer<CChar>? in
            let bytes = text.rawBytes.map { CChar(truncatingIfNeeded: $0) } + [0]
            return strdup(bytes)
        }
        defer { for pointer in pointers { free(pointer) } }
        return body(pointers + [nil])
    }
}
