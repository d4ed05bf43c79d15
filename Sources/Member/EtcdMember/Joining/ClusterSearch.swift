// What a member without usable data does with the answers of the others: it founds or restores the cluster, asks to join it, or waits.
//
// Two rules carry the safety. Such a member never takes an ID that exists, because it may have voted under it. And only the first
// listed member founds, as a cluster of one with a random token, so that founders need no agreement and IDs never repeat.

package import EtcdBackup
package import EtcdBase
package import EtcdCondition
import EtcdMembership

package struct ClusterSearch: Sendable {
    package struct Settings: Sendable {
        package var local: ListedMember
        /// The members of the list in their given order. It may lack the local one.
        package var listed: [ListedMember]
        /// False with `join`, for a read replica, and if the list comes from SRV records.
        package var mayFound: Bool
        package var token: String
        package var traits: MemberTraits
        package var electionTimeout: Duration
        /// See `Standing.obstacle`.
        package var obstacle: String?
        /// The newest revision in the backup that is the obstacle, and the command that restores it for this member.
        package var backup: (revision: Int64, command: String)?
        /// See `Standing.backupEnd`.
        package var backupEnd: BackupEnd?
        /// Nil unless the member has `--auto-restore`, and nothing in its backup is in the way.
        package var restore: Restore?
        /// Why the member must not found an empty cluster; nil if it may. It still restores and joins.
        package var noBootstrapReason: String?
        /// Whether the member has `--initial-root-password-file`.
        package var wantsRoot: Bool = false
        /// Whether the member has a damaged log, which it has not set aside yet.
        package var hasDamagedLog = false
        /// Whether that log is of a learner that was about to become a voter.
        package var wasJoining = false
        /// False if the names in the list are made up, as for SRV records.
        package var comparesNames: Bool = true
        /// Nil if it is unknown.
        package var room: DiskRoom?

        package var wouldFound: Bool { mayFound && !hasDamagedLog && listed.first?.name == local.name }

        package init(
            local: ListedMember, listed: [ListedMember], mayFound: Bool, token: String, traits: MemberTraits, electionTimeout: Duration
        ) {
            self.local = local
            self.listed = listed
            self.mayFound = mayFound
            self.token = token
            self.traits = traits
            self.electionTimeout = electionTimeout
        }
    }

    package struct Restore: Sendable {
        /// See `BackupSurvey.ends`.
        let ends: [UInt64: LogIndex]
        /// Whether the backup has got no file for so long that its writers count as gone.
        let isSilent: Bool

        package init(ends: [UInt64: LogIndex], isSilent: Bool) { (self.ends, self.isSilent) = (ends, isSilent) }
    }

    package enum Step: Sendable, Equatable {
        /// Found a cluster of one with a random token, and store the gate before the log.
        case found(Gate)
        /// The same, with the newest state of the backup.
        case restore(Gate)
        /// Send the request to this voter, and pass its answer to `answered`.
        case ask(ListedMember, ClusterIdentity, JoinRequest)
        /// Set the damaged files aside without an assurance, and go on searching.
        case setAside
        /// The text says for whom or for what.
        case wait(String)
    }

    /// A founder listens for this many election timeouts. In that time, a member that it does not list would call it.
    package static let listeningTimeouts = 5

    /// Anybody can send requests. No cluster has this many members.
    private static let witnessesMax = 256

    package var settings: Settings
    package private(set) var number: UInt64
    private let begun: Instant
    /// The members that have called, or have answered with data. Silence does not clear them, because a partition looks the same.
    private var witnesses: Set<MemberID> = []
    private var hasHeardCluster = false
    /// The numbers of the others, if none of them had data in the last round.
    private var emptyNumbers: [UInt64]?
    /// Members that the cluster has and the list lacks. One of them may be the only voter that admits.
    private var unlisted: [ListedMember] = []
    /// How many requests got no answer. The next one goes to another voter.
    private var silences = 0
    /// See `Standing.willRestore`.
    private var willRestore: Bool = false
    /// A member whose backup has entries that this member's lacks, if that has prevented a restore in the last round.
    package private(set) var newerBackup: ListedMember?

    /// - Parameter number: random, and not 0. A member that has had a log under its number needs a new search with a new one.
    package init(_ settings: Settings, number: UInt64, now: Instant) {
        self.settings = settings
        self.number = number
        begun = now
    }

    private var others: [ListedMember] { settings.listed.filter { $0.name != settings.local.name } }
    private var wouldFound: Bool { settings.wouldFound }

    /// The members to ask in the next round.
    package var targets: [ListedMember] { others + unlisted }

    /// Whether a member with data has called or answered.
    package var hasHeardOthers: Bool { hasHeardCluster || !witnesses.isEmpty }

    /// Whether the next round may found or restore the cluster.
    package var hasFoundNobody: Bool { emptyNumbers != nil }

    /// This member's answer to the others.
    package var standing: Standing {
        var standing = Standing(
            name: settings.local.name, number: number, holding: settings.hasDamagedLog ? .damagedLog : .nothing, traits: settings.traits)
        standing.wouldFound = wouldFound
        (standing.obstacle, standing.backupRevision) = (settings.obstacle, settings.backup?.revision)
        (standing.backupEnd, standing.willRestore) = (settings.backupEnd, willRestore)
        standing.gate = Gate(.joined, voters: 0, needsRoot: settings.wantsRoot)
        return standing
    }

    /// To be called for each Raft request that arrives.
    package mutating func heardRaft(from sender: MemberID) {
        if witnesses.count < Self.witnessesMax { witnesses.insert(sender) }
    }

    /// - Parameter answers: those of one round of questions to `targets`, which began after the last round had ended. Silent members
    ///   are missing.
    package mutating func decide(_ answers: [ListedMember: Standing], now: Instant) -> Step {
        let heard = targets.compactMap { member in answers[member].map { (member: member, standing: $0) } }
            .filter { !isMisnamed($0.member, $0.standing) }
        let earlierNumbers = emptyNumbers.take()
        (willRestore, newerBackup) = (false, nil)
        for (_, standing) in heard where standing.holding == .nothing { witnesses.remove(standing.number) }
        let views = heard.compactMap { member, standing in standing.cluster.map { (member: member, id: standing.number, view: $0) } }
        guard let first = views.first else { return decideAlone(answers, earlierNumbers, now) }
        hasHeardCluster = true
        if let conflict = ClusterIdentity.conflict(among: views.map(\.view.identity)) {
            let (one, other) = (views[conflict.0], views[conflict.1])
            return .wait(
                "\(one.member.label) is in the cluster \(one.view.identity), but \(other.member.label) is in the cluster "
                    + "\(other.view.identity); stop the members of the wrong one, and move their data directories away")
        }
        noteUnlisted(views.flatMap(\.view.members))
        // All askers prefer the same voter, which makes one change at a time.
        let voters = views.filter(\.view.admits).sorted { Self.rank($0.id, $0.view) < Self.rank($1.id, $1.view) }
        if voters.isEmpty {
            return .wait(
                "waiting for a voter of the cluster \(hexadecimal(first.view.id)) that runs with --initial-cluster-state=auto or join; "
                    + "only such a voter admits members. If all voters are lost, recover from a learner, or move the data directories away")
        }
        let voter = voters[silences % voters.count]
        let former = voter.view.members.first { $0.id != number && settings.local.sharesURL(with: $0.peerURLs) }
        // Such a learner loses its place if it is silent for long. With sound files it would join again, too.
        if settings.hasDamagedLog, settings.wasJoining, former == nil { return .setAside }
        if settings.hasDamagedLog || former != nil,
            let shortage = settings.room?.shortage(databaseBytes: answers[voter.member]?.databaseBytes)
        {
            return .wait(shortage)
        }
        let request = JoinRequest(
            settings.hasDamagedLog ? .assurance : .admission(replacing: former?.id), asker: settings.local, number: number,
            token: settings.token, traits: settings.traits)
        return .ask(voter.member, voter.view.identity, request)
    }

    /// One wrong address in the list must not lead into somebody else's cluster.
    private func isMisnamed(_ member: ListedMember, _ standing: Standing) -> Bool {
        settings.comparesNames && others.contains(member) && !member.name.isEmpty && !standing.name.isEmpty && standing.name != member.name
    }

    /// To be called after each `Step.ask`. If the wish is granted, the member starts with `number` as its ID, or sets its damaged log
    /// aside.
    /// - Parameters:
    ///   - answer: nil if there was none.
    ///   - freshNumber: random, and not 0. It replaces a number that the cluster has removed.
    package mutating func answered(_ answer: JoinAnswer?, freshNumber: UInt64) {
        if answer == nil { silences += 1 }
        if answer == .removed { number = freshNumber }
    }

    /// A leader comes first, then the voters that know one.
    private static func rank(_ id: MemberID, _ view: ClusterView) -> (Int, MemberID) {
        (view.leader == id ? 0 : view.leader != 0 ? 1 : 2, id)
    }

    private mutating func noteUnlisted(_ members: [ClusterMember]) {
        unlisted = []
        for member in members where !member.isLearner {
            if (targets + [settings.local]).contains(where: { $0.sharesURL(with: member.peerURLs) }) { continue }
            unlisted.append(ListedMember(member))
        }
    }

    // MARK: No cluster answers

    private mutating func decideAlone(_ answers: [ListedMember: Standing], _ earlierNumbers: [UInt64]?, _ now: Instant) -> Step {
        let silent = others.filter { answers[$0] == nil }
        let missing = silent.isEmpty ? nil : "waiting for an answer from " + silent.map(\.label).joined(separator: " and ")
        if settings.hasDamagedLog, let reason = misnaming(answers) { return .wait(reason) }
        if settings.hasDamagedLog { return .wait(missing ?? "waiting for other members that have a quorum") }
        if let restorer = others.first(where: { answers[$0]?.willRestore == true }), !wouldFound {
            return .wait(missing ?? "waiting for \(restorer.label) to restore the cluster from its backup")
        }
        let restore: Restore? = wouldFound ? settings.restore : nil
        var reason: String? = objection(answers, despiteBackups: restore != nil)
        if reason == nil, let restore {
            // While the backup grows, the others may only have read it later.
            newerBackup = others.first { other in
                restore.isSilent && answers[other]?.backupEnd.map { restore.ends[$0.history] ?? 0 < $0.index } == true
            }
            if newerBackup == nil { willRestore = true } else { reason = objection(answers, despiteBackups: false) }
        }
        if wouldFound, settings.obstacle == nil { newerBackup = others.first { answers[$0]?.backupEnd != nil } }
        if let reason { return .wait(missing.map { "\($0); \(reason)" } ?? reason + restoreAdvice(answers)) }
        if let missing { return .wait(missing) }
        if !willRestore, let reason = settings.noBootstrapReason {
            return .wait("no listed member has data, and no empty cluster is bootstrapped: \(reason)")
        }
        guard wouldFound else {
            let founder = others.first { answers[$0]?.wouldFound == true }
            return .wait(
                founder.map { "waiting for \($0.label) to bootstrap the cluster" }
                    ?? "waiting for a cluster: no listed member has data, and none may bootstrap a cluster. Only the first member of "
                    + "--initial-cluster may do so, and only with --initial-cluster-state=auto")
        }
        if hasHeardOthers {
            let callers = witnesses.sorted().map { hexadecimal($0) }.joined(separator: ", ")
            return .wait(
                "waiting for an existing cluster that has contacted this member since it started"
                    + (callers.isEmpty ? "" : ", from the members \(callers)")
                    + "; add its members to --initial-cluster, or start this member again if they are gone for good")
        }
        // The answers of one round are from different moments. If two rounds have the same numbers, all were empty between them.
        emptyNumbers = others.compactMap { answers[$0]?.number }
        guard emptyNumbers == earlierNumbers, now - begun >= settings.electionTimeout * Self.listeningTimeouts else {
            return .wait(
                "no listed member has data; listening for other members before \(willRestore ? "restoring" : "bootstrapping") the cluster")
        }
        if restore?.isSilent == false {
            return .wait("restoring the cluster when the backup has got no new file for two minutes; its cluster may still be running")
        }
        let voters: Int = 1 + others.count { answers[$0]?.traits?.wantsVote == true }
        if willRestore { return .restore(Gate(restoredWith: voters, needsBackup: true)) }
        return .found(Gate(foundingWith: voters, needsRoot: settings.wantsRoot || others.contains { answers[$0]?.gate?.needsRoot == true }))
    }

    /// Only one member names a command, because a restore on each would make several clusters. And none does while a member has anything
    /// that may be newer than the backups.
    private func restoreAdvice(_ answers: [ListedMember: Standing]) -> String {
        let all: [(member: ListedMember, standing: Standing)] = settings.listed.compactMap { member in
            (member.name == settings.local.name ? standing : answers[member]).map { (member, $0) }
        }
        guard !hasHeardOthers, misnaming(answers) == nil,
            (all.map(\.standing) + [standing]).allSatisfy({ $0.holding == .nothing && ($0.obstacle == nil || $0.backupRevision != nil) }),
            let revision = all.compactMap(\.standing.backupRevision).max(),
            let newest = all.first(where: { $0.standing.backupRevision == revision && $0.standing.traits?.wantsVote == true })?.member
        else { return "" }
        guard newest.name == settings.local.name, let command = settings.backup?.command else {
            return ". Restore nothing on this machine: \(newest.label) has the newest backup, and its log shows the restore command"
        }
        return
            ". This member has the newest backup: run `\(command)` on this machine only. The member then starts, and the others join"
    }

    private func misnaming(_ answers: [ListedMember: Standing]) -> String? {
        for member in others {
            guard let standing = answers[member], isMisnamed(member, standing) else { continue }
            return "\(member.label) answers with the name \"\(standing.name.excerpt())\"; correct --initial-cluster or --name"
        }
        return nil
    }

    /// What forbids a new cluster among the answers.
    /// - Parameter despiteBackups: whether the new cluster begins with the newest state of a backup.
    private func objection(_ answers: [ListedMember: Standing], despiteBackups: Bool) -> String? {
        let refusal = "no cluster is founded, because "
        if let reason = misnaming(answers) { return refusal + reason }
        if let obstacle = settings.obstacle, !despiteBackups { return refusal + "this member \(obstacle)" }
        for member in others {
            guard let standing = answers[member] else { continue }
            if standing.holding == .damagedLog { return refusal + "\(member.label) has a damaged log" }
            if standing.holding == .removedMember { return refusal + "\(member.label) has the data of a removed member" }
            if let obstacle = standing.obstacle, !despiteBackups || standing.backupEnd == nil {
                return refusal + "\(member.label) \(obstacle)"
            }
            if wouldFound, standing.wouldFound {
                return refusal
                    + "\(member.label) is also first in its own list; give all members the same --initial-cluster, in the same order"
            }
        }
        return nil
    }
}
