// What a tool has learnt about one member, and the remedies that follow from all such reports.

import EtcdBase
import EtcdCommandLineKit
import EtcdCondition
import EtcdMessages
import EtcdWireFormat
import SwiftProtobuf

struct MemberReport: Sendable {
    /// The member as the cluster lists it.
    let member: Etcdserverpb_Member
    /// The address at which the member responded.
    var endpoint: String?
    /// The reason why the member did not respond; nil if it did.
    var failure: String?
    var status: Etcdserverpb_StatusResponse = Etcdserverpb_StatusResponse() { didSet { own = status.selfReport } }
    /// The report in `status`; nil for Go etcd, and if it cannot be read.
    private(set) var own: SelfReport?
    /// The member's own list of the cluster's members; nil if it is unavailable, as on learners.
    var members: [Etcdserverpb_Member]?
    /// The hash of the member's keys at a revision that all members have; nil if it is unavailable, as on learners.
    var hash: Etcdserverpb_HashKVResponse?
    var page: MetricsPage?
    /// The error of a linearizable read; nil if it has succeeded or was not tried.
    var readError: String?
    /// Why that read could not be tried, for a reason that says nothing against the member.
    var readRefusal: String?
    /// The permissions of each role. Learners report none.
    var roles: [(name: String, permissions: [Authpb_Permission])] = []
    /// The reason why not all roles could be read; nil if they could.
    var rolesFailure: String?

    init(_ member: Etcdserverpb_Member) { self.member = member }

    var name: String { member.name.isEmpty ? hex(member.id) : member.name }
    var version: SemanticVersion? { SemanticVersion(status.version) }

    /// The member's own verdict on its data; nil if they are sound, and for Go etcd.
    var code: Finding.Code? { own?.damage.flatMap(Finding.Code.init) }

    /// What it means if a majority has another hash. The member may not have compared yet.
    var codeIfOutvoted: Finding.Code { code ?? (page?.value(of: "etcd_server_unconfirmed_rows") == 0 ? .dataDisputed : .dataDiffer) }

    var room: StoreRoom {
        // The status of etcd 3.5 lacks the quota.
        let quota: UInt64? = page?.value(of: "etcd_server_quota_backend_bytes").flatMap(UInt64.init(exactly:))
        return StoreRoom(sizeBytes: UInt64(clamping: status.dbSize), quotaBytes: quota ?? UInt64(clamping: status.dbSizeQuota))
    }

    /// - Parameter reports: one for each member of the cluster.
    func remedy(_ code: Finding.Code, among reports: [MemberReport]) -> Remedy { Remedy(code, circumstances(among: reports)) }

    /// - Parameter damaged: members that count as damaged although they do not say so.
    func circumstances(among reports: [MemberReport], damaged: Set<UInt64> = []) -> Circumstances {
        var cluster: ObservedCluster = ObservedCluster(reports: reports)
        for position in cluster.members.indices where damaged.contains(cluster.members[position].id) {
            cluster.members[position].isDamaged = true
        }
        return ObservedMember(self).circumstances(among: cluster.members, learnersMax: cluster.learnersMax)
    }
}

extension Etcdserverpb_StatusResponse {
    /// The origin is known only if the member was asked `withReport`.
    var cluster: ClusterIdentity { ClusterIdentity(id: header.clusterID, origin: selfReport?.origin) }

    var selfReport: SelfReport? { encodedReport.flatMap(SelfReport.init(jsonBytes:)) }

    /// Go etcd sends no report at all.
    var hasUnreadableReport: Bool { encodedReport != nil && selfReport == nil }

    private var encodedReport: Bytes? {
        var reader: WireReader = WireReader(Bytes(unknownFields.data))
        while let field = try? reader.next() {
            if field.number == SelfReport.statusField { return (try? reader.bytes(field)) ?? Bytes() }
            if (try? reader.skip(field)) == nil { break }
        }
        return nil
    }
}

extension Etcdserverpb_StatusRequest {
    /// Go etcd ignores the wish.
    static var withReport: Self {
        var writer: WireWriter = WireWriter()
        writer.field(SelfReport.statusField, true)
        return (try? Self(serializedBytes: writer.bytes.array)) ?? Self()
    }
}
