// The finding about a store that fills the member's limit of memory.

package struct MemoryRoom: Sendable {
    package enum Refusal: Sendable { case newKeys, puts }

    private let parts: [(name: String, bytes: Int)]
    private let limitBytes: Int

    package init(indexBytes: Int, leaseBytes: Int, watcherBytes: Int, userBytes: Int, limitBytes: Int) {
        parts = [("key index", indexBytes), ("leases", leaseBytes), ("watchers", watcherBytes), ("users and roles", userBytes)]
        self.limitBytes = limitBytes
    }

    /// - Parameter revision: nil if a compaction has nothing to remove.
    package func finding(refusal: Refusal?, revision: Int64?) -> Finding {
        let detail: String = (parts + [("limit", limitBytes)]).map { "\($0.name) \($0.bytes >> 20) MiB" }.joined(separator: ", ")
        let cause: String =
            switch refusal {
            case nil: "its keys, leases and watchers will soon fill its memory limit"
            case .newKeys: "it refuses new keys without a lease, because its memory limit leaves no room for them"
            case .puts: "it refuses all puts and new leases, because its memory limit leaves no room for them"
            }
        return Finding(refusal == nil ? .memoryFilling : .memoryFull, cause: cause, detail: detail, Circumstances(revision: revision))
    }
}
