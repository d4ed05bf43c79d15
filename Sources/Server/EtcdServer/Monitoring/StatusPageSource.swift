// Collects the data for the status page on the member's event loop, and connects the page to the clients' ports.

import EtcdAdmission
import EtcdBBolt
import EtcdBackupThread
import EtcdBase
import EtcdClientListener
import EtcdCondition
import EtcdMVCC
import EtcdMember
import EtcdMembership
import EtcdMetrics
import EtcdPeerTransport
import EtcdRaft
import EtcdStateMachine
import EtcdStatusPage
import FoundationEssentials
import NIOCore

/// Records the last hour of a member, and collects what the page shows. Exists only with `--enable-status-page`. Confined to the
/// member's event loop.
final class StatusPageSource {
    private let host: MemberHost
    private let reports = StatusReports()
    private var history = StatusHistory()
    private var queues = RecentQueues()

    init(_ host: MemberHost) {
        self.host = host
        record()
        host.schedule.every(.seconds(StatusHistory.intervalSeconds)) { self.record() }
        host.schedule.every(.seconds(RecentQueues.periodSeconds)) { self.updateQueues { self.queues.endPeriod() } }
    }

    private func updateQueues(then done: @escaping () -> Void) {
        host.admissionCounts().assumeIsolated().whenComplete { [self] result in
            if let threads = try? result.get() { queues.update(threads) }
            done()
        }
    }

    private static var unixTime: Int64 { Int64(Date().timeIntervalSince1970) }

    private func record() {
        let reading = StatusReading(
            sizeBytes: host.statistics.sizeBytes, sizeInUseBytes: host.statistics.sizeInUseBytes,
            requests: host.metrics.requests.total, logSyncs: host.threads.diskMeter.all.walSync, commits: host.metrics.backendCommit)
        history.record(reading, at: MemberHost.now(), time: Self.unixTime)
    }

    /// What the caller of a client port may see.
    func audience(of caller: CallMetadata) -> EventLoopFuture<StatusPages.Audience> {
        let promise = host.eventLoop.makePromise(of: StatusPages.Audience.self)
        let decide = { [host] in promise.succeed(host.state.isAdministrator(caller) ? .administrator : .user) }
        if let token = caller.token, host.isAuthEnabled {
            // Another thread verifies a new signed token. Right after that, the member knows the result.
            host.findUser(ofToken: token) { _ in decide() }
        } else {
            decide()
        }
        return promise.futureResult
    }

    func data(for audience: StatusPages.Audience) -> EventLoopFuture<StatusPageData> {
        let promise = host.eventLoop.makePromise(of: StatusPageData.self)
        let others = host.membership.members.filter { host.transport?.activeSince($0.id) != nil }
        reports.update(others, host.transport?.client, commitIndex: host.raftStatus.commit, now: MemberHost.now()) { [self] in
            updateQueues { promise.succeed(self.collect(for: audience)) }
        }
        return promise.futureResult
    }

    private func collect(for audience: StatusPages.Audience) -> StatusPageData {
        let raft = host.state.fullRaftStatus
        var data = StatusPageData(time: Self.unixTime)
        data.audience = audience
        data.clusterID = host.clusterID
        data.clusterVersion = host.membership.clusterVersion?.minorDescription
        (data.leader, data.term) = (raft.basic.lead, raft.basic.term)
        data.members = host.membership.members.map { member($0, raft) }
        data.observed = host.state.observedCluster
        data.queues = queues
        data.samples = history.samples
        return data
    }

    private func member(_ member: ClusterMember, _ raft: RaftStatus) -> StatusPageData.Member {
        var shown = StatusPageData.Member(member: member)
        shown.isReadReplica = host.state.isReadReplica(member.id)
        if member.id == host.memberID {
            shown.contact = .local
            shown.report = try? StatusReport(host.statusReport)
            shown.entriesBehind = max(raft.basic.commit, reports.commitIndex, host.appliedIndex) - host.appliedIndex
            return shown
        }
        shown.contact = host.transport?.activeSince(member.id) == nil ? .unreachable : .reachable
        shown.hasAnswered = shown.contact == .reachable && !reports.unanswered.contains(member.id)
        guard shown.contact == .reachable else { return shown }
        shown.report = reports.reports[member.id]
        // Only a leader knows the logs of the others. It needs this for members that do not respond to `StatusReports`.
        let progress = raft.progress[member.id]
        shown.isReceivingSnapshot = progress?.state == .snapshot
        if let report = shown.report {
            shown.entriesBehind = reports.commitIndex - min(reports.commitIndex, report.appliedIndex)
        } else if let progress {
            shown.entriesBehind = raft.basic.commit - min(raft.basic.commit, progress.match)
        }
        return shown
    }
}

extension MemberHost {
    /// What this member says about itself, encoded for its own status page and for those of the others.
    var statusReport: Bytes {
        findingMonitor?.tellMember()
        return services.statusResponse
    }
}

extension EtcdServer {
    /// Serves the status page wherever `/metrics` is served.
    static func serveStatusPage(_ member: NIOLoopBound<MemberHost>, _ memberLoop: any EventLoop, _ clients: ClientLoops) throws {
        let source = try memberLoop.submit { NIOLoopBound(StatusPageSource(member.value), eventLoop: memberLoop) }.wait()
        for loop in clients.loops {
            let eventLoop = loop.eventLoop
            try eventLoop.submit {
                let writer = StatusPageWriter(loop.listener.value)
                loop.listener.value.statusPages = StatusPages(
                    eventLoop, clock: MemberHost.now,
                    findAudience: { caller, finish in
                        let audience = memberLoop.flatSubmit { source.value.audience(of: caller) }.hop(to: eventLoop)
                        audience.assumeIsolated().whenComplete { finish(try? $0.get()) }
                    },
                    make: { audience, finish in
                        // The member only copies its state. This event loop writes the page.
                        let data = memberLoop.flatSubmit { source.value.data(for: audience) }.hop(to: eventLoop)
                        data.assumeIsolated().whenComplete { result in
                            guard let data = try? result.get() else { return finish(nil) }
                            writer.write(data) { finish($0) }
                        }
                    })
            }.wait()
        }
    }
}
