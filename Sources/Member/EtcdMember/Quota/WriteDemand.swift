// What a request needs if it enters the log, and whether the member has that: memory, room on the volumes, and quota.

import EtcdAdmission
import EtcdBase
import EtcdMessages

struct WriteDemand {
    let kind: RaftRequestKind
    /// Must be encoded again if it may have fields that are ignored here, such as a key that is a number. Members of Go etcd before 3.7
    /// cannot decode an entry with such a field. Those of 3.6 end, also after each start, and those of 3.5 ignore the entry, so that they
    /// have other keys.
    let request: Bytes
    /// The write, if it is at hand, so that no check has to decode `request`.
    let decoded: RequestOp?
    /// The space in the database, if it is at hand.
    let knownSpace: SpaceDemand?
    /// The memory to reserve for the response, if that may be large.
    let response: ResponseSize?

    init(_ kind: RaftRequestKind, _ request: Bytes, decoded: RequestOp? = nil, space: SpaceDemand? = nil, response: ResponseSize? = nil) {
        self.kind = kind
        self.request = request
        self.decoded = decoded
        knownSpace = space
        self.response = response
    }

    /// Other requests are never refused for lack of room on disks.
    var mayGrowStore: Bool { kind == .put || kind == .txn || kind == .leaseGrant }

    /// These are refused only for memory.
    var addsRights: Bool { kind == .authUserAdd || kind == .authRoleAdd || kind == .authUserGrantRole || kind == .authRoleGrantPermission }

    /// May decode the request, so it is only for a member that is nearly full.
    var space: SpaceDemand { knownSpace ?? SpaceDemand(kind, request) }

    /// The put or the transaction. May decode the request, too.
    var operation: RequestOp? {
        if let decoded { return decoded }
        return kind == .put ? try? .put(PutRequest(decoding: request)) : kind == .txn ? try? .txn(TxnRequest(decoding: request)) : nil
    }
}

enum WriteVerdict {
    case admitted
    /// The changes that wait for the database could fill the quota.
    case behindBacklog
    case lacksMemory
    case overloadsLease
    case lacksVolume
    /// Only the reserve of the quota is left.
    case needsReserve
    case exceedsQuota
}

extension MemberState {
    /// - Parameter unfinishedBytes: the requests that this member has admitted.
    func verdict(on demand: WriteDemand, unfinishedBytes: Int) -> WriteVerdict {
        guard demand.mayGrowStore else { return demand.addsRights && lacksMemory(for: demand) ? .lacksMemory : .admitted }
        if lacksMemory(for: demand) { return .lacksMemory }
        if overloadsLease(demand) { return .overloadsLease }
        if !volume.fits(max(unfinishedBytes, demand.request.count)) {
            let space: SpaceDemand = demand.space
            if space.bytes > 0, !space.freesSpace { return .lacksVolume }
        }
        if quota.admission(of: demand, expectedSize) == .admitted { return .admitted }
        // Only the file refuses a write. The backlog of a slow disk may be mostly changes that replace each other.
        switch quota.admission(of: demand, statistics) {
        case .admitted: return .behindBacklog
        case .reserved: return .needsReserve
        case .exceeded: return .exceedsQuota
        }
    }
}
