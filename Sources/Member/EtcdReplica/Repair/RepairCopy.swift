// A database that a member has asked for, because its own is damaged. It travels like a leader's snapshot, but Raft never gets its
// message: Raft ignores a snapshot of entries that it already has.

package import EtcdBase
package import EtcdRaftMessages

package struct RepairCopy: Sendable {
    private static let contextPrefix = "repair-"

    /// The number that the damaged member has given to its request.
    package let number: UInt64
    package let source: MemberID
    /// The index and the term of the copy's last entry, and the members at that index.
    package let snapshot: Snapshot

    package var index: LogIndex { snapshot.metadata.index }

    /// Nil if the message is one for Raft.
    package init?(_ message: Message) {
        guard message.type == .snapshot, let snapshot = message.snapshot else { return nil }
        let context = message.context.description
        guard context.hasPrefix(Self.contextPrefix), let number = UInt64(context.dropFirst(Self.contextPrefix.count)) else { return nil }
        (self.number, source, self.snapshot) = (number, message.from, snapshot)
    }

    /// The message in front of a copy, without its snapshot. Its term is older than that of any leader, so a release that knows no
    /// copies ignores it.
    static func message(number: UInt64, from source: MemberID, to target: MemberID) -> Message {
        Message(type: .snapshot, to: target, from: source, term: 1, context: Bytes(contextPrefix + String(number)))
    }
}
