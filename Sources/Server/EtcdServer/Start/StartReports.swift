// Tells systemd what a member waits for, until it serves clients.

import EtcdMemberTasks
import EtcdServerLog
import NIOCore

/// Runs on the member's event loop, so that systemd still ends a start that hangs there.
struct StartReports: Sendable {
    private static let interval: TimeAmount = .seconds(1)

    private let task: RepeatedTask
    private let loop: any EventLoop

    /// - Returns: nil if systemd expects no messages.
    init?(_ answers: WaitingAnswers, on loop: any EventLoop) {
        if ServerLogger.initDaemonSocket.isEmpty { return nil }
        self.loop = loop
        task = loop.scheduleRepeatedTask(initialDelay: Self.interval, delay: Self.interval) { _ in
            ServerLogger.tellInitDaemon(waitingFor: answers.reason)
        }
    }

    func end() {
        loop.execute {
            task.cancel()
            ServerLogger.tellInitDaemon(waitingFor: nil)
        }
    }
}
