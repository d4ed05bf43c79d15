// Opens the `Gate` of a running member, and gives a new cluster its root user before that.

import EtcdBase
import EtcdCondition
import EtcdDataDirectory
import EtcdFileIO
import EtcdMember
import EtcdMembership
import EtcdMessages
import EtcdReplica

final class GateWatch {
    /// A request may get no response, for example if a repair replaces the database. It is repeated after this time.
    private static let patience: Duration = .seconds(2)

    private weak var host: (any TaskHost)?
    private let flags: JoinSettings
    private let listed: [ListedMember]
    private let files: MemberDirectory
    private let answers: WaitingAnswers
    private var noted: Gate?
    /// The listed members that have answered as read replicas.
    private var replicas: Set<ListedMember> = []
    /// The members that have answered that they have no `--backup-to`.
    private var withoutBackups: Set<MemberID> = []
    private var hasAsked: Bool = false
    private var busyUntil: Instant?
    private var rootIsDueSince: Instant?
    private var passwordHash: Result<Bytes, RootPasswordProblem>?
    private var repeats: RepeatFilter = RepeatFilter()
    var whenOpen: () -> Void = {}

    init(_ host: any TaskHost, _ flags: JoinSettings, listed: [ListedMember], _ files: MemberDirectory, _ answers: WaitingAnswers) throws {
        (self.host, self.flags, self.listed, self.files, self.answers) = (host, flags, listed, files, answers)
        guard flags.isAutomatic else {
            try files.remove(.gate)
            return
        }
        let closed = Gate(.joined, voters: Gate.healingVoters, needsRoot: flags.rootPassword != nil, needsBackup: flags.restoresItself)
        noted = try files.read(.gate(ifDamaged: closed))
        // Hashing takes so long that a leader would miss its heartbeats, so it comes before the member runs.
        if noted != nil { passwordHash = flags.rootPassword?() }
    }

    /// Nil if the member may serve clients.
    var gate: Gate? {
        guard let noted, let membership = host?.state.membership else { return noted }
        return noted.following(
            listedVoters: flags.usesRecords ? nil : 1 + otherVoters.count, isOnlyVoter: membership.voters.map(\.id) == [membership.localID])
    }

    private var otherVoters: [ListedMember] { listed.filter { $0.name != flags.local.name && !replicas.contains($0) } }

    /// A member that was down when its cluster opened cannot tell that from the cluster's later state.
    func review(_ round: StandingRound) {
        guard let host, noted?.holdsCluster == true else { return }
        hasAsked = true
        withoutBackups = Set(round.answers.values.filter { !$0.writesBackups }.map(\.number))
        for (other, answer) in round.answers where answer.holding == .nothing && answer.traits?.wantsVote == false {
            replicas.insert(other)
        }
        let isOpen: Bool = round.answers.values.contains {
            $0.cluster?.identity.fits(host.state.identity) == true && $0.gate?.holdsCluster == false
        }
        if isOpen { host.catchUp { [self] error in if error == nil, noted != nil { noted = .ofOpenCluster } } }
    }

    func tick() {
        guard let host, let gate, busyUntil.map({ host.now >= $0 }) ?? true else { return }
        let (member, membership): (MemberState, Membership) = (host.state, host.state.membership)
        guard let own = membership.local, own.isStarted, flags.isReadReplica || !own.isLearner else {
            if membership.local?.isStarted != true { answers.explain("catching up with the cluster \(member.identity) as a learner") }
            return
        }
        if membership.voters.count < gate.voters { return wait(shortage(gate, member), host, isFault: member.otherCluster != nil) }
        let hasWriter = flags.writesBackups || membership.members.contains { $0.id != own.id && !withoutBackups.contains($0.id) }
        if gate.needsBackup, hasWriter, !host.isBackedUp {
            return wait(
                "the restored cluster serves clients when a member's --backup-to has its first full snapshot, "
                    + "or when no member has --backup-to", host)
        }
        if givesRoot(member) { return createRoot(host) }
        if gate.needsAuthentication, !member.isAuthEnabled {
            return wait("the cluster serves clients when its restored member has enabled authentication", host)
        }
        busyUntil = host.now + Self.patience
        // After a crash, the member would otherwise serve a state from before authentication was enabled.
        host.request(.readDatabase) { [self] _ in open() }
    }

    private func shortage(_ gate: Gate, _ member: MemberState) -> String {
        let membership: Membership = member.membership
        let missing: [ListedMember] = otherVoters.filter { one in !membership.voters.contains { one.sharesURL(with: $0.peerURLs) } }
        let names: String = missing.isEmpty ? "further members" : missing.map(\.label).joined(separator: " and ")
        guard gate.cause == .restored else {
            return "the new cluster serves clients when it has \(gate.voters) voters; waiting for \(names)"
        }
        let reason: String = "the restored cluster serves clients when it has \(gate.voters) voters; waiting for \(names)"
        // The others may still be the working cluster, with newer writes.
        if let finding = member.otherCluster { return "\(reason); \(finding.cause). \(finding.remedy.text)" }
        guard hasAsked else { return reason }
        return "\(reason). Start them with their data directories moved away. If they are gone for good, start this member with an "
            + "--initial-cluster that lists only itself"
    }

    /// After a restore, a member that joins leaves it to the restored one: it could not tell whether clients have disabled it since.
    private func givesRoot(_ member: MemberState) -> Bool {
        guard let gate else { return false }
        return gate.needsAuthentication ? gate.cause != .joined && !member.isAuthEnabled : gate.needsRoot && member.lacksRoot
    }

    private func createRoot(_ host: any TaskHost) {
        let reason: String = "the new cluster serves clients when authentication is enabled"
        switch passwordHash {
        case nil: wait("\(reason); waiting for a voter with --initial-root-password-file", host)
        case .failure(let problem): wait("\(reason), but \(problem)", host, isFault: true)
        case .success(let hash):
            answers.explain(reason)
            // All members would warn of a second request for the same user. So the leader goes first, but it may lack the password.
            let since = rootIsDueSince ?? host.now
            rootIsDueSince = since
            guard host.state.isLeader || host.now - since >= Self.patience else { return }
            busyUntil = host.now + Self.patience
            // A member that lags may not know yet that the cluster has opened, and that its clients have chosen otherwise.
            host.catchUp { [self] error in
                guard error == nil, let host = self.host else { return }
                guard givesRoot(host.state) else { return busyUntil = nil }
                host.request(.propose(host.state.requestForRoot(hash: hash, replacesPassword: gate?.needsAuthentication == true))) {
                    [self] response in
                    busyUntil = nil
                    if case .applied(.success) = response { tick() }
                }
            }
        }
    }

    private func open() {
        guard let host, noted != nil else { return }
        do throws(FileError) {
            try files.remove(.gate)
        } catch {
            if repeats.admits("\(error)", now: host.now) { host.report(.noteNotRemoved(error)) }
            return
        }
        noted = nil
        answers.explain("waiting for a leader")
        host.report(.gateOpens)
        whenOpen()
    }

    private func wait(_ reason: String, _ host: any TaskHost, isFault: Bool = false) {
        answers.explain(reason)
        guard repeats.admits(reason, now: host.now) else { return }
        host.report(.gateStaysClosed(reason: reason, isWarning: isFault || repeats.isOverdue(now: host.now)))
    }
}
