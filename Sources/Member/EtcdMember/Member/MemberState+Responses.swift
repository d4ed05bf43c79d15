// Builds response messages: the current header, then the fields of the body.

import EtcdBase
import EtcdMVCC
import EtcdMessages
import EtcdRaft
import EtcdStateMachine
import EtcdWireFormat

extension MemberState {
    /// Writes headers with the current term.
    var responseHead: MessageHead { head.at(raftStatus.term) }

    /// The header alone, as the first field of a message.
    func header(_ revision: Int64) -> Bytes { message(revision, Bytes()) }

    /// A response message: the header, then the fields in `body`.
    func message(_ revision: Int64?, _ body: Bytes, term: UInt64? = nil) -> Bytes {
        var writer = message(revision ?? 0, term: term ?? raftStatus.term, capacity: body.count)
        writer.append(body)
        return writer.bytes
    }

    /// A writer that already contains the header.
    /// - Parameter capacity: the number of bytes that will follow.
    func message(_ revision: Int64, term: UInt64, capacity: Int) -> WireWriter {
        head.at(term).begin(revision: revision, capacity: capacity)
    }

    func message(_ reply: Reply) -> Bytes {
        message(reply.revision == 0 ? view.latestRevision : reply.revision, reply.body)
    }
}
