import Dispatch
import EtcdBase
import EtcdMember
import EtcdRaftMessages
import EtcdSimulatedDisk
import Testing

@testable import EtcdReplica
@testable import EtcdServer

@Suite("Threads of a member")
struct MemberThreadsTests {
    private let member: BootstrappedMember
    private let threads: MemberThreads
    /// Signalled when the empty inbox gets a message.
    private let arrived = DispatchSemaphore(value: 0)

    init() throws {
        member = try BootstrappedMember()
        threads = MemberThreads(
            log: member.log, commit: member.commit, authenticator: member.authenticator, diskMeter: DiskMeter(),
            inbox: Mailbox(wake: { [arrived] in arrived.signal() }))
    }

    /// An entry, and the message that may be sent when the entry is durable.
    private func append(_ index: LogIndex) -> LogRequest {
        .append(
            LogAppend(
                entries: [Entry(term: 1, index: index)], hardState: nil, snapshot: nil, mustSync: true,
                responses: [Message(type: .appendResponse)]))
    }

    /// Waits for the inbox's next message.
    private func next() -> LoopMessage? {
        arrived.wait()
        return threads.inbox.take().first
    }

    @Test("the results of all threads arrive in one inbox, and wake its reader")
    func results() {
        threads.post([append(2), append(3)])
        let isLogged =
            if case .log(let result, requests: 2)? = next() { result.replies.count == 2 && result.bytesWritten > 0 } else { false }
        threads.post([.pin(7)])
        let isCommitted = if case .committed(let replies, _, _)? = next() { replies.count == 1 } else { false }
        threads.post(.verifyToken("t"), token: 9)
        let isVerified = if case .job(9, _, _, _)? = next() { true } else { false }
        #expect(isLogged && isCommitted && isVerified)
        threads.stop()
    }

    @Test("the caller can write to the WAL itself, but only while the log's thread does not use it")
    func inlineWrites() throws {
        let result = try threads.writeInline([append(2)])
        #expect(result?.replies.count == 1)
        let isWritten = try member.log.use { (_: inout WALWriter) in try threads.writeInline([append(3)]) != nil }
        #expect(isWritten == false)
        threads.stop()
    }

    @Test("the end waits for all requests to the log, and closes the files")
    func end() throws {
        let before = member.disk.synchronizationCount
        threads.post([append(2)])
        threads.stop()
        #expect(member.disk.synchronizationCount > before)
        let isWritten = try threads.writeInline([append(3)]) != nil
        #expect(!isWritten)
    }

    @Test("if the process goes on, the end also waits for jobs under way, which read the database")
    func endOfJobs() throws {
        let saved = member.iterations.state.replica.apply.keyIndexCheckpoint
        let checkpoint = try #require(saved)
        let file = KeyIndexFile(member.disk, path: "d/member/other-index")
        let (begun, time, hasContinued, isStopping) = (
            DispatchSemaphore(value: 0), DispatchSemaphore(value: 0), Flag(), threads.isStopping
        )
        let pause: @Sendable () -> Void = {
            begun.signal()
            while !isStopping.isSet { _ = time.wait(timeout: .now() + .milliseconds(1)) }
            _ = time.wait(timeout: .now() + .milliseconds(10))
            hasContinued.set()
        }
        threads.post(.saveKeyIndex(checkpoint, to: file, pause: pause), token: 1)
        begun.wait()
        threads.stop(waitsForJobs: true)
        #expect(hasContinued.isSet)
    }

    @Test("a failed write is reported, and later requests are dropped")
    func failure() {
        member.disk.plan(DiskFaults(failingSynchronization: member.disk.synchronizationCount + 1))
        threads.post([append(2)])
        let reason = if case .failed(let reason)? = next() { reason } else { "" }
        #expect(reason.hasPrefix("failed to write the WAL: "))
        let count = member.disk.writeCount
        threads.post([append(3)])
        threads.stop()
        #expect(member.disk.writeCount == count)
    }
}
