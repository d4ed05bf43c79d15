// Reads the file of `--client-limits` whenever it changes. A thread of its own does this, because the file may be on a network.

import EtcdBase
import EtcdFileIO
import EtcdMember
import EtcdServerConfiguration
import EtcdServerLog
import EtcdThreads
import NIOCore
import Synchronization

final class ClientLimitsReader: Sendable {
    /// The time between two looks at the file.
    static let interval = TimeAmount.seconds(5)

    private let path: String
    private let logger: ServerLogger
    private let isAtWork = Flag()
    /// Whether the limits in use have rules.
    private let hasRules = Flag()
    private typealias Outcome = Result<ClientLimits, ClientLimits.Problem>
    /// What came of the last look at the file.
    private let last = Mutex<Outcome?>(nil)
    private let changed: @Sendable (ClientLimits) -> Void

    /// - Parameter changed: gets the new limits, on the reader's thread.
    init(_ path: String, _ logger: ServerLogger, changed: @escaping @Sendable (ClientLimits) -> Void) {
        self.path = path
        self.logger = logger
        self.changed = changed
    }

    /// Reads the file on another thread, unless that thread is still busy. Never blocks.
    func read() {
        guard isAtWork.take() else { return }
        let hasBegun = startThreadIfPossible(named: "etcd-limits") { [self] in
            look()
            isAtWork.clear()
        }
        if !hasBegun { isAtWork.clear() }
    }

    /// Reads the whole file, because the time of its last change is not reliable on all file systems.
    func look() {
        do throws(ClientLimits.Problem) {
            // A file is empty for a moment while it is rewritten, and for longer if the disk is full.
            use(try ClientLimits(path: path, mayBeEmpty: !hasRules.isSet) { try POSIXFileSystem().read($0) })
        } catch {
            // The old limits stay.
            guard isNew(.failure(error)) else { return }
            logger.error("failed to read client limits; the old ones stay", [.string("path", path), .error(error.sentence)])
        }
    }

    /// Passes the limits on unless they are those of the last look.
    func use(_ limits: ClientLimits) {
        guard isNew(.success(limits)) else { return }
        logger.info("read client limits", [.string("path", path), .int("rules", limits.rules.count)])
        if limits.rules.isEmpty { hasRules.clear() } else { hasRules.set() }
        changed(limits)
    }

    private func isNew(_ outcome: Outcome) -> Bool {
        last.withLock { last in
            defer { last = outcome }
            return last != outcome
        }
    }
}

extension MemberHost {
    /// Uses the limits of `--client-limits`, and those in the file whenever it changes.
    func startClientLimits() {
        let path = configuration.requests.clientLimitsFile
        if path.isEmpty { return }
        let (loop, host) = (eventLoop, NIOLoopBound(self, eventLoop: eventLoop))
        let reader = ClientLimitsReader(path, logger) { limits in
            loop.execute {
                host.value.post(.limitsChanged(limits))
                host.value.clientLoops.use(limits)
            }
        }
        reader.use(configuration.requests.clientLimits)
        schedule.every(ClientLimitsReader.interval) { reader.read() }
    }
}
