// The queue of a thread: many senders, one reader that takes everything at once.

import Synchronization

/// Messages for one thread. Appending wakes the reader only once until it takes them. Under load, messages that arrive while
/// the reader works are therefore taken together, so that they share one write to the disk or one flush to the sockets.
final class Mailbox<Message: Sendable>: Sendable {
    private struct State {
        var messages: [Message] = []
        var isClosed = false
        /// Whether the reader was woken since it last took the messages.
        var isWoken = false
    }

    private let state = Mutex(State())
    private let wakeReader: @Sendable (Mailbox<Message>) -> Void

    /// - Parameter wake: wakes the reader, which must then call `take`; called outside the lock.
    convenience init(wake: @escaping @Sendable () -> Void) {
        self.init(reader: { _ in wake() })
    }

    /// - Parameter reader: makes a thread take the messages of this mailbox soon; called outside the lock.
    init(reader: @escaping @Sendable (Mailbox<Message>) -> Void) {
        wakeReader = reader
    }

    private func wake() { wakeReader(self) }

    /// - Parameter wakes: false if the message may wait until the reader comes for another reason.
    func post(_ message: Message, wakes: Bool = true) { post(contentsOf: [message], wakes: wakes) }

    func post(contentsOf messages: [Message], wakes: Bool = true) {
        if messages.isEmpty { return }
        let mustWake = state.withLock { state in
            if state.isClosed { return false }
            if state.messages.isEmpty { state.messages = messages } else { state.messages += messages }
            guard wakes, !state.isWoken else { return false }
            state.isWoken = true
            return true
        }
        if mustWake { wake() }
    }

    /// All messages so far, in order of arrival.
    func take() -> [Message] {
        state.withLock { state in
            var taken: [Message] = []
            swap(&taken, &state.messages)
            state.isWoken = false
            return taken
        }
    }

    /// Accepts no more messages, and wakes the reader so that it can end.
    func close() {
        state.withLock { $0.isClosed = true }
        wake()
    }

    var isClosedAndEmpty: Bool {
        state.withLock { $0.isClosed && $0.messages.isEmpty }
    }
}

/// A flag that all threads can read and change.
final class Flag: Sendable {
    private let value = Atomic(false)

    var isSet: Bool { value.load(ordering: .relaxed) }

    func set() { value.store(true, ordering: .relaxed) }

    /// Sets the flag. Returns false if it was already set, that is if another thread has taken it.
    func take() -> Bool { !value.exchange(true, ordering: .acquiring) }

    /// Clears the flag. The next thread that takes it sees all changes made before.
    func clear() { value.store(false, ordering: .releasing) }
}
