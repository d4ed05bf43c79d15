// Finds messages that take long to decode. That time depends on the number of fields, not on the size: a transaction of 1.5 MiB may
// have one value, or a hundred thousand operations.

package import EtcdBase
import EtcdWireFormat

package enum FieldCount {
    /// Decoding and checking this many fields takes about a third of a millisecond.
    package static let smallMax = 4096

    /// The kinds of messages, as far as they differ in the fields that contain further messages.
    package enum MessageKind: Sendable {
        /// An `InternalRaftRequest`.
        case entry
        case txn
        /// A `RequestOp`.
        case operation
        /// A message whose fields are not examined further.
        case flat

        /// The kind of the message in a length-delimited field; nil if the field is not examined.
        fileprivate func nested(in number: Int) -> MessageKind? {
            switch (self, number) {
            case (.entry, RaftRequestKind.txn.rawValue), (.operation, 4): .txn
            case (.txn, 2), (.txn, 3): .operation
            case (.entry, _), (.operation, _), (.txn, 1): .flat
            case (.txn, _), (.flat, _): nil
            }
        }
    }

    /// Whether the message and those in it have more than `limit` fields together. Reads at most that many. Also true for a malformed
    /// message that is large enough for that many fields.
    package static func exceeds(_ limit: Int, in message: Bytes, _ kind: MessageKind) -> Bool {
        // A field has at least two bytes.
        if message.count / 2 <= limit { return false }
        var (left, waiting) = (limit, [(message, kind)])
        do throws(WireError) {
            while let (message, kind) = waiting.popLast() {
                var reader = WireReader(message)
                while let field = try reader.next() {
                    left -= 1
                    // No message of etcd has a group, and skipping one reads all its fields.
                    if left < 0 || field.type == .startGroup { return true }
                    if field.type == .lengthDelimited, let nested = kind.nested(in: field.number) {
                        waiting.append((try reader.bytes(field), nested))
                    } else {
                        try reader.skip(field)
                    }
                }
            }
            return false
        } catch {
            // The decoder reads the fields in another order, and may read very many before it finds the mistake.
            return true
        }
    }
}
