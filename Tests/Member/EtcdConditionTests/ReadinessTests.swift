// The findings about what has not gone wrong yet.

import EtcdBase
import EtcdCondition
import Testing

@Suite("Readiness")
struct ReadinessTests {
    private func causes(_ parts: [Readiness.Part], limits: [Int] = [1], isConfirmed: Bool = true, heals: Bool = true) -> [String] {
        let all = parts.enumerated().map { position, part in
            let settings = position < limits.count ? [Readiness.learnersMaxFlag: "\(limits[position])"] : [:]
            return Readiness.Participant(name: "m\(position)", part: part, givesCopies: true, settings: settings)
        }
        var (readiness, condition) = (Readiness(local: all[0], others: all.dropFirst().reversed()), Condition())
        readiness.heals = heals
        condition.record(.rows(areConfirmed: true))
        condition.record(.users(areConfirmed: isConfirmed))
        return readiness.findings(condition).map(\.cause)
    }

    @Test("healing needs a third voter and a learner's place that no replica takes")
    func healing() {
        let three: [Readiness.Part] = [.voter, .voter, .voter]
        for parts in [[.voter], three, three + [.learner], [.voter, .voter, .learner]] { #expect(causes(parts) == []) }
        #expect(causes([.voter, .voter]).joined().contains("a third voter") && causes([.voter, .voter], heals: false) == [])
        #expect(causes(three + [.readReplica]).joined().contains("--max-learners=2") && causes(three + [.readReplica], limits: [2]) == [])
        #expect(causes(three + [.readReplica], limits: [2, 1, 2]).first == "--max-learners is 1 on m1; 2 on m0, m2")
        #expect(causes(three + [.readReplica], limits: [2, 1, 2]).count == 2 && causes(three, isConfirmed: false).count == 1)
    }

    @Test("a certificate is announced a week before its end, and an authority a month")
    func certificates() {
        func code(days: Int64, isAuthority: Bool) -> Finding.Code? {
            CertificateExpiry(flag: "f", isAuthority: isAuthority, end: days * 86_400).finding(now: 0, date: "")?.code
        }
        #expect(
            [8, 7, 0, -1].map { code(days: $0, isAuthority: false) } == [
                nil, .certificateExpires, .certificateExpires, .certificateExpired,
            ])
        #expect([31, 30].map { code(days: $0, isAuthority: true) } == [nil, .certificateExpires])
    }
}
