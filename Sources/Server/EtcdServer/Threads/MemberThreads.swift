// The threads that work for a member: one for the log, one for commits to the database, and those for each kind of job.

import Dispatch
import EtcdAdmission
import EtcdBBolt
import EtcdBackend
import EtcdBase
import EtcdMember
import EtcdReplica
import EtcdServerConfiguration
import EtcdThreads
import NIOCore
import Synchronization

/// Messages of other threads to the member's event loop.
enum LoopMessage: Sendable {
    /// - Parameter requests: how many requests the log's thread has carried out.
    case log(LogResult, requests: Int)
    case committed([CommitReply], [CommitTimes], seconds: Double)
    indirect case job(UInt64, JobResult, seconds: Double, processorNanoseconds: UInt64)
    /// Requests and other events of clients, with the number of the event loop that they come from.
    case clients(loop: Int, [ClientEvent])
    /// Writing the WAL or the database failed, and the member must stop.
    case failed(String)
}

/// The replies to a batch of requests that is now durable, how long the batch took, and how many bytes were written to the WAL
/// since the start.
typealias LogResult = (replies: [LogReply], seconds: Double, bytesWritten: UInt64, hasEntries: Bool)

/// Owns a member's threads and the files that they write. Their results arrive in `inbox`.
final class MemberThreads: Sendable {
    let inbox: Mailbox<LoopMessage>
    let diskMeter: DiskMeter
    /// The file with which the next start need not read the whole database.
    let keyIndexFile: KeyIndexFile?
    private let logThread: WriterThread<LogRequest>
    private let commitThread: WriterThread<CommitRequest>
    /// Set when `stop` waits for the jobs under way. They pause no more then.
    let isStopping = Flag()
    /// Set while background work should give its views of the key index back soon, or while a client waits for a compaction.
    let hurries: Flag = Flag()
    /// Nil unless batches are being written. Other work of that thread may take any time.
    private let commitBegun: SharedInstant = SharedInstant()
    private let hasLogFailed: Flag = Flag()
    /// Set when no client uses memory any more.
    private let isClosing: Flag = Flag()
    private let earlySyncs: EarlySyncs?
    private let workers: [JobKind: WorkerThreads<(UInt64, Job)>]
    private let walWriter: Guarded<WALWriter>
    private let backendWriter: Guarded<BackendWriter>

    /// Starts the threads.
    init(
        log walWriter: Guarded<WALWriter>, commit backendWriter: Guarded<BackendWriter>, authenticator: Authenticator,
        diskMeter: DiskMeter, commitBytesMax: Int = PoolSizes().commit, passwordChecks: Int = 1, hasMemoryLimit: Bool = false,
        inbox: Mailbox<LoopMessage>
    ) {
        self.inbox = inbox
        self.diskMeter = diskMeter
        self.walWriter = walWriter
        self.backendWriter = backendWriter
        keyIndexFile = backendWriter.use { (writer: inout BackendWriter) in writer.keyIndexFile }
        earlySyncs = backendWriter.use { (writer: inout BackendWriter) in writer.options.earlySyncs }
        let linger = DispatchTimeInterval.nanoseconds(Int(LogRequestQueue.delayMax.nanoseconds))
        logThread = WriterThread(name: "etcd-log", linger: linger, isUrgent: \.isUrgent) { [hasLogFailed] batch in
            do {
                let result = try walWriter.use { (writer: inout WALWriter) in try writer.receive(batch, measuredBy: diskMeter) }
                inbox.post(.log(result ?? ([], 0, 0, false), requests: batch.count), wakes: batch.contains(where: \.isUrgent))
                walWriter.use { (writer: inout WALWriter) in
                    writer.prepareNextSegment()
                    diskMeter.needsSegment.store(writer.needsSegment, ordering: .relaxed)
                }
                return true
            } catch {
                hasLogFailed.set()
                inbox.post(.failed("failed to write the WAL: \(error)"))
                return false
            }
        }
        commitThread = WriterThread(name: "etcd-commit") { [commitBegun, isClosing] batch in
            do {
                var parts = CommitRequest.parts(of: batch, bytesMax: commitBytesMax)
                batch = []
                while !parts.isEmpty {
                    // Frees each part when it is written, because the member then accepts new writes in its place. A stop must not
                    // wait for the syncs of many parts.
                    let part = isClosing.isSet ? exchange(&parts, with: []).flatMap { $0 } : parts.removeFirst()
                    let begun = DispatchTime.now().uptimeNanoseconds
                    commitBegun.value = part.allSatisfy(\.isRoutine) ? HostClock.now() : nil
                    defer { commitBegun.value = nil }
                    let stopwatch = CommitStopwatch()
                    let replies = try backendWriter.use { (writer: inout BackendWriter) in
                        try writer.receive(part, reached: stopwatch.reached)
                    }
                    diskMeter.uncommittedBytes.subtract(Self.rowBytes(part), ordering: .relaxed)
                    inbox.post(.committed(replies ?? [], stopwatch.commits, seconds: secondsSince(begun)))
                }
                return true
            } catch {
                inbox.post(.failed("failed to commit to the backend: \(error)"))
                return false
            }
        }
        let kinds = JobKind.allCases.map { [isStopping, hurries] kind in
            let threads = WorkerThreads<(UInt64, Job)>(
                name: kind.threadName, count: kind.threadCount(passwordChecks: passwordChecks),
                isUrgent: kind.isUrgent || hasMemoryLimit && kind.keepsOldViews, stackBytes: kind.stackBytes
            ) { token, job in
                if job.needsMuchMemory { FreeMemory.giveBackAll() }
                let (begun, used) = (DispatchTime.now().uptimeNanoseconds, threadProcessorNanoseconds())
                let pace: BackgroundPace? =
                    kind == .compaction
                    ? BackgroundPace(pauseFactor: Limits.compactionPausePerWork, until: isStopping, unless: hurries) : nil
                let result = job.run(authenticator) { pace?.pause() }
                inbox.post(.job(token, result, seconds: secondsSince(begun), processorNanoseconds: threadProcessorNanoseconds() - used))
            }
            return (kind, threads)
        }
        workers = Dictionary(uniqueKeysWithValues: kinds)
    }

