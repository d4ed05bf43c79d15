// Finds the members whose data must not be copied, from what the members say. `MemberQueries` collects their reports.

import EtcdBase
import EtcdCondition
import EtcdMessages
import SwiftProtobuf

/// What is known about damage in a cluster.
struct KnownDamage: Equatable {
    /// Why each damaged member counts as damaged, in a sentence that names it.
    private(set) var reasons: [UInt64: String] = [:]
    /// The names of members that have different keys, if no majority tells which of them are right.
    private(set) var disputed: [String] = []
    /// Whether several voters could be asked, but their keys could not be compared.
    private(set) var lacksComparison = false

    init(_ reports: [MemberReport]) {
        let alarmed = Set(reports.flatMap(\.status.errors).compactMap(Self.corruptMember))
        for report in reports {
            if let own = report.own, let code = own.damage {
                let cause: String = own.findings.first { $0.code == code }.map { "\(code): \($0.cause)" } ?? code
                reasons[report.member.id] = "\(report.name) reports damage (\(cause))"
            } else if alarmed.contains(report.member.id) {
                reasons[report.member.id] = "\(report.name) has the alarm CORRUPT"
            }
        }
        // Members with the same known damage must not outvote a sound one.
        let voters = reports.filter { $0.endpoint != nil && !$0.member.isLearner && reasons[$0.member.id] == nil }
        guard voters.count > 1 else { return }
        let hashed = voters.filter { $0.hash != nil }
        guard case .compared(let agreement) = KeyComparison(hashed) else {
            lacksComparison = true
            return
        }
        lacksComparison = hashed.count < voters.count
        switch agreement {
        case .all: break
        case .except(let others): for report in others { reasons[report.member.id] = "\(report.name) has other keys than the majority" }
        case .noMajority: disputed = hashed.map(\.name)
        }
    }

    /// A sentence about the members in `disputed`; nil if there are none.
    var dispute: String? {
        disputed.isEmpty ? nil : "\(disputed.joined(separator: ", ")) have different keys, and no majority tells which are right"
    }

    /// Why the data of the member that has sent `status` count as damaged; nil if nothing is known. This needs no other member.
    static func reason(in status: Etcdserverpb_StatusResponse) -> String? {
        let id = status.header.memberID
        var report = MemberReport(.with { $0.id = id })
        report.status = status
        if let reason = KnownDamage([report]).reasons[id] { return "member \(reason)" }
        return status.errors.contains { corruptMember($0) == 0 } ? "the cluster has an alarm CORRUPT that can mean any member" : nil
    }

    /// The member that an error in a status names, if the error is the alarm CORRUPT; 0 if no majority has shown which member is meant.
    private static func corruptMember(_ error: String) -> UInt64? { member(with: "CORRUPT", in: error) }

    static func member(with alarm: String, in error: String) -> UInt64? {
        let words = error.split(separator: " "), label = "memberID:"
        guard words.contains("alarm:\(alarm)") else { return nil }
        return words.first { $0.hasPrefix(label) }.flatMap { UInt64($0.dropFirst(label.count)) } ?? 0
    }
}
