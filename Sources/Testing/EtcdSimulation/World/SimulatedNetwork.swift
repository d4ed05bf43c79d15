// The connections between members. As with etcd's streams, each member has two connections to each other member: one for appends
// and one for all other messages. Each connection delivers its bytes in order, but independently of the other. Bytes are lost only
// when their connection breaks.

import EtcdBase
import EtcdRaftMessages
import EtcdWireFormat

struct LinkID: Hashable, Comparable {
    var source: Int
    var target: Int
    var isForAppends: Bool

    static func < (left: LinkID, right: LinkID) -> Bool {
        (left.source, left.target, left.isForAppends ? 1 : 0) < (right.source, right.target, right.isForAppends ? 1 : 0)
    }
}

/// One connection, with the bytes that one end has written and the other has not read yet.
struct Link {
    /// Counts reconnects: bytes that were sent on an earlier connection never arrive.
    var epoch = 0
    var appendEncoder = AppendStreamEncoder()
    var appendDecoder: AppendStreamDecoder
    var messageDecoder = MessageStreamDecoder()
    var chunks: [Bytes] = []
    var lastArrival: VirtualTime = 0
    private let ends: (source: MemberID, target: MemberID)

    init(source: MemberID, target: MemberID) {
        ends = (source, target)
        appendDecoder = AppendStreamDecoder(local: target, remote: source)
    }

    mutating func reset() {
        epoch += 1
        chunks = []
        lastArrival = 0
        appendEncoder = AppendStreamEncoder()
        appendDecoder = AppendStreamDecoder(local: ends.target, remote: ends.source)
        messageDecoder = MessageStreamDecoder()
    }

    mutating func encode(_ message: Message, asAppend: Bool) {
        var writer = WireWriter()
        if asAppend {
            appendEncoder.encode(message, into: &writer)
        } else {
            MessageStreamEncoder().encode(message, into: &writer)
        }
        chunks.append(writer.bytes)
    }

    /// Removes and decodes the oldest chunk.
    mutating func decodeNext(asAppend: Bool) throws(PeerStreamError) -> [Message] {
        guard !chunks.isEmpty else { return [] }
        let chunk = chunks.removeFirst()
        var messages: [Message] = []
        if asAppend {
            chunk.withUnsafeBytes { appendDecoder.append($0) }
            while let message = try appendDecoder.next() { messages.append(message) }
        } else {
            chunk.withUnsafeBytes { messageDecoder.append($0) }
            while let message = try messageDecoder.next() { messages.append(message) }
        }
        return messages
    }
}

/// A snapshot in transit. Its message and its database are sent together, outside the streams.
struct SnapshotPost {
    var source: Int
    var sourceIncarnation: Int
    var target: Int
    var message: Bytes
    var database: Bytes
    var isDuplicate: Bool
    /// See `HarmMarks.isUnproven`.
    var isUnproven: Bool
}

/// What a firewall between a member and another one stops.
enum Firewall: CaseIterable {
    case connectionsOfOne
    /// Also the messages to that member.
    case oneDirection
    case everything
}

struct SimulatedNetwork {
    struct Direction: Hashable {
        var source: Int
        var target: Int
    }

    var links: [LinkID: Link] = [:]
    private var cut: Set<Direction> = []
    /// For each direction, the time before which nothing arrives.
    private var cloggedUntil: [Direction: VirtualTime] = [:]
    var posts: [Int: SnapshotPost] = [:]
    private var nextPost = 0
    var resetChance = 0.0
    var duplicateChance = 0.0
    private var slowness: UInt64 = 1
    var rng: SeededRandom

    init(rng: SeededRandom) {
        self.rng = rng
    }

    mutating func roll(_ chance: Double) -> Bool {
        chance > 0 && Double.random(in: 0..<1, using: &rng) < chance
    }

    /// Whether 2 % of all delays are at least 20 times as long.
    var hasStalls = true

    /// A random delay, usually 0.2 to 2 ms.
    mutating func delay() -> VirtualTime {
        let base = UInt64.random(in: 200_000...2_000_000, using: &rng)
        return hasStalls && roll(0.02) ? base * 20 * slowness : base
    }

    func isCut(_ source: Int, _ target: Int) -> Bool { cut.contains(Direction(source: source, target: target)) }

    mutating func cut(_ source: Int, _ target: Int) { cut.insert(Direction(source: source, target: target)) }

    mutating func clog(_ source: Int, _ target: Int, until time: VirtualTime) {
        cloggedUntil[Direction(source: source, target: target)] = time
    }

    mutating func slowDown(by factor: UInt64) { slowness = factor }

    mutating func heal() {
        cut = []
        cloggedUntil = [:]
        slowness = 1
    }

    func clogEnd(_ source: Int, _ target: Int) -> VirtualTime { cloggedUntil[Direction(source: source, target: target)] ?? 0 }

    mutating func add(_ post: SnapshotPost) -> Int {
        nextPost += 1
        posts[nextPost] = post
        return nextPost
    }

    /// A connection is tied to the IDs of its ends, so a member with a new ID needs new ones.
    mutating func forgetLinks(of slot: Int) { links = links.filter { $0.key.source != slot && $0.key.target != slot } }

    /// Breaks all connections of a member.
    mutating func resetAll(of slot: Int) {
        for id in links.keys.sorted() where id.source == slot || id.target == slot { links[id]?.reset() }
    }
}
