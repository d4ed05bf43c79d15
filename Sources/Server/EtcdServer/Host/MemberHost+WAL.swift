// Passes the member's requests to the log, either to the log's thread or to the WAL itself.

import EtcdBase
import EtcdGoCompatibility
import EtcdMember
import EtcdMembership
import EtcdRaft
import EtcdReplica
import NIOCore

extension MemberHost {
    /// As in etcd, a sync that takes longer is logged.
    private static let slowSync: Duration = .seconds(1)

    func passToLog(_ requests: [LogRequest]) {
        passToLog(logQueue.add(requests, isAloneInCluster: isAloneInCluster))
    }

    private func passToLog(_ step: LogRequestQueue.Step) {
        switch step {
        case .wait: schedule.add(.passingToLog, .after(LogRequestQueue.delayMax)) { self.logDelayEnded() }
        case .post: postToLog(logQueue.take())
        case .writeInline: writeInline(logQueue.take())
        }
    }

    private func logDelayEnded() {
        guard !lifecycle.ignoresEvents, let step = logQueue.delayEnded(isAloneInCluster: isAloneInCluster) else { return }
        passToLog(step)
        // The member gets the reply to an inline write in its next iteration. Outside of one, it has to be scheduled.
        if step == .writeInline { scheduleIteration() }
    }

    private var isAloneInCluster: Bool { raftStatus.role == .leader && membership.members.count == 1 }

    func postToLog(_ requests: [LogRequest]) {
        if requests.isEmpty { return }
        logQueue.inlineWrites.requestsOutstanding += requests.count
        threads.post(requests)
    }

    private func writeInline(_ requests: [LogRequest]) {
        do {
            guard let result = try threads.writeInline(requests) else { return postToLog(requests) }
            logQueue.inlineWrites.ended(after: result.seconds)
            if .seconds(result.seconds) > state.settings.services.electionTimeout { iterations.add(.blocked(since: state.now)) }
            logged(result)
        } catch {
            fail("failed to write the WAL: \(error)")
        }
    }

    /// For those who read the WAL: it may still have an earlier leader's entries in place of the applied ones.
    func whenDurable(_ index: LogIndex) -> EventLoopFuture<Void> {
        let promise = eventLoop.makePromise(of: Void.self)
        complete(promise, whenDurable: index)
        return promise.futureResult
    }

    private func complete(_ promise: EventLoopPromise<Void>, whenDurable index: LogIndex) {
        if state.replica.durableIndex >= index { return promise.succeed() }
        if lifecycle.ignoresEvents { return promise.fail(CancellationError()) }
        let check = eventLoop.assumeIsolated().scheduleTask(in: .milliseconds(10)) { self.complete(promise, whenDurable: index) }
        check.futureResult.cascadeFailure(to: promise)
    }

    /// Handles the log's replies to requests that are now durable.
    func logged(_ result: LogResult) {
        metrics.walBytes = result.bytesWritten
        if result.hasEntries { times.sync = .seconds(result.seconds) }
        if .seconds(result.seconds) > Self.slowSync { log.writeSlowSync(took: .seconds(result.seconds), expected: Self.slowSync) }
        if !result.replies.isEmpty { iterations.add(.logged(result.replies)) }
    }
}
