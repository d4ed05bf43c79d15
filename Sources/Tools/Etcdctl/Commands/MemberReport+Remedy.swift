// Asks the table of remedies with what the members have reported.

import EtcdBase
import EtcdCondition
import EtcdMessages
import EtcdWireFormat
import SwiftProtobuf

extension MemberReport {
    /// The member's own verdict on its data; nil if they are sound, and for Go etcd and earlier releases.
    var code: Finding.Code? {
        var reader: WireReader = WireReader(Bytes(status.unknownFields.data))
        while let field = try? reader.next() {
            if field.number == Finding.Code.statusField { return (try? reader.string(field)).flatMap(Finding.Code.init) }
            guard (try? reader.skip(field)) != nil else { break }
        }
        return nil
    }

    /// What it means if a majority has another hash. The member may not have compared yet.
    var codeIfOutvoted: Finding.Code { code ?? (page?.value(of: "etcd_server_unconfirmed_rows") == 0 ? .dataDisputed : .dataDiffer) }

    /// - Parameter reports: one for each member of the cluster.
    func remedy(_ code: Finding.Code, among reports: [MemberReport]) -> Remedy {
        let voters: [MemberReport] = reports.filter { !$0.member.isLearner && $0.member.id != member.id }
        let others: Circumstances.Others = Circumstances.Others(
            voters.map { ($0.failure == nil, $0.code != nil) }, isSilentVoter: failure != nil && !member.isLearner)
        var circumstances: Circumstances = Circumstances(name: name, id: member.id, peerURLs: member.peerUrls, others: others)
        // Any learner may be one, and must not come back as a voter.
        circumstances.isReadReplica = member.isLearner
        return Remedy(code, circumstances)
    }
}
