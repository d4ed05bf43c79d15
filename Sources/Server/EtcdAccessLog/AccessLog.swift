// The access log: a line for each call of a client. A thread of its own makes and writes the lines. A slow or full disk costs
// lines, which are counted, but never delays a call.

import Dispatch
package import EtcdClientListener
import EtcdMessages
package import EtcdServerConfiguration
package import EtcdServerLog
import EtcdThreads
import Synchronization

package final class AccessLog: Sendable {
    /// The lines of this time are written together, so that the thread rarely wakes.
    private static let gatheringTime = DispatchTimeInterval.milliseconds(50)
    /// The longest time that a stopping member waits for the last lines.
    private static let stopTimeout = DispatchTimeInterval.seconds(2)

    let meter = AccessLogMeter()
    let queue: AccessLogQueue
    private let stopping = DispatchSemaphore(value: 0)
    private let ended = DispatchSemaphore(value: 0)
    private let isStopping = Atomic(false)
    private let wake = DispatchSemaphore(value: 0)

    /// Starts the thread.
    /// - Parameters:
    ///   - write: writes bytes to the file. Returns nil if all were written.
    ///   - path: the file, for log lines about lost lines.
    init(
        path: String, _ logger: ServerLogger, callsMax: Int = AccessLogQueue.callsMax,
        write: @escaping @Sendable ([UInt8]) -> LogWriteFailure?
    ) {
        queue = AccessLogQueue(callsMax: callsMax) { [wake] in wake.signal() }
        startThread(named: "etcd-access-log", stackBytes: 1 << 20) { [self] in
            // Opens the file, so that a wrong path is reported at the start and not with the first call.
            if let failure = write([]) {
                logger.warn("cannot write the access log", [.string("path", path), .error(failure.reason)])
            }
            var output = AccessLogOutput(meter, write: write)
            var isLast = false
            var callCount = 0
            while !isLast {
                wake.wait()
                _ = stopping.wait(timeout: .now() + Self.gatheringTime)
                isLast = isStopping.load(ordering: .relaxed)
                let batch = queue.take(capacity: callCount)
                callCount = batch.calls.count
                output.write(batch, unixOffset: HostClock.unixOffset)
                guard let (lost, reason) = output.takeReport(now: HostClock.now(), isLast: isLast) else { continue }
                logger.warn("lost lines of the access log", [.string("path", path), .uint("lines", lost), .error(reason)])
            }
            ended.signal()
        }
    }

    /// Writes the remaining lines and ends the thread. Blocks for up to two seconds if the disk is slow.
    package func stop() {
        isStopping.store(true, ordering: .relaxed)
        stopping.signal()
        wake.signal()
        _ = ended.wait(timeout: .now() + Self.stopTimeout)
    }
}

extension AccessLog {
    /// Starts the access log; nil if `--access-log` is not set.
    package static func start(
        _ configuration: AccessLogConfiguration, _ logger: ServerLogger, leaving reserve: @autoclosure () -> LogReserve
    ) -> AccessLog? {
        guard configuration.isEnabled else { return nil }
        let file = AccessLogFile(path: configuration.path, configuration.rotation, leaving: reserve())
        return AccessLog(path: configuration.path, logger) { file.write($0) }
    }

    package var counts: AccessLogMeter.Counts { meter.all }

    /// Makes the observer for one event loop.
    package func observer(of verbs: Set<AccessLogVerb>) -> any CallObserver { AccessLogObserver(queue, verbs) }
}

/// The file, which only the thread of the access log uses.
final class AccessLogFile: Sendable {
    private let file: Mutex<RotatingLogFile>
    private let reserve: LogReserve

    init(path: String, _ rotation: LogRotation, leaving reserve: LogReserve = LogReserve()) {
        self.reserve = reserve
        file = Mutex(RotatingLogFile(path: path, rotation: rotation))
    }

    deinit { file.withLock { $0.close() } }

    func write(_ bytes: [UInt8]) -> LogWriteFailure? {
        file.withLock { file in
            file.closeIfMoved()
            return file.write(bytes, clock: .system, leaving: reserve)
        }
    }
}

/// Passes the selected calls of one event loop to the access log.
final class AccessLogObserver: CallObserver {
    private let queue: AccessLogQueue
    /// Whether the calls of each RPC are logged, by the RPC's number.
    private let isLogged: [Bool]

    init(_ queue: AccessLogQueue, _ verbs: Set<AccessLogVerb>) {
        self.queue = queue
        isLogged = RPC.allCases.map { verbs.contains($0.accessLogVerb) }
    }

    func observes(_ rpc: RPC) -> Bool { isLogged[rpc.rawValue] }

    func finished(_ call: FinishedCall) {
        if observes(call.rpc) { queue.add(LoggedCall(call)) }
    }

    /// A watch gets a line when it begins, because it may last for weeks, and a stream may have thousands of them.
    func received(_ request: StreamRequest) {
        if request.rpc == .watch, observes(.watch) { queue.add(LoggedCall(request)) }
    }
}

extension RPC {
    /// The kind of call for `--access-log-verbs`.
    var accessLogVerb: AccessLogVerb {
        let service = definition.service
        switch service {
        case "etcdserverpb.Auth": return .auth
        // Revoking a lease deletes its keys.
        case "etcdserverpb.Lease": return self == .leaseRevoke ? .write : .lease
        // A snapshot contains all keys and values, so it matters who has read one.
        case "etcdserverpb.Cluster", "etcdserverpb.Maintenance": return effect == .read && self != .snapshot ? .status : .cluster
        default: break
        }
        // Health and reflection, and the figures for `etcdctl top`.
        if service.hasPrefix("grpc.") || service == "swiftetcd.Usage" { return .status }
        switch effect {
        case .read, .query: return .read
        case .observation: return .watch
        case .replicated, .change: return .write
        }
    }
}
