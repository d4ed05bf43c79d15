// The leader's side of a snapshot: Raft requests one, everything applied is written to the database, the database is pinned in
// that state, and message and database are sent together.

package import EtcdBBolt
import EtcdBackend
import EtcdBase
package import EtcdMVCC
package import EtcdRaftMessages

/// A snapshot that is ready to be sent: the message and its database. The host must always report the end with
/// `reportSnapshot`, because the log is kept for the follower until then, and for a while afterwards.
package struct OutgoingSnapshot: Sendable {
    package var message: Message
    /// Reads the database at exactly the message's index.
    package var reader: ReadTransaction
    /// Checks this state of the database. Only a sound one may be sent.
    package var check: StoreCheck

    package var database: DatabaseImage { DatabaseImage(of: reader) }
}

/// The snapshots that Raft has requested and whose end the host has not reported yet, and the followers that still need the entries
/// after their snapshot.
struct SnapshotSending: Sendable {
    /// How many snapshots are sent at the same time, as in etcd. Further ones are refused, and Raft requests them again later.
    static let inFlightMax = 16
    /// How long the log is kept for a follower that has received its snapshot, and acknowledges nothing new.
    private static let catchUpTime = Duration.seconds(30)

    /// Snapshots whose database is not pinned yet: Raft's messages, and the tokens of the requests to pin.
    private var waiting: [(token: UInt64, message: Message, check: StoreCheck)] = []
    private var handedOut: [MemberID] = []
    /// Followers that have received their snapshot, but not all entries after it. The log is kept for each until the given time.
    private var catchingUp: [MemberID: (until: Instant, match: LogIndex)] = [:]
    /// The log is kept for nobody once so many bytes were appended since the start; nil after that.
    private var appendedBytesMax: Int?
    var stalledMembers: [MemberID] = []
    private var nextToken: UInt64 = 1

    /// Whether a follower needs the entries after its snapshot.
    var needsLog: Bool { appendedBytesMax != nil && (!waiting.isEmpty || !handedOut.isEmpty || !catchingUp.isEmpty) }

    func isSending(to target: MemberID) -> Bool { handedOut.contains(target) || waiting.contains { $0.message.to == target } }

    /// - Parameter check: for the store at the message's index.
    /// - Returns: the token for the backend writer; nil if there are too many snapshots already.
    mutating func begin(_ message: Message, _ check: StoreCheck, keepsLogUntil appendedBytes: Int) -> UInt64? {
        guard waiting.count + handedOut.count < Self.inFlightMax else { return nil }
        if !needsLog { (appendedBytesMax, catchingUp) = (appendedBytes, [:]) }
        let token = nextToken
        nextToken += 1
        waiting.append((token, message, check))
        return token
    }

    mutating func pinned(_ token: UInt64, _ result: CommitResult) -> OutgoingSnapshot? {
        guard let position = waiting.firstIndex(where: { $0.token == token }) else { return nil }
        var snapshot = OutgoingSnapshot(message: waiting[position].message, reader: result.reader, check: waiting[position].check)
        snapshot.check.use(result)
        waiting.remove(at: position)
        handedOut.append(snapshot.message.to)
        return snapshot
    }

    mutating func ended(_ target: MemberID, success: Bool, now: Instant) {
        if let position = handedOut.firstIndex(of: target) { handedOut.remove(at: position) }
        if success { catchingUp[target] = (now + Self.catchUpTime, 0) }
    }

    mutating func stopKeepingLog() { appendedBytesMax = nil }

    /// Forgets the followers that have caught up or have taken too long.
    mutating func forgetReceivers(now: Instant, caughtUpAt index: LogIndex, appendedBytes: Int, match: (MemberID) -> LogIndex?) {
        if appendedBytes > appendedBytesMax ?? .max { appendedBytesMax = nil }
        for (id, known) in catchingUp {
            let current = match(id) ?? .max
            let until = current > known.match ? now + Self.catchUpTime : known.until
            catchingUp[id] = current < index && until > now ? (until, current) : nil
        }
    }

    /// Drops the snapshots whose database is not pinned yet.
    /// - Returns: the members that should have received the snapshots.
    mutating func abandonWaiting() -> [MemberID] {
        defer { waiting = [] }
        return waiting.map(\.message.to)
    }
}
