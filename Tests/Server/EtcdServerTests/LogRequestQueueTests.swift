import EtcdRaftMessages
import Testing

@testable import EtcdReplica
@testable import EtcdServer

@Suite("Requests that wait for the log")
struct LogRequestQueueTests {
    private var queue = LogRequestQueue()
    private let commitIndex = LogRequestQueueTests.append(entries: [])
    private let entry = LogRequestQueueTests.append(entries: [Entry(term: 1, index: 1)])

    private static func append(entries: [Entry], snapshot: Snapshot? = nil, mustSync: Bool = false) -> LogRequest {
        .append(LogAppend(entries: entries, hardState: HardState(), snapshot: snapshot, mustSync: mustSync, responses: []))
    }

    /// A single client sends so many puts that the event loop begins to write inline.
    private mutating func becomeQuiet() {
        for number in 1...10 { queue.inlineWrites.record(proposals: 1, messages: UInt64(number)) }
    }

    @Test("a new commit index waits for the next entries and goes to the log before them")
    mutating func order() {
        becomeQuiet()
        let first = queue.add([commitIndex], isAloneInCluster: true)
        let second = queue.add([entry], isAloneInCluster: false)
        #expect(first == .wait && second == .post)
        let sizes = queue.take().map { if case .append(let append) = $0 { append.entries.count } else { -1 } }
        #expect(sizes == [0, 1])
        let rest = queue.take()
        #expect(rest.isEmpty)
    }

    @Test("while entries take the commit index along, it is not written by itself")
    mutating func commitIndexWithEntries() {
        becomeQuiet()
        queue.inlineWrites.ended(after: 1)
        let first = queue.add([commitIndex], isAloneInCluster: true)
        _ = queue.add([entry], isAloneInCluster: true)
        _ = queue.take()
        _ = queue.add([commitIndex], isAloneInCluster: true)
        let beside = queue.delayEnded(isAloneInCluster: true)
        let afterwards = queue.delayEnded(isAloneInCluster: true)
        #expect(first == .wait && beside == .wait && afterwards == .post)
        _ = queue.take()
        let empty = queue.delayEnded(isAloneInCluster: true)
        #expect(empty == nil)
    }

    @Test("after a single client's last put, the commit index is written inline")
    mutating func commitIndexInline() {
        becomeQuiet()
        _ = queue.add([commitIndex], isAloneInCluster: true)
        let inCluster = queue.delayEnded(isAloneInCluster: false)
        let alone = queue.delayEnded(isAloneInCluster: true)
        #expect(inCluster == .post && alone == .writeInline)
    }

    @Test("votes and snapshots do not wait")
    mutating func urgency() {
        becomeQuiet()
        queue.inlineWrites.ended(after: 1)
        let vote = queue.add([Self.append(entries: [], mustSync: true)], isAloneInCluster: true)
        let snapshot = queue.add([.saveSnapshot(Snapshot())], isAloneInCluster: true)
        #expect(vote == .post && snapshot == .post)
    }

    @Test("a single client's entries are written inline, if the member is alone in its cluster")
    mutating func inline() {
        let beside = queue.add([entry], isAloneInCluster: true)
        becomeQuiet()
        let inCluster = queue.add([entry], isAloneInCluster: false)
        let alone = queue.add([entry], isAloneInCluster: true)
        #expect(beside == .post && inCluster == .post && alone == .writeInline)
    }

    @Test("a snapshot file is never written inline, not even one that was waiting in the queue")
    mutating func snapshots() {
        becomeQuiet()
        _ = queue.add([Self.append(entries: [], snapshot: Snapshot())], isAloneInCluster: true)
        let next = queue.add([entry], isAloneInCluster: true)
        #expect(next == .post)
    }

    @Test("where no inline write can follow, a commit index goes to the log's thread")
    mutating func commitIndexOnThread() {
        let besideOthers = queue.add([commitIndex], isAloneInCluster: true)
        becomeQuiet()
        let inCluster = queue.add([commitIndex], isAloneInCluster: false)
        #expect(besideOthers == .post && inCluster == .post)
    }

    @Test("of the responses to an append without entries, only a repeated one of the storage may wait")
    func responses() {
        let responses = [
            Message(type: .storageAppendResponse), Message(type: .storageAppendResponse, snapshot: Snapshot()),
            Message(type: .appendResponse),
        ]
        #expect(
            responses.map { LogRequest.append(LogAppend(entries: [], mustSync: false, responses: [$0])).isUrgent } == [false, true, true])
    }
}
