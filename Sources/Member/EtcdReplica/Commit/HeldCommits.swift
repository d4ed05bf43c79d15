// Keeps the database behind the log. A member applies what a quorum has stored, but a start needs each entry of the database in its own log.

import EtcdBackend
import EtcdBase

struct HeldCommits {
    /// A batch that is not durable yet, and all requests behind it.
    private var requests: [CommitRequest] = []

    var isEmpty: Bool { requests.isEmpty }

    /// - Parameter durable: as for the last call of `pass`.
    func checkInvariants(durable: LogIndex) throws(BrokenInvariant) {
        guard let first = requests.first else { return }
        let indexes = requests.compactMap(\.batchIndex)
        try invariant("Requests are held only behind a batch that is not durable.", first.batchIndex ?? 0 > durable)
        try invariant("Held batches are in the order of their entries.", indexes == indexes.sorted())
    }

    /// Replaces new requests with those that the backend writer may get now.
    mutating func pass(_ new: inout [CommitRequest], durable: LogIndex) {
        if new.isEmpty, requests.isEmpty { return }
        requests += new
        new = Array(requests.prefix { $0.batchIndex ?? 0 <= durable })
        requests.removeFirst(new.count)
    }

    /// For a state that a snapshot replaces. Its batches would hold up the installation.
    mutating func discardBatches(also new: inout [CommitRequest]) {
        new = (exchange(&requests, with: []) + new).filter { $0.batchIndex == nil }
    }
}

extension CommitRequest {
    fileprivate var batchIndex: LogIndex? { if case .commit(let batch) = self { batch.consistentIndex } else { nil } }
}
