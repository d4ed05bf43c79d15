// Limits on how much a read may examine.

/// The memory that a response may take.
package struct ResponseAllowance: Sendable, Equatable {
    package let bytes: Int
    /// What an earlier attempt has measured, or 0. A buffer that grows would need its size twice.
    package let expectedBytes: Int
    /// Whether a larger response in the order of keys may leave its rest for later.
    package let allowsPieces: Bool

    package init(bytes: Int = .max, expectedBytes: Int = 0, allowsPieces: Bool = false) {
        (self.bytes, self.expectedBytes, self.allowsPieces) = (bytes, expectedBytes, allowsPieces)
    }
}

/// Counts the keys and bytes that a read examines, and ends the read when it exceeds a limit. The cost is not known in advance:
/// a range may contain any number of deleted keys, and values of any size.
package struct ReadCost: Sendable {
    /// The maximal size of a gRPC message in bytes. Go etcd refuses to send more, too.
    package static let messageBytesMax = Int(Int32.max)

    package static let smallKeysMax = 1000
    package static let smallBytesMax: Int = 1 << 20
    /// The limits for reads on the thread that runs Raft. All clients wait for that thread, so a read must take less than
    /// a millisecond.
    package static let small = ReadCost(keysMax: smallKeysMax, bytesMax: smallBytesMax)

    /// The number of examined keys in the index, including deleted ones.
    package private(set) var keys = 0
    /// The total size of the rows in the response, and of the examined ones if these are limited.
    package private(set) var bytes = 0
    /// The total size of the examined rows that `bytes` does not include.
    package private(set) var otherBytes = 0
    private let keysMax: Int
    private let bytesMax: Int
    let allowance: ResponseAllowance

    package init(keysMax: Int = .max, bytesMax: Int = ReadCost.messageBytesMax, allowance: ResponseAllowance = ResponseAllowance()) {
        self.allowance = allowance
        self.keysMax = keysMax
        self.bytesMax = bytesMax
    }

    package var isExceeded: Bool { keys > keysMax || bytes > bytesMax }

    /// - Returns: false if the read must end.
    @inline(__always)
    mutating func countKey() -> Bool {
        keys += 1
        return keys <= keysMax
    }

    mutating func countKeys(_ count: Int) { keys += count }

    @inline(__always)
    mutating func countRow(_ size: Int) { bytes += size }

    /// Counts a row that may not become a part of the response. Without a smaller limit, only the size of the response matters.
    @inline(__always)
    mutating func countExaminedRow(_ size: Int) { if bytesMax < Self.messageBytesMax { bytes += size } else { otherBytes += size } }

    /// Beyond its allowance, a read keeps no rows, and only counts them.
    var onlyMeasures: Bool { bytes > allowance.bytes }

    func checkAllowance() throws(MVCCError) {
        if onlyMeasures { throw .exceedsMemory(bytes: bytes) }
    }

    func check() throws(MVCCError) {
        if isExceeded { throw .costExceeded }
    }
}
