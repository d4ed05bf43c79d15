// Lets a command do a last thing when a signal ends it.

import Dispatch

#if canImport(Glibc)
import Glibc
#elseif canImport(Musl)
import Musl
#endif

/// Until `end` is called, Ctrl-C and similar signals run a function on another thread, and then end the process.
package struct Interruption {
    private let restorers: [() -> Void]

    package init(exitCode: Int32, lastStep: @escaping @Sendable () -> Void) {
        restorers = [SIGINT, SIGTERM].map { number in
            let previous = signal(number, SIG_IGN)
            let source = DispatchSource.makeSignalSource(signal: number)
            source.setEventHandler { @Sendable in
                lastStep()
                _exit(exitCode)
            }
            source.resume()
            return {
                source.cancel()
                signal(number, previous)
            }
        }
    }

    package func end() { for restore in restorers { restore() } }
}
