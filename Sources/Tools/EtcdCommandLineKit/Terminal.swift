// Standard output, error and input, without buffering.

import EtcdBase
import EtcdFileIO
import Synchronization

#if canImport(Glibc)
import EtcdGoCompatibility
import Glibc
#elseif canImport(Musl)
import Musl
#endif

package enum Terminal {
    package static func out(_ text: String) { out(bytes: text.rawBytes) }
    package static func out(bytes: [UInt8]) { if !writingOutput.withLock({ _ in write(bytes, to: 1) }) { endByBrokenPipe() } }
    package static func error(_ text: String) { if !write(text.rawBytes, to: 2) { endByBrokenPipe() } }

    /// A pipe takes a long text in parts, between which the text of another task could get.
    private static let writingOutput: Mutex<Void> = Mutex(())

    /// The error number of the first failed write to standard output; 0 if all have succeeded.
    private static let outputError = Atomic<Int32>(0)

    private static let outlastsReaders: Atomic<Bool> = Atomic(false)

    /// From now on, a closed pipe only loses output. Otherwise `| head` would end a command in silence, with half of its work done.
    static func outlastReaders() {
        outlastsReaders.store(true, ordering: .relaxed)
        signal(SIGPIPE, SIG_IGN)
    }

    /// Why some output was lost; nil if none was. The command goes on, so that it leaves no work half done, and fails at its end.
    package static var outputFailure: String? {
        let number = outputError.load(ordering: .relaxed)
        return number == 0 ? nil : systemText(number)
    }

    /// Ends a command that has no end of its own, if its output was lost. `Program.run` prints the reason.
    package static func checkOutput() throws(CommandExit) {
        if outputFailure != nil { throw CommandExit(1) }
    }

    package static var isErrorTerminal: Bool { isatty(2) == 1 }
    package static var isOutputTerminal: Bool { isatty(1) == 1 }

    /// The number of rows and columns of the terminal at standard output; nil if it is no terminal.
    package static var size: (rows: Int, columns: Int)? {
        var size = winsize()
        guard ioctl(1, UInt(TIOCGWINSZ), &size) == 0, size.ws_row > 0, size.ws_col > 0 else { return nil }
        return (Int(size.ws_row), Int(size.ws_col))
    }

    /// Ends the process by SIGPIPE, because nobody reads its output any more. Otherwise `etcdctl watch key | head -1` would never end:
    /// SwiftNIO lets the process ignore this signal.
    private static func endByBrokenPipe() -> Never { end(by: SIGPIPE) }

    /// Ends the process by a signal, also if the process handles or blocks it.
    private static func end(by number: Int32) -> Never {
        var signals = sigset_t()
        sigemptyset(&signals)
        sigaddset(&signals, number)
        signal(number, SIG_DFL)
        pthread_sigmask(SIG_UNBLOCK, &signals, nil)
        raise(number)
        // The first process of a container cannot end itself with a signal. A shell reports the signal as this exit code.
        _exit(128 + number)
    }

    /// - Returns: false if the output is a pipe whose reader has closed it.
    static func write(_ bytes: [UInt8], to descriptor: Int32) -> Bool {
        var start = 0
        while start < bytes.count {
            let count = bytes[start...].withUnsafeBytes { unsafe_write(descriptor, $0) }
            if count <= 0 {
                if errno == EINTR { continue }
                if errno == EAGAIN {
                    // The output is non-blocking, because a program that shares it has made it so, and its reader is slow.
                    var output = pollfd(fd: descriptor, events: Int16(POLLOUT), revents: 0)
                    _ = poll(&output, 1, -1)
                    continue
                }
                let number = count < 0 ? errno : EIO
                if number == EPIPE, !outlastsReaders.load(ordering: .relaxed) { return false }
                if descriptor == 1 { _ = outputError.compareExchange(expected: 0, desired: number, ordering: .relaxed) }
                return true
            }
            start += count
        }
        return true
    }

    private static func unsafe_write(_ descriptor: Int32, _ buffer: UnsafeRawBufferPointer) -> Int {
        #if canImport(Glibc)
        Glibc.write(descriptor, buffer.baseAddress, buffer.count)
        #else
        Musl.write(descriptor, buffer.baseAddress, buffer.count)
        #endif
    }

    /// All of standard input.
    package static func readAll() throws -> [UInt8] {
        var all: [UInt8] = []
        try readPieces(of: nil) { all += $0 }
        return all
    }

    /// Reads a file or a pipe to its end.
    /// - Parameter path: nil for standard input.
    package static func readPieces(of path: String?, _ take: ([UInt8]) throws -> Void) throws {
        let input: Int32 = path.map { open($0, O_RDONLY | O_CLOEXEC) } ?? 0
        guard input >= 0 else { throw systemError("open", path ?? "") }
        defer { if path != nil { close(input) } }
        var chunk = [UInt8](repeating: 0, count: 64 << 10)
        while true {
            let count = chunk.withUnsafeMutableBytes { read(input, $0.baseAddress, $0.count) }
            if count == 0 { return }
            if count < 0, errno == EINTR { continue }
            guard count > 0 else { throw systemError("read", path ?? "/dev/stdin") }
            try take(Array(chunk[..<count]))
        }
    }

    /// The next line of standard input, without its line feed; nil at the end of input. Reads no byte beyond the line.
    /// - Parameters:
    ///   - unfinished: whether text at the end of input counts as a line if it has no line feed.
    ///   - input: the descriptor to read instead of standard input.
    package static func readLine(unfinished: Bool = true, from input: Int32 = 0) -> String? {
        var line: [UInt8] = []
        var byte: UInt8 = 0
        while true {
            let count = read(input, &byte, 1)
            if count < 0, errno == EINTR { continue }
            guard count > 0 else { return unfinished && !line.isEmpty ? String(rawBytes: line) : nil }
            if byte == UInt8(ascii: "\n") { return String(rawBytes: line) }
            line.append(byte)
        }
    }

    private static let isOutputData: Atomic<Bool> = Atomic(false)

    /// From now on, prompts go to standard error. Go's tools print them to standard output, where they would end up in a file.
    package static func reserveOutputForData() { isOutputData.store(true, ordering: .relaxed) }

    /// Prints a prompt and reads a line without echoing it. As in Go's tools, white space around the line is
    /// removed. Empty at the end of input.
    package static func readSecret(_ prompt: String, from input: Int32 = 0) -> String {
        func show(_ text: String) { if isOutputData.load(ordering: .relaxed) { error(text) } else { out(text) } }
        show(prompt)
        defer { show("\n") }
        return hidingInput(of: input) { readLine(from: input) ?? "" }.trimmingWhiteSpace
    }

    /// The terminal without echo, and its settings with echo. The handler of signals needs them.
    nonisolated(unsafe) private static var hidden = (terminal: Int32(0), settings: termios())

    /// Turns off the echo of a terminal while `body` runs. A signal that ends the process turns it on again, because the terminal
    /// keeps its settings. If `input` is not a terminal, this only runs `body`.
    static func hidingInput<Result>(of input: Int32, _ body: () -> Result) -> Result {
        var settings = termios()
        guard tcgetattr(input, &settings) == 0 else { return body() }
        hidden = (input, settings)
        let handlers = [SIGHUP, SIGINT, SIGQUIT, SIGTERM].map { number in
            let previous = signal(number) { number in
                Terminal.showInput()
                Terminal.end(by: number)
            }
            return (number, previous)
        }
        settings.c_lflag &= ~tcflag_t(ECHO)
        tcsetattr(input, TCSANOW, &settings)
        defer {
            showInput()
            for (number, previous) in handlers { signal(number, previous) }
        }
        return body()
    }

    /// Turns on the echo that `hidingInput` has turned off.
    static func showInput() {
        var settings = hidden.settings
        tcsetattr(hidden.terminal, TCSANOW, &settings)
    }
}
