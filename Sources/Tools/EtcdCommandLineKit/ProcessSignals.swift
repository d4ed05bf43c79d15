// Makes the member, the proxies and the tools react to signals as Go's programs do.

#if canImport(Glibc)
import Glibc
#elseif canImport(Musl)
import Musl
#endif

package enum ProcessSignals {
    /// Signals that end a process by default, and that Go's runtime ignores. Scripts for log rotation send the first two.
    private static var ignored: [Int32] {
        [SIGUSR1, SIGUSR2, SIGALRM, SIGVTALRM, SIGPROF, SIGXCPU, SIGXFSZ, SIGIO, SIGPWR] + Array(realTime)
    }

    /// Linux's real-time signals, without those that the C library uses itself.
    private static let realTime: ClosedRange<Int32> = 35...64

    package static func install() {
        // Unlike SIG_IGN, an empty handler is not inherited by the programs that this process starts.
        for number in ignored { signal(number) { _ in } }
        // Swift's runtime would stop all threads for many seconds to print their stacks, while the ports stay open.
        signal(SIGQUIT) { _ in
            // Nobody may be reading the output.
            signal(SIGALRM) { _ in _exit(2) }
            alarm(1)
            let text: StaticString = "SIGQUIT: quit\n"
            _ = write(STDERR_FILENO, text.utf8Start, text.utf8CodeUnitCount)
            _exit(2)
        }
    }
}
