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
        restorers = [SIGHUP, SIGINT, SIGTERM].compactMap { number in
            let previous = signal(number, SIG_IGN)
            // Under `nohup`, the command has to go on. Both values are C function pointers, which have the size of an `Int`.
            if number == SIGHUP, unsafeBitCast(previous, to: Int.self) == unsafeBitCast(SIG_IGN, to: Int.self) { return nil }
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
