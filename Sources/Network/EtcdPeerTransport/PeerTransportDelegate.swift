// The transport's interface to its member. All methods are called on the transport's event loop.

package import EtcdBase
package import EtcdRaftMessages
package import NIOCore

package protocol PeerTransportDelegate: AnyObject {
    /// Receives the messages that arrived in one read of one connection. Messages of kinds that only this member itself may create
    /// are left out.
    func receive(_ messages: [Message])
    /// A message to the peer was lost.
    func reportUnreachable(_ id: MemberID)
    /// The streams from the peer have ended, and it has refused a new connection, as after a crash. Called once for each such end.
    func reportRefusal(_ id: MemberID)
    /// The transfer of a snapshot has ended.
    func reportSnapshot(_ id: MemberID, succeeded: Bool)
    /// Whether the member has been removed from the cluster, for good.
    func isRemoved(_ id: MemberID) -> Bool
    /// A peer says that this member itself has been removed. Called for each such response.
    func localMemberWasRemoved()
    /// Opens the destination for the database of an incoming snapshot.
    func openSnapshotSink(for message: Message) throws -> any SnapshotSink
    /// Handles the requests on the peer port that are not Raft traffic: `/members`, `/version`, `/leases`, ….
    func handle(_ request: PeerRequest, reply: PeerReply)
    func log(_ line: PeerLogLine)
    func observe(_ measurement: PeerMeasurement)
}

/// Provides the database that is sent with a snapshot message.
package protocol SnapshotSource: AnyObject {
    /// The exact number of bytes that `next` will return in total.
    var sizeBytes: UInt64 { get }
    /// The next piece, of at most `bytesMax` bytes; nil at the end. The future may be completed on any thread. The transport
    /// requests one piece at a time.
    func next(bytesMax: Int) -> EventLoopFuture<ByteBuffer?>
    /// Continues with the piece at this offset. Not called while a piece is being read.
    func seek(to offset: UInt64)
    /// The transport needs no more pieces. Called once.
    func close()
}

/// Stores the database that comes with a snapshot message. Methods are called in order; futures may be completed on any thread.
package protocol SnapshotSink: AnyObject {
    func write(_ bytes: ByteBuffer) -> EventLoopFuture<Void>
    /// The database is complete. Succeeds when the file is durable under its final name. Only then does Raft get the message.
    func finish() -> EventLoopFuture<Void>
    /// Removes everything that was written. Called if the transfer ends before `finish`, or after `finish` has failed.
    func cancel()
}

/// Durations for the metrics page, in seconds.
package enum PeerMeasurement: Sendable, Hashable {
    case roundTrip(to: MemberID, Double)
    case snapshotSent(to: MemberID, Double)
    case snapshotReceived(from: MemberID, Double)
}

/// A line for the log. The transport has no logger of its own, because the logging module belongs to a higher layer.
package struct PeerLogLine: Sendable {
    package enum Level: Sendable { case debug, info, warning, error }

    package enum Value: Sendable {
        case text(String)
        case number(UInt64)
        case bool(Bool)
        case seconds(Double)
        case texts([String])
    }

    package var level: Level
    package var message: String
    package var fields: [(key: String, value: Value)]

    init(_ level: Level, _ message: String, _ fields: KeyValuePairs<String, Value>) {
        self.level = level
        self.message = message
        self.fields = fields.map { ($0.key, $0.value) }
    }
}

extension PeerLogLine.Value {
    static func id(_ id: UInt64) -> Self { .text(hexadecimal(id)) }
}

/// Counts the traffic between this member and another one since the start.
package struct PeerCounters: Sendable, Hashable {
    package var sentBytes: UInt64 = 0
    package var receivedBytes: UInt64 = 0
    package var sentFailures: UInt64 = 0
    package var receivedFailures: UInt64 = 0
    package var disconnects: UInt64 = 0
    package var snapshotsSent: UInt64 = 0
    package var snapshotSendFailures: UInt64 = 0
    package var snapshotsBeingSent: UInt64 = 0
    package var snapshotsReceived: UInt64 = 0
    package var snapshotReceiveFailures: UInt64 = 0
    package var snapshotsBeingReceived: UInt64 = 0
    /// How many append messages were sent to the member.
    package var appendsSent: UInt64 = 0
}
