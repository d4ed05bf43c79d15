// etcd's checks that all members have the same keys, by comparing hashes at the same revision: when a member starts, and periodically
// on the leader. A difference raises the CORRUPT alarm, which makes the cluster refuse writes.

package import EtcdBase
package import EtcdCondition
package import EtcdMVCC
import EtcdMember
import EtcdMembership
import EtcdMessages
import EtcdRaft

package struct PeerHash: Sendable {
    package let id: MemberID
    package let hash: UInt64
    package let compactRevision: Int64
    /// The member's newest one.
    package let revision: Int64
    /// Whether the member knows that its data are wrong. Go etcd never says so.
    package var isDamaged: Bool = false

    package init(id: MemberID, hash: UInt64, compactRevision: Int64, revision: Int64) {
        (self.id, self.hash, self.compactRevision, self.revision) = (id, hash, compactRevision, revision)
    }

    package func result(at requested: Int64) -> HashKVResult {
        HashKVResult(hash: UInt32(truncatingIfNeeded: hash), compactRevision: compactRevision, revision: requested)
    }
}

package enum HashOutcome: Sendable {
    case hash(PeerHash)
    case refused(MemberID, String)
    case none(MemberID)
}

/// Why the initial check keeps a member from starting.
package struct InitialRefusal: Sendable {
    package let reason: String
    let code: Finding.Code
    /// Whether the member would start, and repair itself, without `--auto-repair=false`.
    let needsRepair: Bool

    package func finding(_ given: Circumstances) -> Finding {
        var circumstances: Circumstances = given
        circumstances.process = needsRepair ? .needsRepair : .cannotStart
        return Finding(code, cause: reason, circumstances)
    }
}

