// The bytes of a request that the application has not got yet.

import EtcdAdmission

/// Keeps messages that are incomplete or have to wait, and checks the length of the body that the client has announced.
struct RequestBuffer {
    /// The prefix of a gRPC message: one byte that says whether the message is compressed, and four for its size.
    static let frameSize = 5

    private(set) var bytes: [UInt8] = []
    /// The number of bytes of the body that have arrived. Counted only if the client has announced the body's length.
    private var receivedBytes = 0
    /// How many bytes `ConnectionMemory` counts for the stream.
    private var countedBytes = 0
    /// The memory of a large head, which the stream needs until it closes.
    private var headBytes = 0
    /// Whether the client has ended its side of the stream.
    var hasEnded = false
    /// Whether the application has got a message or a piece of the body.
    var hasWholeMessage = false
    /// Whether the application gets the body of a plain HTTP request in pieces as they arrive.
    var isInPieces = false

    static func messageSize(_ frame: UnsafeRawBufferPointer) -> Int {
        Int(UInt32(bigEndian: frame.loadUnaligned(fromByteOffset: 1, as: UInt32.self)))
    }

    /// Counts bytes of a body whose client has announced `length` bytes. Returns false if more than that have arrived.
    mutating func receive(_ count: Int, ofLength length: Int) -> Bool {
        receivedBytes += count
        return receivedBytes <= length
    }

    /// Whether the client has sent as many bytes as it has announced.
    func isComplete(length: Int?) -> Bool { length == nil || receivedBytes == length }

    /// Counts the memory of a large head until the stream closes. Heads of the usual size do not count, just as the streams themselves
    /// do not. Otherwise, clients with many watches would be refused when others have used up the memory for incomplete requests.
    /// - Parameter bytes: 0 if the head shares the memory of another one.
    mutating func keepHead(bytes: Int) { headBytes = max(0, bytes - ServerStream.ownBytes) }

    mutating func append(_ new: UnsafeRawBufferPointer) { bytes.append(contentsOf: new) }

    /// Appends a part of a gRPC message, and reserves memory for the rest of it. A client may announce any size, so the capacity
    /// never exceeds twice the number of bytes that have arrived.
    mutating func append(messagePart part: UnsafeRawBufferPointer) {
        let needed = bytes.count + part.count
        if needed > bytes.capacity, bytes.count >= Self.frameSize {
            let whole = Self.frameSize + bytes.withUnsafeBytes { Self.messageSize($0) }
            // If the bytes extend beyond this message, the array's normal growth suffices.
            if whole >= needed { bytes.reserveCapacity(min(whole, 2 * needed)) }
        }
        bytes.append(contentsOf: part)
    }

    /// Takes all bytes out of the buffer.
    mutating func take() -> [UInt8] {
        var taken: [UInt8] = []
        swap(&taken, &bytes)
        return taken
    }

    /// Puts the bytes back that `take` has returned, without the first `used` ones.
    mutating func putBack(_ taken: [UInt8], used: Int) {
        if used == 0 { bytes = taken } else { bytes = Array(taken[used...]) }
    }

    /// Returns by how many bytes the memory for the request has changed since the last call.
    /// - Parameter isPending: whether the request is incomplete or waits. The memory of the stream itself then counts, too.
    mutating func countChange(isPending: Bool, isGRPC: Bool = false) -> Int {
        let count = headBytes + (isGRPC ? messageBytes : bytes.count) + (isPending ? ServerStream.ownBytes : 0)
        defer { countedBytes = count }
        return count - countedBytes
    }

    /// A large message counts as large from its first byte. Each connection may keep a small one even when the memory is used up, and
    /// hundreds of connections would otherwise keep that much of a message that is refused a moment later.
    private var messageBytes: Int {
        announcedBytes > Limits.smallRequestBytes ? max(bytes.count, Limits.smallRequestBytes + 1) : bytes.count
    }

    /// The size of the first gRPC message; 0 if that is not known yet.
    var announcedBytes: Int { bytes.count >= Self.frameSize ? bytes.withUnsafeBytes { Self.messageSize($0) } : 0 }

    /// Drops the bytes of a stream whose response is complete. Returns the same as `countChange`.
    mutating func discard() -> Int {
        bytes = []
        return countChange(isPending: false)
    }

    /// Drops everything, because the stream has closed. Returns the same as `countChange`.
    mutating func close() -> Int {
        headBytes = 0
        return discard()
    }
}
