// Work that another thread does before an entry is applied, because the thread that applies entries also runs Raft. Later entries wait.
//
// The outcome of an entry does not depend on these jobs. A job for the disk only brings rows into memory, and the entry then reads
// them itself.

import EtcdBase
import EtcdMVCC
import EtcdMessages

package struct EntryJob: Sendable {
    enum Work: Sendable {
        /// Decodes an entry with very many fields.
        case decode(Bytes)
        /// Reads the rows for the next slice of comparisons.
        case loadComparedRows(TxnPath, StoreView, ReadCost)
        /// Reads the rows of keys whose value or lease is kept.
        case loadRows([Bytes], StoreView)
    }

    package struct Result: Sendable {
        /// The index of the entry.
        let index: LogIndex
        /// The decoded request; nil if the job has only read rows, or if the entry is malformed.
        var request: InternalRaftRequest?
    }

    let index: LogIndex
    let work: Work

    /// Does the work, which may wait for the disk. Errors are ignored, because the entry gets the same ones.
    package func run() -> Result {
        var result = Result(index: index)
        switch work {
        case .decode(let data): result.request = try? InternalRaftRequest(decoding: data)
        case .loadComparedRows(var path, let view, var cost): _ = try? path.advance(on: view, &cost)
        case .loadRows(let keys, let view): for key in keys { _ = try? view.pair(key) }
        }
        return result
    }
}

/// The state of the job that the current entry needs.
enum EntryJobState: Sendable {
    case none
    /// The host has not taken the job yet.
    case requested(EntryJob)
    case running(LogIndex)
    /// The entry's next slice does the work itself that the job has prepared, even if it has to wait for the disk again.
    case finished
}

extension StateMachine {
    /// Whether the current entry cannot continue before `jobFinished` is called.
    package var isWaitingForJob: Bool {
        switch progress.job {
        case .requested, .running: true
        case .none, .finished: false
        }
    }

    /// Returns the job that the current entry needs, once.
    package mutating func takeJob() -> EntryJob? {
        guard case .requested(let job) = progress.job else { return nil }
        progress.job = .running(job.index)
        return job
    }

    /// Lets the entry continue. The result is ignored if a leader's snapshot has replaced the state in the meantime.
    package mutating func jobFinished(_ result: EntryJob.Result) {
        guard case .running(result.index) = progress.job else { return }
        guard let request = result.request else { return progress.job = .finished }
        (progress.request, progress.job) = (request, .none)
    }

    /// Whether slow work is left to a job. It is not if a job has just prepared that work, so that the entry makes progress.
    var mayRequestJob: Bool { if case .none = progress.job { limits.usesJobs } else { false } }

    var hasFinishedJob: Bool { if case .finished = progress.job { true } else { false } }

    mutating func request(_ work: EntryJob.Work) { progress.job = .requested(EntryJob(index: progress.index, work: work)) }

    /// Whether a put keeps the value or the lease of its key, and a job should read them from the disk first.
    func needsJob(_ put: PutRequest) -> Bool {
        guard put.ignoreValue || put.ignoreLease, limits.usesJobs else { return false }
        return !view.isInMemory(put.key)
    }
}
