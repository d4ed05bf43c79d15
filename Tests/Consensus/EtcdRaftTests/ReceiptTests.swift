import EtcdBase
import Testing

@testable import EtcdRaft

@Suite("Receipts")
struct ReceiptTests {
    /// A new leader's view of a follower that has the entries up to 12 only in memory.
    private var progress: Progress {
        var progress = Progress(next: 11, inflights: Inflights(countMax: 1))
        progress.sentEntries(2, sizeBytes: 2)
        _ = progress.receive(12)
        return progress
    }

    @Test("they end probing and free the window, but raise no match")
    func window() {
        var progress = progress
        #expect(progress.state == .replicate && progress.next == 13)
        progress.sentEntries(1, sizeBytes: 1)
        _ = progress.receive(12)
        #expect(progress.isPaused)
        _ = progress.receive(13)
        #expect(!progress.isPaused && progress.inflights.count == 0 && progress.match == 0)
    }

    @Test("a broken connection keeps them, and a rejected probe voids them")
    func rejection() {
        var progress = progress
        progress.becomeProbe()
        #expect(progress.next == 13)
        _ = progress.decrease(rejected: 12, hint: 7)
        _ = progress.acknowledge(7)
        progress.becomeReplicate()
        #expect(progress.next == 8)
    }
}
