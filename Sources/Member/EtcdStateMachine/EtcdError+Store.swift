// The store's errors as clients get them.
//
// Clients repeat a read at another member if it fails with the code `unavailable`. They do the same when a member of Go etcd ends because
// its database is damaged.

import EtcdBBolt
import EtcdBase
package import EtcdMVCC
package import EtcdMessages

extension EtcdError {
    package init(_ error: MVCCError) {
        switch error {
        case .compacted: self = .compacted
        case .futureRevision: self = .futureRevision
        case .backend(let reason): self = EtcdError(code: .unavailable, message: "\(reason)")
        case .corruptRow(let revision):
            self = EtcdError(code: .unavailable, message: "the row of revision \(revision.main) is missing or damaged")
        case .costExceeded:
            self = EtcdError(
                code: .resourceExhausted, message: "grpc: trying to send message larger than max (\(ReadCost.messageBytesMax))")
        case .exceedsMemory(let bytes):
            self = EtcdError(
                code: .resourceExhausted,
                message: "etcdserver: the response needs at least \(bytes >> 20) MiB, which does not fit into this member's memory limit; "
                    + "read it in pages with a limit, or in the order of keys and outside a transaction")
        case .notInMemory: self = EtcdError(code: .unknown, message: "\(BBoltError.notInMemory)")
        }
    }
}
