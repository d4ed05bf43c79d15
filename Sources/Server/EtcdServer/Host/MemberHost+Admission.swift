// Collects the numbers of the queues from all threads, and logs refusals.

import EtcdAdmission
import EtcdBase
import EtcdClientListener
import EtcdMember
import NIOCore

extension MemberHost {
    /// The counts of the member, and then those of each event loop of clients.
    func admissionCounts() -> EventLoopFuture<[AdmissionCounts]> {
        let own = services.admissionCounts
        // The event loops may have ended after a stop.
        let loops = lifecycle.ignoresEvents ? [] : clientLoops.loops
        let each = loops.map { loop in loop.eventLoop.submit { loop.listener.value.counts.admission } }
        return EventLoopFuture.whenAllSucceed(each, on: eventLoop).map { [own] + $0 }
    }

    func startRefusalWarnings() {
        var warnings = RefusalWarnings()
        schedule.every(.seconds(1)) { [self] in
            admissionCounts().assumeIsolated().whenSuccess { [log] threads in
                for warning in warnings.due(threads, now: MemberHost.now()) { log.write(warning) }
            }
        }
    }
}
