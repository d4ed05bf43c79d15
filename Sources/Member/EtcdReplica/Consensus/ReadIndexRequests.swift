// Decides when Raft is asked for a read index, and which reads an answer serves.
//
// Invariant: a read is served only by the answer to a request that was sent after it had arrived.

import EtcdBase

struct ReadIndexRequests {
    /// With one request at a time, a read would first wait for the round trips of the one before. Each costs a round of heartbeats.
    private static let openMax: Int = 4
    /// After so long without an answer, the requests count as lost.
    private static let retryDelay: Duration = .milliseconds(500)

    /// The reads that have arrived since the last request.
    private var waiting: [ReadIndexID] = []
    /// The other reads, oldest first, with the number of the first request after their arrival.
    private var open: [(number: UInt64, reads: [ReadIndexID])] = []
    private let firstContext: UInt64
    private var sentCount: UInt64 = 0
    private var sentAt: Instant = Instant(nanoseconds: 0)

    init(firstContext: UInt64) { self.firstContext = firstContext }

    mutating func add(_ read: ReadIndexID) { waiting.append(read) }

    var openCount: Int { open.count }
    var canSend: Bool { !waiting.isEmpty && open.count < Self.openMax }

    /// The context of a request for all reads that wait; nil if none is to be sent now.
    mutating func send(now: Instant) -> Bytes? {
        guard canSend else { return nil }
        open.append((sentCount, exchange(&waiting, with: [])))
        return nextContext(now)
    }

    /// The context of a request in place of lost ones; nil if none is due. It is a new one, because a leader of Go etcd 3.5 would take
    /// late responses to its earlier heartbeats for a confirmation.
    mutating func retry(now: Instant) -> Bytes? {
        !open.isEmpty && now - sentAt >= Self.retryDelay ? nextContext(now) : nil
    }

    private mutating func nextContext(_ now: Instant) -> Bytes {
        let context = firstContext &+ sentCount
        sentCount += 1
        sentAt = now
        // The buffer is copied before the closure returns.
        return withUnsafeBytes(of: context.bigEndian) { Bytes(copying: $0) }
    }

    /// Removes the reads of the answered request, and those of all earlier ones.
    mutating func takeServed(by context: Bytes) -> [ReadIndexID] {
        guard context.count == MemoryLayout<UInt64>.size else { return [] }
        let answered = (0..<context.count).reduce(0) { $0 << 8 | UInt64(context[$1]) } &- firstContext
        // The answer may be meant for an earlier run of this member.
        guard answered < sentCount else { return [] }
        return take(open.count { $0.number <= answered })
    }

    /// Removes the reads of all requests that have no answer yet.
    mutating func takeOpen() -> [ReadIndexID] { take(open.count) }

    private mutating func take(_ count: Int) -> [ReadIndexID] {
        defer { open.removeFirst(count) }
        return open.prefix(count).flatMap(\.reads)
    }
}
