// Assembles the messages of a response. gRPC sends each message with its length in front, and splits it into frames of any size.

import EtcdBase

struct MessageReader {
    private static let prefixBytes = 5
    /// No more memory than this is reserved at first, whatever length a message announces.
    private static let reservedBytesMax = 1 << 20
    /// Later, this many times as much as has arrived. Each step copies the message.
    private static let growthMax: Int = 16

    /// The largest message that is accepted.
    let bytesMax: Int
    /// The first bytes of a message's prefix, while the prefix is incomplete.
    private var prefix: [UInt8] = []
    private var message: [UInt8] = []
    /// How many bytes of the current message are missing; nil between messages.
    private var missing: Int?

    init(bytesMax: Int) { self.bytesMax = bytesMax }

    /// Whether a message has begun and not ended.
    var isWithinMessage: Bool { missing != nil || !prefix.isEmpty }

    /// - Parameter deliver: takes each message that is complete.
    mutating func read(_ bytes: UnsafeRawBufferPointer, _ deliver: ([UInt8]) -> Void) throws(CallFailure) {
        var rest = bytes
        while true {
            if missing == nil {
                guard try readPrefix(&rest) else { return }
            }
            let step = min(missing ?? 0, rest.count)
            if message.count + step > message.capacity { grow(by: step) }
            message.append(contentsOf: UnsafeRawBufferPointer(rebasing: rest[..<step]))
            rest = UnsafeRawBufferPointer(rebasing: rest[step...])
            missing = (missing ?? 0) - step
            guard missing == 0 else { return }
            missing = nil
            var whole: [UInt8] = []
            swap(&whole, &message)
            deliver(whole)
            if rest.isEmpty { return }
        }
    }

    private mutating func grow(by step: Int) {
        message.reserveCapacity(min(message.count + (missing ?? 0), Self.growthMax * (message.count + step)))
        let capacity: Int = message.capacity
        // SAFETY: the array owns `capacity` bytes from its start on, and the advice changes none of them.
        message.withUnsafeBytes { if let start = $0.baseAddress { useHugePages(start, capacity: capacity) } }
    }

    /// - Returns: whether the prefix is complete.
    private mutating func readPrefix(_ rest: inout UnsafeRawBufferPointer) throws(CallFailure) -> Bool {
        let (flag, length): (UInt8, Int)
        if prefix.isEmpty, rest.count >= Self.prefixBytes {
            (flag, length) = (rest[0], Int(rest.number(at: 1)))
            rest = UnsafeRawBufferPointer(rebasing: rest[Self.prefixBytes...])
        } else {
            let step = min(Self.prefixBytes - prefix.count, rest.count)
            prefix.append(contentsOf: rest[..<step])
            rest = UnsafeRawBufferPointer(rebasing: rest[step...])
            guard prefix.count == Self.prefixBytes else { return false }
            (flag, length) = (prefix[0], prefix[1...].reduce(0) { $0 << 8 | Int($1) })
            prefix = []
        }
        guard length <= bytesMax else {
            throw CallFailure(
                .resourceExhausted,
                "grpc: received message larger than max (\(length) vs. \(bytesMax))",
                .server
            )
        }
        guard flag == 0 else {
            let text =
                flag == 1
                ? "grpc: compressed flag set with identity or empty encoding"
                : "grpc: received unexpected payload format \(flag)"
            throw CallFailure(.internalError, text, .server)
        }
        missing = length
        message.reserveCapacity(min(length, Self.reservedBytesMax))
        return true
    }
}
