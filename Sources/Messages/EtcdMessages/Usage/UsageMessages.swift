// The messages of the usage service as members read and write them. The member and the threads with client connections each encode
// the fields that they know; a response consists of all these fields.

package import EtcdBase
package import EtcdWireFormat

package struct PrefixUsageRequest: Sendable {
    /// The largest number of parts that a prefix may have. Counts of each depth need memory.
    package static let depthMax = 16

    /// The number of parts in a prefix, each of which ends with `/`.
    package private(set) var depth = 0

    package init(decoding bytes: Bytes) throws(WireError) {
        var reader = WireReader(bytes)
        while let field = try reader.next() {
            if field.number == 1 { depth = Int(clamping: try reader.uint64(field)) } else { try reader.skip(field) }
        }
    }
}

package struct SlowestCall: Sendable, Equatable {
    package let rpc: RPC
    package let nanoseconds: UInt64
}

/// The limits of counting.
package enum UsageLimits {
    /// Counting ends when nobody has asked for this long.
    private static let idleNanoseconds: UInt64 = 60_000_000_000
    /// The most clients or prefixes in one table of a thread.
    package static let tableMax = 1024
    /// The most time that counts for one piece of work on the member's thread, such as a slice of an entry. If it took longer, the
    /// system has probably run other threads.
    package static let pieceNanosecondsMax: UInt64 = 2_000_000

    /// Whether counting should end.
    /// - Parameter asked: the time of the last question.
    package static func isIdle(_ asked: Instant, _ now: Instant) -> Bool { now.nanoseconds > asked.nanoseconds + idleNanoseconds }
}

/// The usage of one client.
package struct ClientUsage: Sendable, Equatable {
    package var requests: UInt64 = 0
    package var receivedBytes: UInt64 = 0
    package var sentBytes: UInt64 = 0
    /// The number of responses, including those of streams. It is not encoded.
    package var responses: UInt64 = 0
    package var processorNanoseconds: UInt64 = 0
    /// The number of finished calls with one response, and the time that they have taken together.
    package var calls: UInt64 = 0
    package var handlingNanoseconds: UInt64 = 0
    package var watchers: UInt64 = 0
    package private(set) var slowest: SlowestCall?

    package init() {}

    package mutating func add(_ other: ClientUsage) {
        requests += other.requests
        receivedBytes += other.receivedBytes
        sentBytes += other.sentBytes
        responses += other.responses
        processorNanoseconds += other.processorNanoseconds
        calls += other.calls
        handlingNanoseconds += other.handlingNanoseconds
        watchers += other.watchers
        if let call = other.slowest { record(call.rpc, call.nanoseconds) }
    }

    /// Remembers the call if it is the slowest one so far.
    package mutating func record(_ rpc: RPC, _ nanoseconds: UInt64) {
        if slowest.map({ nanoseconds > $0.nanoseconds }) ?? true { slowest = SlowestCall(rpc: rpc, nanoseconds: nanoseconds) }
    }

    /// The encoded `swiftetcd.ClientUsage`.
    package func encoded(_ user: String, _ address: String) -> Bytes {
        var writer = WireWriter()
        writer.field(1, user)
        writer.field(2, address)
        writer.field(3, requests)
        writer.field(4, receivedBytes)
        writer.field(5, sentBytes)
        writer.field(6, calls)
        writer.field(7, handlingNanoseconds)
        writer.field(8, watchers)
        if let slowest {
            writer.field(9, slowest.rpc.definition.method)
            writer.field(10, slowest.nanoseconds)
        }
        writer.field(11, processorNanoseconds)
        return writer.bytes
    }
}

/// The usage of the keys with one prefix.
package struct PrefixUsage: Sendable, Equatable {
    package var keys: UInt64 = 0
    package var storedBytes: UInt64 = 0
    package var historyBytes: UInt64 = 0
    package var puts: UInt64 = 0
    package var deletes: UInt64 = 0
    package var reads: UInt64 = 0
    package var watchers: UInt64 = 0

    package init() {}

    package mutating func add(_ other: PrefixUsage) {
        keys += other.keys
        storedBytes += other.storedBytes
        historyBytes += other.historyBytes
        puts += other.puts
        deletes += other.deletes
        reads += other.reads
        watchers += other.watchers
    }

    /// The encoded `swiftetcd.PrefixUsage`.
    package func encoded(_ prefix: Bytes) -> Bytes {
        var writer = WireWriter()
        writer.field(1, prefix)
        writer.field(2, keys)
        writer.field(3, storedBytes)
        writer.field(4, puts)
        writer.field(5, deletes)
        writer.field(6, reads)
        writer.field(7, watchers)
        writer.field(8, historyBytes)
        writer.field(9, keys > 0 || historyBytes > 0)
        return writer.bytes
    }
}

/// The fields of a response that do not come from its header.
package struct UsageFields {
    /// The member and the event loops each add at most this many clients or prefixes, so that a response stays small.
    package static let countMax = 1000

    private var writer = WireWriter()

    package init() {}

    package mutating func add(countedNanoseconds: UInt64) { writer.field(2, countedNanoseconds) }
    package mutating func add(processorCountedNanoseconds: UInt64) { writer.field(4, processorCountedNanoseconds) }
    /// Adds an encoded `ClientUsage` or `PrefixUsage`.
    package mutating func add(_ usage: Bytes) { writer.explicit(3, usage) }
    package var bytes: Bytes { writer.bytes }
}
