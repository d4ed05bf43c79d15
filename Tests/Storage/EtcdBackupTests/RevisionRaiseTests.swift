// By how much a command raises the revision.

import EtcdBackup
import Testing

@Suite("Raising the revision")
struct RevisionRaiseTests {
    private static let usual: Int64 = 1_000_000_000
    /// That of `now`.
    private static let clock: Int64 = 3_153_600_050_000
    /// Half a second after the beginning of 2027.
    private static let now: Int64 = 1_798_761_600_500_000_000

    private func outcome(
        _ request: RevisionRaise.Request = .byClock(fallback: 7), from revision: Int64 = 50, known: Int64 = 0, isAlone: Bool = true,
        now: Int64 = now
    ) -> RevisionRaise.Outcome {
        RevisionRaise(request, isClusterOfOne: isAlone, knownRevision: known, now: now).outcome(from: revision)
    }

    @Test("a cluster of one begins at the clock's number, whatever its data have", arguments: [0, 50, clock - 1])
    func byClock(revision: Int64) {
        let found = outcome(from: revision, known: Self.clock - 1)
        #expect(revision + Int64(found.amount) == Self.clock && !found.needsWarning)
    }

    @Test("a clock that is behind, or too far, gives the fixed number and a warning")
    func doubts() {
        let end: Int64 = RevisionRaise.epoch + 1_000_000_000_000_000_000
        let found = [
            outcome(from: Self.clock), outcome(known: Self.clock), outcome(now: 0), outcome(now: .min), outcome(now: end + 10_000),
            outcome(isAlone: false),
        ]
        #expect(found.map(\.doubt) == [.clockIsBehind, .clockIsBehind, .clockIsBehind, .clockIsBehind, .clockIsTooFar, .severalMembers])
        #expect(found.allSatisfy { $0.amount == 7 } && outcome(now: end).doubt == nil)
    }

    @Test("the operator's number stays, and has a warning only if the backup shows that it is too small")
    func chosen() {
        #expect(outcome(.amount(10), known: 60).amount == 10 && !outcome(.amount(10), known: 60).needsWarning)
        #expect(outcome(.amount(10), known: 61).repeatsKnownRevisions)
        #expect(outcome(.nothing).amount == 0 && outcome(.nothing).needsWarning)
    }

    @Test("the safe number leads above the clock, the backup, and an earlier fixed bump", arguments: [50, clock - usual, clock - 1])
    func safeAmount(revision: Int64) {
        for known in [0, Self.clock + 5 * Self.usual] {
            let raised: Int64 = revision + Int64(outcome(from: revision, known: known, isAlone: false).safeAmount)
            #expect(raised >= Self.clock && raised > known && raised > revision + Self.usual)
        }
    }
}
