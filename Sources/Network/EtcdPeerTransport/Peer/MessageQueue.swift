// The Raft messages that wait for one route to a peer.

import EtcdRaftMessages
import NIOCore

/// Raft's window bounds appends, but nothing else bounds the proposals of a follower: its clients repeat them after their timeout,
/// while a slow link still holds the earlier ones.
struct MessageQueue {
    private let countMax: Int
    private let bytesMax: Int
    private var messages: CircularBuffer<Message> = CircularBuffer()
    private var entryBytes: Int = 0

    /// - Parameter bytesMax: for the entries. A message of any size is taken while the queue has less.
    init(countMax: Int, bytesMax: Int) { (self.countMax, self.bytesMax) = (countMax, bytesMax) }

    var isEmpty: Bool { messages.isEmpty }

    /// Returns false if the queue is full. Waiting entries do not keep out heartbeats and votes.
    mutating func append(_ message: Message) -> Bool {
        guard messages.count < countMax, message.entries.isEmpty || entryBytes < bytesMax else { return false }
        messages.append(message)
        entryBytes += Self.entryBytes(of: message)
        return true
    }

    mutating func popFirst() -> Message? {
        guard let message = messages.popFirst() else { return nil }
        entryBytes -= Self.entryBytes(of: message)
        return message
    }

    mutating func removeAll() {
        messages.removeAll()
        entryBytes = 0
    }

    private static func entryBytes(of message: Message) -> Int { message.entries.reduce(0) { $0 + $1.encodedSize } }
}
