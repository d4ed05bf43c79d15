// The errors of the store.

package import EtcdBBolt
package import EtcdBase

package enum MVCCError: Error, Sendable, Equatable {
    /// The revision has been compacted.
    case compacted
    /// The revision is higher than the current one.
    case futureRevision
    /// The database file cannot be read.
    case backend(BBoltError)
    /// A row that the index refers to is missing in the database file, malformed, or does not match its checksum.
    case corruptRow(Revision)
    /// The read examines more than its `ReadCost` allows.
    case costExceeded
    /// The response needs at least this much memory, which is more than its `ResponseAllowance`.
    case exceedsMemory(bytes: Int)
    /// The read needs a page from the disk, and its view does not wait for that.
    case notInMemory

    init(_ error: BBoltError) {
        if case .notInMemory = error { self = .notInMemory } else { self = .backend(error) }
    }

    /// Whether the file has other contents than were written.
    package var isDamage: Bool {
        switch self {
        case .corruptRow, .backend(.corrupt), .backend(.changed): true
        default: false
        }
    }
}

func onBackend<R>(_ body: () throws(BBoltError) -> R) throws(MVCCError) -> R {
    do throws(BBoltError) { return try body() } catch { throw MVCCError(error) }
}
