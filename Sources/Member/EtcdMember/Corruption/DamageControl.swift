// Connects the parts that find damage with those that repair it.

import EtcdBase
import EtcdCondition
import EtcdLease
import EtcdMessages
import EtcdReplica
import EtcdStateMachine

/// Confined to the member's thread.
struct DamageControl {
    let digests: DigestSource
    let comparison: DataComparison
    let repair: DatabaseRepair
    let source: CopySource

    init(_ shared: SharedComponents, _ hasher: KeyHasher) {
        digests = DigestSource(shared)
        comparison = DataComparison(shared, hasher, digests)
        repair = DatabaseRepair(shared, comparison)
        source = CopySource(shared.member, comparison)
    }

    func answered(_ query: AddressedQuery, _ answer: PeerAnswer) {
        switch query.query {
        case .digest, .hash: comparison.answered(query, answer)
        case .copy: repair.answered(query, answer)
        }
    }
}

extension MemberServices {
    package var repairStatus: RepairStatus { damage.repair.status }
    /// Why this member gives no copy for a repair, although its condition allows it.
    package var copyObstacle: CopyAnswer? { damage.comparison.copyObstacle }

    func rowsSummed(_ sum: UInt64) {
        switch damage.digests.summed(sum) {
        case (.comparison(let number), let digest): damage.comparison.digested(digest, number: number)
        case (.host(let token), let digest): member.respond(toHost: token, .digest(.digest(digest)))
        }
    }

    /// Throws for the calls that need current data, while damage or a stall keeps this member from applying entries. Clients repeat
    /// them at another member.
    func checkStoppedMemberServes(_ request: CheckedRequest) throws(EtcdError) {
        switch request.rpc {
        case .status, .healthCheck, .healthWatch, .healthList: return
        // Without its database, a member does not even know the users.
        case _ where !member.condition.allows(.showState): break
        case .memberList, .moveLeader, .hashKV, .hash, .clientUsage, .queueUsage: return
        case .range: if case .range(let range) = try request.decoded(), range.serializable { return }
        default: break
        }
        throw .declined
    }
}

extension Member {
    /// Called with every tick.
    mutating func controlDamage() {
        services.damage.comparison.tick(wasRepaired: services.damage.repair.isRecent, hasLostLeader: services.hasLostLeader)
        followCondition()
        finishPublishing()
        services.damage.repair.tick()
        updateFinding()
        resignIfUnfit()
        // With the longest log, this member is the only one that can be elected. The copy that it waits for may in turn need a leader.
        state.replica.consensus.allowCampaignBehindChange(state.replica.hasStoppedApplying && services.hasLostLeader)
    }

    /// Ends what would go wrong while no entries are applied. Watchers would miss changes, and a leader would revoke leases whose
    /// renewals it refuses.
    mutating func applyingStopped() {
        if !tasks.hasStoppedApplying { services.watches.endStreams(.unhealthy) }
        state.replica.demoteLessor()
        tasks.settledTerm = 0
    }
}
