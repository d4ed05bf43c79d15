import EtcdAdmission
import EtcdBase
import EtcdRaftMessages
import Testing

@testable import EtcdReplica

@Suite("What waits for the log")
struct LogBacklogTests {
    private var pools: PoolSizes {
        var pools = PoolSizes()
        (pools.logQueue, pools.unsaved, pools.proposed) = (3000, 1000, 5000)
        return pools
    }

    private func entry(_ index: LogIndex) -> Entry { Entry(term: 1, index: index, data: Bytes([UInt8](repeating: 1, count: 1000))) }

    private func append(_ entries: [Entry]) -> LogAppend {
        LogAppend(entries: entries, mustSync: true, responses: [Message(type: .appendResponse, to: 2)])
    }

    @Test("with a full queue, a follower takes only matching appends without entries, and those only up to a bound")
    func follower() {
        var backlog = LogBacklog()
        var full = Message(type: .append, to: 1)
        full.entries = [entry(3)]
        let empty = Message(type: .append, to: 1)
        backlog.began(append([entry(1)]), isLeader: false)
        #expect(backlog.takes(full, pools, matches: false))
        backlog.began(append([entry(2)]), isLeader: false)
        #expect(!backlog.takes(full, pools, matches: true))
        #expect(!backlog.takes(empty, pools, matches: false))
        #expect(backlog.takes(empty, pools, matches: true))
        for _ in 0..<2 { backlog.began(append([]), isLeader: false) }
        #expect(!backlog.takes(empty, pools, matches: true))
        for _ in 0..<4 { backlog.appendEnded() }
        #expect(backlog.unsavedBytes == 0 && backlog.takes(full, pools, matches: true))
    }

    @Test("saved entries without a quorum stop a leader's writes, but no append of the next leader")
    func uncommitted() {
        var backlog = LogBacklog()
        for index in LogIndex(1)...5 {
            #expect(!backlog.isFull(pools))
            backlog.began(append([entry(index)]), isLeader: true)
            backlog.appendEnded()
            backlog.advance(commit: 0)
        }
        var message = Message(type: .append, to: 1)
        message.entries = [entry(6)]
        #expect(backlog.isFull(pools) && backlog.takes(message, pools, matches: true))
        backlog.advance(commit: 1)
        #expect(!backlog.isFull(pools))
        backlog.advance(commit: nil)
        #expect(backlog.proposedBytes == 0)
    }
}
