// Threads of the operating system, for work that blocks.

import CEtcdSystem
import EtcdBase

#if canImport(Glibc)
import Glibc
#elseif canImport(Musl)
import Musl
#endif

/// Runs `body` on a new thread, which is detached: it cannot be joined.
/// - Parameters:
///   - name: shown by the system's tools, which keep at most its first fifteen bytes.
///   - stackBytes: size of the thread's stack, or nil for the system's default.
package func startThread(named name: String? = nil, stackBytes: Int? = nil, _ body: @escaping @Sendable () -> Void) {
    let number = makeThread(named: name, stackBytes: stackBytes, body)
    // The program cannot continue, because the callers need the thread for their work.
    precondition(number == 0, "a thread cannot be made: \(systemText(number))")
}

/// For work that can do without its own thread. A running member must outlast a full limit of tasks.
/// - Returns: false if `body` does not run.
package func startThreadIfPossible(named name: String, _ body: @escaping @Sendable () -> Void) -> Bool {
    makeThread(named: name, stackBytes: nil, body) == 0
}

private func makeThread(named name: String?, stackBytes: Int?, _ body: @escaping @Sendable () -> Void) -> CInt {
    var attributes = pthread_attr_t()
    pthread_attr_init(&attributes)
    defer { pthread_attr_destroy(&attributes) }
    pthread_attr_setdetachstate(&attributes, CInt(PTHREAD_CREATE_DETACHED))
    if let stackBytes { pthread_attr_setstacksize(&attributes, stackBytes) }
    let start = Unmanaged.passRetained(ThreadStart(name: name, body: body))
    var thread = pthread_t()
    let number = pthread_create(
        &thread,
        &attributes,
        { argument in
            guard let argument else { return nil }
            let start = Unmanaged<ThreadStart>.fromOpaque(argument).takeRetainedValue()
            if let name = start.name { nameThread(name) }
            start.body()
            return nil
        },
        start.toOpaque()
    )
    // SAFETY: without a thread, nothing else takes this reference.
    if number != 0 { start.release() }
    return number
}

/// Lets the calling thread sleep.
package func sleepThread(_ duration: Duration) {
    let (seconds, attoseconds) = duration.components
    var rest = timespec(tv_sec: Int(seconds), tv_nsec: Int(attoseconds / 1_000_000_000))
    var wanted = rest
    while nanosleep(&wanted, &rest) != 0, errno == EINTR { wanted = rest }
}

/// The processor time that the calling thread has used since it began, in nanoseconds.
package func threadProcessorNanoseconds() -> UInt64 {
    var time = timespec()
    clock_gettime(CLOCK_THREAD_CPUTIME_ID, &time)
    return UInt64(time.tv_sec) * 1_000_000_000 + UInt64(time.tv_nsec)
}

/// Lowers the priority of the calling thread, so that other threads run first when all cores are busy.
package func lowerThreadPriority() { thread_set_nice(10) }

/// Names the calling thread for the system's tools, which keep at most its first fifteen bytes. Uses `/proc`, because Swift does
/// not import GNU's `pthread_setname_np`.
package func nameThread(_ name: String) {
    let descriptor = open("/proc/thread-self/comm", O_WRONLY | O_CLOEXEC)
    guard descriptor >= 0 else { return }
    _ = write(descriptor, name, name.utf8.count)
    close(descriptor)
}

private final class ThreadStart: Sendable {
    let name: String?
    let body: @Sendable () -> Void

    init(name: String?, body: @escaping @Sendable () -> Void) {
        self.name = name.map { name in
            var bytes = 0
            return String(
                name.prefix { character in
                    bytes += character.utf8.count
                    return bytes < 16
                }
            )
        }
        self.body = body
    }
}
