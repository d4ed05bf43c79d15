// Whether members say the same, and above all whether they have the same keys.

import EtcdBase
import EtcdMessages

enum MemberAgreement {
    case all
    /// A majority says the same. These members say something else.
    case except([MemberReport])
    case noMajority

    init<Value: Hashable>(of reports: [MemberReport], on value: (MemberReport) -> Value) {
        let groups: [Value: [MemberReport]] = Dictionary(grouping: reports, by: value)
        if groups.count <= 1 {
            self = .all
        } else if let majority = groups.first(where: { $0.value.count * 2 > reports.count })?.key {
            self = .except(reports.filter { value($0) != majority })
        } else {
            self = .noMajority
        }
    }
}

/// What the hashes of members' keys show.
enum KeyComparison {
    case compared(MemberAgreement)
    /// The history was compacted after one member had computed its hash.
    case otherCompactions
    /// After a compaction, etcd 3.5 computes other hashes than later versions. The members of each version agree.
    case otherVersions

    /// - Parameter reports: each has a hash.
    init(_ reports: [MemberReport]) {
        guard case .all = MemberAgreement(of: reports, on: \.hash?.compactRevision) else {
            self = .otherCompactions
            return
        }
        let generations: [Bool?: [MemberReport]] = Dictionary(grouping: reports) { $0.version.map { $0 < SemanticVersion(3, 6) } }
        let isCompacted: Bool = reports.contains { $0.hash?.compactRevision ?? 0 > 0 }
        let found: MemberAgreement = MemberAgreement(of: reports, on: \.hash?.hash)
        if case .all = found {
            self = .compared(.all)
        } else if generations.count == 1 || !isCompacted {
            self = .compared(found)
        } else if generations.values.allSatisfy({ Set($0.map(\.hash?.hash)).count == 1 }) {
            self = .otherVersions
        } else {
            // Members of one version differ. Those of the other version cannot say who is right.
            self = .compared(.noMajority)
        }
    }
}