package final class CorruptionMonitor {
    private unowned let host: any TaskHost
    private var isChecking: Bool = false
    /// The two checks may always be due together, so one must not keep the other from running.
    private var isCheckingCompactions: Bool = false
    /// The newest compaction whose hash all members share.
    private var verifiedCompaction: Int64 = 0

    package init(_ host: any TaskHost) { self.host = host }

    private var member: MemberState { host.state }
    private var isLeader: Bool { member.raftStatus.lead == host.localID }

    // MARK: At the start

    /// Compares this member's keys with those of the others, before it takes part in the cluster.
    /// - Parameter done: gets the reason why this member must not start, or nil.
    package func checkInitially(_ done: @escaping (InitialRefusal?) -> Void) {
        // The checksums keep known damage from clients, and only a member that runs can be repaired.
        var isRepairable: Bool { !member.condition.allows(.copyFile) && member.membership.members.count > 1 }
        func refuse(_ reason: String) {
            // A peer with another hash may be the one that is wrong.
            let code: Finding.Code = member.condition.code ?? .dataDisputed
            done(InitialRefusal(reason: "\(hexadecimal(host.localID)) \(reason)", code: code, needsRepair: isRepairable))
        }
        host.report(.initialCheckBegins)
        hashLocally { [self] own in
            if isRepairable, member.settings.repairsDatabase {
                host.report(.initialCheckSkipped)
                return done(nil)
            }
            guard let own else { return refuse("failed to fetch hash") }
            requestPeerHashes(own.revision) { [self] responses in
                var differs: Bool = false
                for response in responses {
                    switch response {
                    case .hash(let theirs) where theirs.hash != UInt64(own.hash):
                        let isComparable: Bool = theirs.compactRevision == own.compactRevision
                        // The damaged member may need this one for its repair.
                        if isComparable, !theirs.isDamaged { differs = true }
                        host.report(.differs(isComparable ? .initialHash : .initialCompaction, own: own, theirs))
                    case .hash: break
                    case .refused(let id, let reason): host.report(.noInitialHash(id, refusal: reason))
                    case .none(let id): host.report(.noInitialHash(id, refusal: nil))
                    }
                }
                if differs { return refuse("found data inconsistency with peers") }
                host.report(.initialCheckPassed)
                done(nil)
            }
        }
    }

    // MARK: Periodically

    package func checkPeriodically() {
        guard !isChecking, isLeader, member.condition.allows(.showState) else { return }
        isChecking = true
        hashLocally { [self] before in
            guard let before else { return fail("failed to hash the keys") }
            // Hashing has compared the rows with their checksums.
            guard member.condition.allows(.vouch) else { return fail("the data of this member are damaged, so it judges no other") }
            requestPeerHashes(before.revision) { [self] responses in
                host.catchUp { [self] error in
                    if let error { return fail(error.message) }
                    let latest: Int64 = member.view.latestRevision
                    hashLocally { [self] after in
                        guard let after else { return fail("failed to hash the keys") }
                        isChecking = false
                        compare(before, after, latest: latest, responses)
                    }
                }
            }
        }
    }

    private func fail(_ reason: String) {
        isChecking = false
        host.report(.failed(reason))
    }

    private func compare(_ before: HashKVResult, _ after: HashKVResult, latest: Int64, _ responses: [HashOutcome]) {
        var suspects: [MemberID] = []
        func found(_ notice: HashCheckNotice, at id: MemberID) {
            host.report(notice)
            suspects.append(id)
        }
        if after.hash != before.hash, after.revision == before.revision, after.compactRevision == before.compactRevision {
            found(.ownHashChanged(before: before, after: after), at: host.localID)
        }
        var checked: Int = 0
        for case .hash(let theirs) in responses {
            checked += 1
            if theirs.revision > latest { found(.laterRevision(own: latest, theirs), at: theirs.id) }
            if theirs.compactRevision > after.compactRevision { found(.differs(.laterCompaction, own: after, theirs), at: theirs.id) }
            if theirs.compactRevision == before.compactRevision, theirs.hash != UInt64(before.hash) {
                found(.differs(.hash, own: before, theirs), at: theirs.id)
            }
        }
        if let first = suspects.first { raise(first) }
        host.report(.checked(peers: checked))
    }

    // MARK: After compactions

    /// Compares the hashes that were computed at compactions, newest first, until a comparison gives a clear result.
    package func checkCompactions(_ hashes: [HashKVResult]) {
        guard !isCheckingCompactions, isLeader else { return }
        host.report(.compactionCheckBegins)
        isCheckingCompactions = true
        checkCompactions(hashes.filter { $0.revision > verifiedCompaction }.reversed()[...], checked: 0)
    }

    private func checkCompactions(_ pending: ArraySlice<HashKVResult>, checked: Int) {
        guard let own = pending.first else {
            isCheckingCompactions = false
            return host.report(.compactionCheckEnds(hashes: checked))
        }
        requestPeerHashes(own.revision) { [self] responses in
            let isConclusive: Bool = compareCompactionHashes(own, responses)
            checkCompactions(isConclusive ? [] : pending.dropFirst(), checked: checked + 1)
        }
    }

    /// - Returns: whether the result is clear, so that older hashes need no comparison.
    private func compareCompactionHashes(_ own: HashKVResult, _ responses: [HashOutcome]) -> Bool {
        if responses.isEmpty { return false }
        var members: [UInt64: [MemberID]] = [UInt64(own.hash): [host.localID]]
        var isComplete: Bool = true
        func skip(_ id: MemberID, _ reason: String) {
            isComplete = false
            host.report(.compactionSkipped(id, reason: reason))
        }
        for response in responses {
            switch response {
            case .hash(let theirs) where theirs.compactRevision == own.compactRevision: members[theirs.hash, default: []].append(theirs.id)
            case .hash(let theirs):
                skip(
                    theirs.id,
                    "the peer's CompactRevision \(theirs.compactRevision) doesn't match leader's CompactRevision \(own.compactRevision)")
            case .refused(let id, let reason): skip(id, reason)
            case .none(let id): skip(id, "no response")
            }
        }
        if members.count == 1 {
            if isComplete {
                verifiedCompaction = max(verifiedCompaction, own.revision)
                host.report(.compactionAgrees(revision: own.revision, peers: responses.count))
            }
            return isComplete
        }
        // Members whose hash differs from that of a majority are corrupt. Without a majority it is unknown which members are
        // corrupt, and the alarm names member 0.
        let quorum: Int = (responses.count + 1) / 2 + 1
        let majority: UInt64? = members.first { $0.value.count >= quorum }?.key
        if majority == nil { raise(0) }
        for (hash, ids) in members.sorted(by: { $0.key < $1.key }) where hash != majority {
            if majority != nil { for id in ids { raise(id) } }
            host.report(.compactionDiffers(own: own, hash: hash, members: ids, hasMajority: majority != nil))
        }
        return true
    }

    private func raise(_ id: MemberID) {
        guard id == host.localID || member.condition.allows(.vouch) else { return }
        host.post(.propose(.alarm(AlarmRequest(action: .activate, memberID: id, alarm: .corrupt))))
    }

    // MARK: Hashes

    private func hashLocally(_ body: @escaping (HashKVResult?) -> Void) {
        host.request(.hash(member.view, revision: 0)) { if case .hash(let outcome) = $0 { body(try? outcome.get()) } }
    }

    private func requestPeerHashes(_ revision: Int64, _ body: @escaping ([HashOutcome]) -> Void) {
        // The response does not say whose it is. At the URL of a member that has not started, its damaged predecessor may still answer.
        let others: [ClusterMember] = member.membership.members.filter { $0.id != host.localID }
        host.hashes(at: revision, of: others.filter(\.isStarted)) { body($0 + others.filter { !$0.isStarted }.map { .none($0.id) }) }
    }
}
