// Bounds the log of a member that has stopped applying because of damage. Entries stay in memory until they are applied.

import EtcdBase
import EtcdRaftMessages

struct WaitingLog {
    /// So much lets the member count for the majority during a repair, and fits the memory of a small machine.
    var bytesMax = 256 << 20
    /// The approximate memory of an entry in addition to its data.
    private static let entryOverhead = 64

    private var bytes = 0

    /// Whether Raft gets a message. For Raft, a dropped one is lost in the network.
    /// - Parameters:
    ///   - stoppedAt: see `Applier.stoppedAt`.
    ///   - needed: entries up to this index always pass.
    mutating func takes(_ message: Message, stoppedAt: LogIndex?, needed: LogIndex) -> Bool {
        guard stoppedAt != nil else {
            bytes = 0
            return true
        }
        guard message.type == .append || message.type == .propose, !message.entries.isEmpty else { return true }
        if bytes >= bytesMax { return message.type == .append && message.index < needed }
        bytes += message.entries.reduce(0) { $0 + $1.data.count + Self.entryOverhead }
        return true
    }
}
