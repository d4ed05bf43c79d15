// Asks the table of remedies with what the members have reported.

import EtcdBase
import EtcdCondition
import EtcdMessages
import EtcdWireFormat
import SwiftProtobuf

extension MemberReport {
    /// The member's own verdict on its data; nil if they are sound, and for Go etcd.
    var code: Finding.Code? { status.extra(Finding.Code.statusField).first.flatMap { Finding.Code(rawValue: $0.description) } }

    /// All findings of the member, if it was asked `withFindings`.
    var findings: [FindingReport] { status.extra(FindingReport.statusField).compactMap(FindingReport.init(decoding:)) }

    /// What it means if a majority has another hash. The member may not have compared yet.
    var codeIfOutvoted: Finding.Code { code ?? (page?.value(of: "etcd_server_unconfirmed_rows") == 0 ? .dataDisputed : .dataDiffer) }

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
    /// The origin is known only if the member was asked `withFindings`.
    var cluster: ClusterIdentity {
        ClusterIdentity(id: header.clusterID, origin: ClusterOrigin(text: extra(FindingReport.originField).first?.description))
    }

    /// The fields with this number, which etcd's message does not have.
    func extra(_ number: Int) -> [Bytes] {
        var (reader, found): (WireReader, [Bytes]) = (WireReader(Bytes(unknownFields.data)), [])
        while let field = try? reader.next() {
            if field.number == number, let bytes = try? reader.bytes(field) {
                found.append(bytes)
            } else if (try? reader.skip(field)) == nil {
                break
            }
        }
        return found
    }
}

extension Etcdserverpb_StatusRequest {
    /// Go etcd ignores the wish.
    static var withFindings: Self {
        var writer: WireWriter = WireWriter()
        writer.field(FindingReport.statusField, true)
        return (try? Self(serializedBytes: writer.bytes.array)) ?? Self()
    }
}
