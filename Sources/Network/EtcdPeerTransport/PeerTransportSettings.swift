// How this member identifies itself to the others, and its timeouts. The default durations are etcd's; tests use shorter ones.

import EtcdAdmission
package import EtcdBase
import EtcdRaftMessages
package import NIOCore

/// It has more than 15 properties because tests shorten each timeout by itself.
package struct PeerTransportSettings: Sendable {
    package var localID: MemberID
    package var clusterID: ClusterID
    /// Requests that name another origin are refused. Nil if it is unknown.
    package var origin: ClusterOrigin?
    package var serverVersion: SemanticVersion = .server
    package var minimumClusterVersion: SemanticVersion = .minimumCluster
    /// The member's advertised peer URLs, so that members that do not know it yet can respond.
    package var peerURLs: [String]
    /// What the member tells each peer that connects. The transport does not interpret it.
    package var role = ""
    /// The time limit for opening a connection.
    package var dialTimeout: TimeAmount = .seconds(5)
    /// The local address of connections to peers; nil for the system's choice.
    package var localAddress: SocketAddress?
    /// `--raft-read-timeout`: a stream is closed if nothing has arrived on it for this long.
    package var readTimeout: TimeAmount = .seconds(5)
    /// `--raft-write-timeout`: a stream is closed if its connection has taken no data for this long.
    package var writeTimeout: TimeAmount = .seconds(5)
    /// The time between two attempts to open a stream.
    package var retryInterval: TimeAmount = .milliseconds(100)
    /// The time limit for posting a message, including the response.
    package var postTimeout: TimeAmount = .seconds(30)
    /// A snapshot has failed if none of its bytes could be sent for this long, or if the receiver does not respond for this
    /// long.
    package var snapshotStallMax: TimeAmount = .minutes(5)
    /// The sender of a snapshot gives up its connection if none of its bytes could be sent for this long, and the receiver does not
    /// respond to a probe either.
    package var snapshotCheckAfter: TimeAmount = .seconds(30)
    /// How long the sender of a snapshot tries to continue after its connection broke.
    package var snapshotResumeMax: TimeAmount = .seconds(30)
    /// The time between two reports of a peer's probes in the log while the peer is unhealthy. Also the time until the first
    /// report.
    package var probeReportInterval: TimeAmount = .seconds(5)
    /// The time between two reports of a peer's probes while the peer is healthy.
    package var probeQuietInterval: TimeAmount = .seconds(30)
    /// The entries that may wait for one route to a peer.
    package var queueBytesMax: Int = PoolSizes().peerQueue

    package init(localID: MemberID, clusterID: ClusterID, peerURLs: [String]) {
        self.localID = localID
        self.clusterID = clusterID
        self.peerURLs = peerURLs
    }

    /// A stream sends three heartbeats in each read timeout, so that one may get lost.
    var heartbeatInterval: TimeAmount { .nanoseconds(max(1, readTimeout.nanoseconds / 3)) }

    /// The time between two probes of a peer: one second less than the read timeout, or half the read timeout if that is at most
    /// two seconds.
    var probeInterval: TimeAmount {
        let second = TimeAmount.seconds(1)
        return readTimeout > second * 2 ? readTimeout - second : .nanoseconds(max(1, readTimeout.nanoseconds / 2))
    }
}

/// etcd's limits for queues and for received data.
enum PeerLimit {
    /// How many messages may wait for one stream.
    static let streamMessages = 4096
    /// How many messages may wait to be sent to a peer in POST requests.
    static let pipelineMessages = 64
    /// How many POST requests with messages a peer gets at a time.
    static let pipelineWorkers = 4
    /// Encoded messages are handed to the channel whenever they reach this size, in bytes.
    static let encodeBytes = 256 << 10
    /// When a stream's channel buffers more than `streamBufferHigh` bytes, further messages wait in the queue, which
    /// `streamMessages` limits. They continue when the channel buffers fewer than `streamBufferLow` bytes.
    static let streamBufferLow = 256 << 10
    static let streamBufferHigh = 1 << 20
    /// After writing this many bytes, a stream pauses until the event loop has served its other connections. Otherwise a follower that
    /// catches up could delay heartbeats: it may need hundreds of megabytes, and encrypting them takes most of a second.
    static let streamBurst = 1 << 20
    /// The length of this pause. It is not 0, because the event loop serves its sockets only when no task is due.
    static let streamPause = TimeAmount.microseconds(100)
    /// A snapshot is read and sent in pieces of this size.
    static let snapshotChunk = 256 << 10
    /// How many unsent bytes of a snapshot the sender's operating system may hold.
    static let snapshotUnsent = 128 << 10
    /// How many bytes of a snapshot may wait for the disk before the sender is paused.
    static let snapshotWaiting = 1 << 20
    /// How long the received part of a snapshot is kept after its connection broke. Senders give up earlier.
    static let snapshotKept = TimeAmount.seconds(60)
    /// The largest Raft message with a snapshot, in bytes. The database follows it and does not count.
    static let snapshotEnvelope: UInt64 = 64 << 20
    /// The limit for all unfinished request bodies together. Only a posted message with a huge entry comes near it.
    static let unfinishedBodies = Int(peerStreamItemSizeMax)
    /// The largest body of a request that is not Raft traffic.
    static let requestBody = 1 << 20
    /// The largest body of an error response.
    static let errorBody = 4 << 10
    /// How many unknown senders are remembered with their URLs.
    static let remotes = 64
}