    /// See `HostTimes.databaseWait`.
    var databaseWait: Duration {
        guard let begun = commitBegun.value else { return .zero }
        let since: Instant = max(begun, diskMeter.databaseProgressed.value ?? begun)
        return HostClock.now() - since
    }

    func post(_ requests: [LogRequest]) { logThread.post(contentsOf: requests) }

    func post(_ requests: [CommitRequest]) {
        diskMeter.uncommittedBytes.add(Self.rowBytes(requests), ordering: .relaxed)
        commitThread.post(contentsOf: requests)
    }

    private static func rowBytes(_ requests: [CommitRequest]) -> Int {
        requests.reduce(0) { bytes, request in
            if case .commit(let batch) = request { bytes + batch.rowBytes } else { bytes }
        }
    }

    /// - Parameter token: returned with the job's result.
    func post(_ job: Job, token: UInt64) { workers[job.kind]?.post((token, job)) }

    /// Carries out requests to the log on the calling thread, which waits for the disk.
    /// - Returns: nil if the log's thread is using the WAL. The requests are then not carried out.
    func writeInline(_ requests: [LogRequest]) throws -> LogResult? {
        try walWriter.useIfFree { (writer: inout WALWriter) in try writer.receive(requests, measuredBy: diskMeter) }
    }

    /// Waits until all requests to the log and the database are carried out, then closes their files. Drops waiting jobs.
    /// - Parameters:
    ///   - last: changes whose entries the log may not have yet.
    ///   - waitsForJobs: whether to wait for jobs under way, which read the database. Must be true if the process goes on: the next
    ///     member with this database may truncate the file, and a read behind its end would be a SIGBUS.
    ///   - finish: called with the backend writer before the database is closed.
    func stop(committing last: [CommitRequest] = [], waitsForJobs: Bool = false, finish: (borrowing BackendWriter) -> Void = { _ in }) {
        inbox.close()
        isClosing.set()
        earlySyncs?.end()
        for threads in workers.values { threads.stop() }
        logThread.stop()
        if !hasLogFailed.isSet { post(last) }
        commitThread.stop()
        if let writer = walWriter.take() { try? writer.close() }
        if let writer = backendWriter.take() {
            finish(writer)
            if waitsForJobs {
                isStopping.set()
                for threads in workers.values { threads.waitForEnd() }
            }
            writer.close()
        }
    }
}

final class SharedInstant: Sendable {
    private let stored: Mutex<Instant?> = Mutex(nil)

    var value: Instant? {
        get { stored.withLock { $0 } }
        set { stored.withLock { $0 = newValue } }
    }
}

extension CommitRequest {
    fileprivate var isRoutine: Bool {
        switch self {
        case .defragment, .install, .repair: false
        default: true
        }
    }
}

private func secondsSince(_ begun: UInt64) -> Double { Double(DispatchTime.now().uptimeNanoseconds - begun) / 1e9 }

extension WALWriter {
    fileprivate mutating func receive(_ batch: [LogRequest], measuredBy meter: DiskMeter) throws -> LogResult {
        meter.begins()
        let begun = DispatchTime.now().uptimeNanoseconds
        let replies = try receive(batch)
        return (replies, secondsSince(begun), bytesWritten, batch.contains(where: \.hasEntries))
    }
}

extension JobKind {
    /// An entry may have hundreds of nested messages, and a member that cannot decode it would never start again.
    fileprivate var stackBytes: Int { self == .entry ? 8 << 20 : 1 << 20 }

    /// With a low priority, a login on a busy machine takes longer than clients wait for their connection. The number of threads
    /// limits what a flood of passwords gets.
    fileprivate var isUrgent: Bool { self == .entry || self == .log || self == .password }

    /// Under a limit of memory, writes may have to wait for these views. A thread cannot raise its priority again.
    fileprivate var keepsOldViews: Bool { self == .hash || self == .compaction || self == .check }

    fileprivate var threadName: String {
        switch self {
        case .read: "etcd-reads"
        case .smallRead: "etcd-disk-reads"
        case .hash: "etcd-hashes"
        case .compaction: "etcd-compaction"
        case .check: "etcd-check"
        case .password: "etcd-passwords"
        case .token: "etcd-tokens"
        case .request: "etcd-requests"
        case .entry: "etcd-entries"
        case .log: "etcd-log-reads"
        }
    }

    fileprivate func threadCount(passwordChecks: Int) -> Int {
        switch self {
        // There are several threads, so that a long read does not delay the reads of other clients.
        case .read: max(2, min(Processors.usable, 4))
        // Small reads mostly wait for the disk, which serves several of them at a time. The number of cores therefore does not
        // matter.
        case .smallRead: 4
        case .password: passwordChecks
        default: 1
        }
    }
}
