// Passes the services' work for other threads to the host, and the results back to the services.

import EtcdBBolt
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
    private var jobCallbacks: [UInt64: (caller: CallerName, finish: (JobResult) -> Void)] = [:]
    private var readerCallbacks: [UInt64: (ReadTransaction) -> Void] = [:]
    private var requests = Requests()
    private let processorUsage: ProcessorUsage

    init(_ processorUsage: ProcessorUsage) { self.processorUsage = processorUsage }

    private func newToken() -> UInt64 {
        lastToken += 1
        return lastToken
    }

    /// Runs a job on another thread.
    /// - Parameters:
    ///   - caller: the client for which the job's processor time counts; unknown if the job serves several or none.
    ///   - finish: gets the result; never runs if the member stops before.
    func run(_ job: Job, for caller: CallerName = .unknown, _ finish: @escaping (JobResult) -> Void) {
        let token = newToken()
        jobCallbacks[token] = (caller, finish)
        requests.jobs.append((token, job))
    }

    /// Passes `body` a reader of the database that contains everything applied so far.
    func whenFlushed(_ body: @escaping (ReadTransaction) -> Void) {
        let token = newToken()
        readerCallbacks[token] = body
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

    /// - Parameter nanoseconds: the processor time of the job.
    func finished(_ token: UInt64, _ result: JobResult, nanoseconds: UInt64 = 0) {
        guard let (caller, finish) = jobCallbacks.removeValue(forKey: token) else { return }
        processorUsage.add(nanoseconds, to: caller)
        finish(result)
    }

    func flushed(_ token: UInt64, _ reader: ReadTransaction) { readerCallbacks.removeValue(forKey: token)?(reader) }

    /// Drops the callbacks, so that later results are ignored.
    func stop() { (jobCallbacks, readerCallbacks) = ([:], [:]) }
}
