// Whenever the writes at a voter have failed for ten seconds, the diagnosis has a finding that can explain it.

import EtcdCondition

struct HonestDiagnosis {
    private static let failingMax: VirtualTime = .milliseconds(10_000)
    /// A finding ends with its cause. The next write has then still to be sent, and stored by a quorum.
    private static let recovery: VirtualTime = .milliseconds(1500)
    /// A link counts as down after two election timeouts of silence, and both ends know that from their next vitals. So a partition
    /// that replaces another one ends the old finding before it has its own.
    private static let partitionNoticed: VirtualTime = .milliseconds(3000)
    private static let warnings: [Finding.Code?] = [.diskStalled, .diskSlow, .processStarved, .linkDown, .memberLags]

    private var triedSince: [String: VirtualTime] = [:]
    private var explainedAt: VirtualTime = 0

    /// - Parameters:
    ///   - lastWrites: the members at which a write was tried since the last call, and when one has last succeeded there.
    ///   - partitionedAt: when the last partition began.
    mutating func check(
        _ diagnosis: ClusterDiagnosis, lastWrites: [(name: String, time: VirtualTime)], partitionedAt: VirtualTime, now: VirtualTime
    ) throws(Violation) {
        triedSince = Dictionary(uniqueKeysWithValues: lastWrites.map { ($0.name, triedSince[$0.name] ?? now) })
        if diagnosis.entries.contains(where: { $0.report.isCritical || Self.warnings.contains($0.code) }) { explainedAt = now }
        guard now - explainedAt > Self.recovery else { return }
        let hasEndedAFinding: Bool = partitionedAt < explainedAt + Self.recovery
        if hasEndedAFinding, now - partitionedAt <= Self.partitionNoticed { return }
        for (name, time) in lastWrites where now - max(time, triedSince[name] ?? now) >= Self.failingMax {
            throw Violation(checker: "diagnosis", text: "the writes at \(name) have failed for ten seconds, and no finding explains it")
        }
    }
}
