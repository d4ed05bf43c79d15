// The flags that raise the revision of a new cluster, and the warnings if clients may see a revision twice.

import EtcdBackup
import EtcdCommandLineKit
import EtcdServerLog
import EtcdThreads

enum RevisionFlags {
    static let clockFlag: Flag = Flag(
        "bump-revision-by-clock", nil, .bool, "",
        "For a cluster of one: raise the revision above those of earlier clusters, to a number based on the clock, and mark it compacted"
    )
    /// For scripts that also run with an etcdutl that lacks the flag. They give `--bump-revision`, too.
    static let clockVariable: String = "ETCDUTL_BUMP_REVISION_BY_CLOCK"

    static let flags: [Flag] = [
        Flag("bump-revision", nil, .uint, "0", "How much to increase the latest revision after restore"),
        clockFlag,
        Flag(
            "mark-compacted", nil, .bool, "",
            "Mark the latest revision after restore as the point of scheduled compaction "
                + "(required if --bump-revision > 0, disallowed otherwise)"),
    ]

    /// For `recover`, and for a restore without `--from`.
    static func request(_ call: Invocation) throws(CommandExit) -> RevisionRaise.Request {
        let amount: UInt64 = call.unsigned("bump-revision")
        if try asksForClock(call) { return .byClock(fallback: amount > 0 ? amount : RevisionBump.usual) }
        guard (amount > 0) == call.bool("mark-compacted") else { throw badArguments("--mark-compacted required if --revision-bump > 0") }
        return amount > 0 ? .amount(amount) : .nothing
    }

    /// For a restore with `--from`, which needs no flag.
    static func request(_ call: Invocation, fallback: UInt64) throws(CommandExit) -> RevisionRaise.Request {
        let given: UInt64? = call.changed.contains("bump-revision") ? call.unsigned("bump-revision") : nil
        if try !asksForClock(call), given != nil || call.changed.contains(clockFlag.name) { return .amount(given ?? fallback) }
        return .byClock(fallback: given ?? fallback)
    }

    private static func asksForClock(_ call: Invocation) throws(CommandExit) -> Bool {
        if call.bool(clockFlag.name) {
            guard call.changed.contains("bump-revision") else { return true }
            throw badArguments("--bump-revision and --\(clockFlag.name) exclude each other")
        }
        guard let text = ProcessEnvironment.variables[clockVariable], !text.isEmpty else { return false }
        guard let changed = call.setting(clockFlag, to: text) else {
            throw badArguments("\(clockVariable) must be true or false")
        }
        return changed.bool(clockFlag.name)
    }
}

extension RevisionRaise {
    init(_ request: Request, _ site: RestoreSite, knownRevision: Int64) {
        self.init(
            request, isClusterOfOne: !site.restoresOthers, knownRevision: max(knownRevision, site.revisionOfNamedBackup),
            now: LogClock.system.now())
    }

    /// - Parameter revision: that of the data, before it is raised.
    func warn(from revision: Int64) {
        let outcome: Outcome = outcome(from: revision)
        guard outcome.needsWarning else { return }
        let risk: String =
            outcome.repeatsKnownRevisions
            ? "The backup shows that revisions up to \(knownRevision) are used again, so clients can miss changes"
            : "If an earlier cluster had a higher revision, revisions go back, and its clients miss changes"
        ConsoleLog.warn("\(cause(outcome, from: revision)). \(risk). \(remedy(outcome, from: revision))", ["revision": .number(revision)])
    }

    private func cause(_ outcome: Outcome, from revision: Int64) -> String {
        let result: String = "the revision is raised by \(outcome.amount)"
        return switch outcome.doubt {
        case nil: result
        case .notRequested: "the revision is not raised"
        case .severalMembers: result + ", and not by the clock, because all members need the same number"
        case .clockIsBehind:
            result + ", because this machine's clock gives revision \(clockRevision), and the data or their backup have already reached "
                + "\(max(revision, knownRevision)). The clock is wrong, or an earlier restore went beyond it"
        case .clockIsTooFar:
            result + ", because this machine's clock gives revision \(clockRevision), which is too large for some clients. Check the clock"
        }
    }

    private func remedy(_ outcome: Outcome, from revision: Int64) -> String {
        let number: String = "--bump-revision=\(outcome.safeAmount) --mark-compacted"
        guard isClusterOfOne else {
            return "To prevent that, repeat the command for all members, this one too, and give each the same \(number). "
                + "Only a cluster of one can use --\(RevisionFlags.clockFlag.name)"
        }
        let again: String = "To prevent that, repeat the command with "
        let without: String = request == .nothing ? "" : ", and without --bump-revision"
        if doubtAboutClock(from: revision) == nil { return again + "--\(RevisionFlags.clockFlag.name)" + without }
        if outcome.repeatsKnownRevisions { return again + number }
        return again + "--mark-compacted and a --bump-revision that leads above every revision that clients have seen"
    }
}
