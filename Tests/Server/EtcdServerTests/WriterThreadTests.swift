// When messages wake a writer's thread.
import Dispatch
import Testing

@testable import EtcdServer

@Suite("Messages that may wait for a thread", .timeLimit(.minutes(5)))
struct WriterThreadTests {
    /// A thread for which positive numbers are urgent, and its batches.
    private func start(linger: DispatchTimeInterval) -> (WriterThread<Int>, AsyncStream<[Int]>.Iterator) {
        let (batches, continuation) = AsyncStream<[Int]>.makeStream()
        let thread = WriterThread<Int>(
            name: "test", linger: linger, isUrgent: { $0 > 0 },
            receive: { batch in
                continuation.yield(batch)
                return true
            })
        return (thread, batches.makeAsyncIterator())
    }

    @Test("each message arrives without a further one, whether the thread sleeps or lingers")
    func alone() async {
        var (thread, batches) = start(linger: .milliseconds(20))
        defer { thread.stop() }
        for message in [-1, 2, -3, -4, 5, 6, -7] {
            thread.post(contentsOf: [message])
            #expect(await batches.next() == [message])
        }
    }

    @Test("an urgent message wakes the reader once, also behind one that has not")
    func waking() {
        let wakes = Guarded(0)
        let mailbox = Mailbox<Int>(wake: { wakes.use { $0 += 1 } })
        for round in 0..<2 {
            mailbox.post(1, wakes: false)
            #expect(wakes.use { $0 } == round)
            mailbox.post(2)
            mailbox.post(3)
            #expect(wakes.use { $0 } == round + 1)
            #expect(mailbox.take() == [1, 2, 3])
        }
    }
}
