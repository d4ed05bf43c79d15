// A thread of its own for a writer that blocks: the WAL writer, the backend writer.

import Dispatch
import EtcdThreads
import Synchronization

/// A writer together with its lock. The writer's thread locks it for each batch. Other threads use it only while it is free or
/// after that thread has ended, so that no thread ever waits for the lock.
final class Guarded<Value: ~Copyable>: Sendable {
    fileprivate let mutex: Mutex<Value?>

    init(_ value: consuming sending Value) {
        mutex = Mutex(value)
    }

    /// Passes the value to `body`. Returns nil if another thread is using the value, or if it was taken.
    func useIfFree<R: Sendable, E: Error>(_ body: (inout Value) throws(E) -> R) throws(E) -> R? {
        try mutex.withLockIfAvailable { (held: inout sending Value?) throws(E) -> R? in try Self.lend(&held, body) }
            ?? nil
    }

    /// Passes the value to `body`. Returns nil if the value was taken.
    func use<R: Sendable, E: Error>(_ body: (inout Value) throws(E) -> R) throws(E) -> R? {
        try mutex.withLock { (held: inout sending Value?) throws(E) -> R? in
            try Self.lend(&held, body)
        }
    }

    private static func lend<R: Sendable, E: Error>(
        _ held: inout sending Value?,
        _ body: (inout Value) throws(E) -> R
    ) throws(E) -> R? {
        guard var value = held.take() else { return nil }
        do throws(E) {
            let result = try body(&value)
            held = consume value
            return result
        } catch {
            held = consume value
            throw error
        }
    }
}

extension Guarded where Value: ~Copyable {
    /// Takes the value out, so that it can be closed.
    func take() -> sending Value? {
        mutex.withLock { (held: inout sending Value?) -> sending Value? in held.take() }
    }
}

/// Runs a writer on its own thread. The thread sleeps until there are messages, and then passes all of them to the writer at
/// once.
final class WriterThread<Message: Sendable>: Sendable {
    private let signal = DispatchSemaphore(value: 0)
    private let finished = DispatchSemaphore(value: 0)
    private let mailbox: Mailbox<Message>
    /// Whether the thread will take the messages soon without being woken. It is cleared before they are taken.
    private let isLingering = Atomic(false)
    private let isUrgent: @Sendable (Message) -> Bool

    /// - Parameters:
    ///   - linger: this long after a batch with urgent messages, the thread looks for further ones by itself. Until then, only urgent
    ///     messages wake it, so that the others mostly go along with these.
    ///   - receive: handles a batch, on the thread, and may remove messages from it to free their memory. Returns false to end
    ///     the thread, even if more messages are queued.
    init(
        name: String, linger: DispatchTimeInterval? = nil, isUrgent: @escaping @Sendable (Message) -> Bool = { _ in true },
        receive: @escaping @Sendable (inout [Message]) -> Bool
    ) {
        self.isUrgent = isUrgent
        mailbox = Mailbox { [signal] in signal.signal() }
        // Recursion only follows trees of limited depth, so a stack of one megabyte is enough.
        startThread(named: name, stackBytes: 1 << 20) { [self] in
            while true {
                if let linger, isLingering.load(ordering: .sequentiallyConsistent) {
                    _ = signal.wait(timeout: .now() + linger)
                } else {
                    signal.wait()
                }
                isLingering.store(false, ordering: .sequentiallyConsistent)
                var batch = mailbox.take()
                isLingering.store(linger != nil && batch.contains(where: isUrgent), ordering: .sequentiallyConsistent)
                if !batch.isEmpty, !receive(&batch) { break }
                if mailbox.isClosedAndEmpty { break }
            }
            mailbox.close()
            finished.signal()
        }
    }

    func post(_ message: Message) {
        mailbox.post(message)
    }

    func post(contentsOf messages: [Message]) {
        let wakes = messages.contains(where: isUrgent)
        mailbox.post(contentsOf: messages, wakes: wakes)
        // The flag is read after posting. If it is still set, the thread has yet to take the messages.
        if !wakes, !isLingering.load(ordering: .sequentiallyConsistent) { signal.signal() }
    }

    /// Waits until the thread has handled all queued messages and has ended.
    func stop() {
        mailbox.close()
        finished.wait()
        finished.signal()
    }
}
