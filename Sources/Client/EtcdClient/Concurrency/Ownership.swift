// The result of obtaining a lock or winning an election.

/// Proof that a session holds a lock, or that it is the leader of an election.
public struct Ownership: Sendable {
    /// The key with which the session holds the lock or the leadership.
    public let key: String
    /// The revision at which the key was created. Later owners have a higher one, so that it can serve as a fencing token.
    public let revision: Int64
    package let header: ResponseHeader
    /// Keeps the session from being released, because the ownership would end with it.
    private let session: Session

    init(_ position: QueuePosition, of session: Session) {
        self.session = session
        key = position.key
        revision = position.revision
        header = position.header
    }

    /// A condition for transactions, which holds as long as the session has the lock or the leadership.
    public var isHeld: Transaction.Condition { .createRevision(of: key, equals: revision) }

    var position: QueuePosition { QueuePosition(key: key, revision: revision, header: header) }

    /// Asks the cluster whether the key still exists. If it does, the ownership was never interrupted.
    /// - Returns: the revision of the store; nil if the ownership is lost.
    package func confirm() async throws(ClientError) -> Int64? {
        let result = try await session.client.get(GetRequest(.key(key)))
        return result.pairs.first?.createRevision == revision ? result.header.revision : nil
    }

    /// Returns when the key is deleted, by the end of the lease or by anybody.
    package func waitUntilDeleted() async throws(ClientError) {
        // The wait also ends at a compaction, so the key is read again.
        while let revision = try await confirm() {
            try await session.client.waitForDeletion(of: key.bytes, from: revision + 1)
        }
    }
}
