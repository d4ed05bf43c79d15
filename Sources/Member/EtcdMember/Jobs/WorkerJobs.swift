// Passes the services' work for other threads to the host, and the results back to the services.

import EtcdBase

/// The host takes the requests, and reports each result with the token of its request.
final class WorkerJobs {
    struct Requests {
        var jobs: [(UInt64, Job)] = []
        /// Requests for a reader of the database that contains everything applied so far.
        var databaseReaders: [UInt64] = []
        var defragmentations: [UInt64] = []
    }

    private var lastToken: UInt64 = 1
    private var running: [UInt64: (caller: CallerName, continuation: JobContinuation)] = [:]
    private var flushes: [UInt64: FlushContinuation] = [:]
    private var requests = Requests()
    private let processorUsage: ProcessorUsage

    init(_ processorUsage: ProcessorUsage) { self.processorUsage = processorUsage }

    private func newToken() -> UInt64 {
        lastToken += 1
        return lastToken
    }

    /// Runs a job on another thread.
    /// - Parameter caller: the client for which the job's processor time counts; unknown if the job serves several or none.
    func run(_ job: Job, for caller: CallerName = .unknown, then continuation: JobContinuation) {
        let token = newToken()
        running[token] = (caller, continuation)
        requests.jobs.append((token, job))
    }

    /// Requests a reader of the database that contains everything applied so far.
    func flush(then continuation: FlushContinuation) {
        let token = newToken()
        flushes[token] = continuation
        requests.databaseReaders.append(token)
    }

    /// Defragments the database file.
    /// - Returns: the token with which the host reports the end.
    func defragment() -> UInt64 {
        let token = newToken()
        requests.defragmentations.append(token)
        return token
    }

    var hasRequests: Bool { !requests.jobs.isEmpty || !requests.databaseReaders.isEmpty || !requests.defragmentations.isEmpty }

    func takeRequests() -> Requests {
        var taken = Requests()
        swap(&taken, &requests)
        return taken
    }

    /// Removes and returns the continuation of a job; nil if the member has stopped.
    /// - Parameter nanoseconds: the processor time of the job.
    func finished(_ token: UInt64, nanoseconds: UInt64 = 0) -> JobContinuation? {
        guard let (caller, continuation) = running.removeValue(forKey: token) else { return nil }
        processorUsage.add(nanoseconds, to: caller)
        return continuation
    }

    func flushed(_ token: UInt64) -> FlushContinuation? { flushes.removeValue(forKey: token) }

    /// Removes and returns the clients whose snapshots wait for the database.
    func takeWaitingSnapshots() -> [any ResponseWriter] {
        flushes.keys.sorted().compactMap { token in
            guard case .snapshot(let writer) = flushes[token] else { return nil }
            flushes[token] = nil
            return writer
        }
    }

    /// Drops the continuations, so that later results are ignored.
    func stop() { (running, flushes) = ([:], [:]) }
}
