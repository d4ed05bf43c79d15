// Has the cluster take a member's new peer URLs, and keeps `FlagMemory`, which tells a new flag from an old one.

import EtcdBase
import EtcdDataDirectory
import EtcdFileIO
import EtcdMember
import EtcdMembership
import EtcdReplica

final class MoveWatch {
    /// A member that moves serves no clients for up to this many election timeouts, because an operator takes that as the sign to move the
    /// next one.
    private static let holdingTimeouts: Int = 5

    private weak var host: (any TaskHost)?
    private let flags: JoinSettings
    private let files: MemberDirectory
    private let begun: Instant
    private var saved: FlagMemory?
    /// Set while the cluster does not have the new peer URLs.
    private var formerURLs: [String]?
    /// Each request goes to another voter than the last one.
    private var requests: Int = 0
    private var repeats: RepeatFilter = RepeatFilter()

    init(_ host: any TaskHost, _ flags: JoinSettings, _ files: MemberDirectory) throws(FileError) {
        (self.host, self.flags, self.files, begun) = (host, flags, files, host.now)
        // The note would be outdated at a later start with `auto`.
        if !flags.isAutomatic { try files.remove(.flags) }
        saved = FlagMemory(json: files[.flags])
        if let former = saved?.peerURLs, !flags.local.hasSameURLs(as: former) { formerURLs = former }
    }

    var savedTraits: [MemberID: MemberTraits] { saved?.traits ?? [:] }
    var isMoving: Bool { formerURLs != nil }
    var holdsClients: Bool { isMoving && (host?.now ?? begun) - begun < flags.electionTimeout * Self.holdingTimeouts }

    /// The member's own new address, while the cluster has another one. No advice may lead to an address at which nobody answers.
    var targets: [ListedMember] {
        host?.state.membership.local.map { flags.local.sharesURL(with: $0.peerURLs) } == false ? [flags.local] : []
    }

    func review(_ round: StandingRound) {
        guard let host else { return }
        host.state.isUnreachable =
            round.failures[flags.local] != nil || round.answers[flags.local].map { $0.number != host.localID } == true
    }

    func save(_ traits: [MemberID: MemberTraits]) {
        let current: FlagMemory = FlagMemory(peerURLs: formerURLs ?? flags.local.peerURLs, traits: traits)
        guard current != saved else { return }
        do throws(FileError) {
            try files.write(.flags, current.json)
            saved = current
        } catch {
            if let host, repeats.admits("\(error)", now: host.now) { host.report(.flagsNotNoted(error)) }
        }
    }

    func seek(_ round: StandingRound, _ host: any TaskHost, _ done: @escaping () -> Void) {
        let membership: Membership = host.state.membership
        if membership.local.map({ flags.local.hasSameURLs(as: $0.peerURLs) }) == true { return finish(host, done) }
        // Only another voter's call shows that the others reach the new address.
        let voters: [ListedMember] =
            membership.voters.map(\.id) == [host.localID]
            ? [flags.local] : round.admittingVoters(of: host.state.identity, besides: host.localID)
        guard !voters.isEmpty else {
            wait(StandingRound.noVoter, host)
            return done()
        }
        let voter: ListedMember = voters[requests % voters.count]
        requests += 1
        host.send(JoinRequest(.move, asker: flags.local, number: host.localID, token: flags.token, traits: flags.traits), to: voter) {
            [self] answer in
            guard let host = self.host, !host.isStopping else { return }
            switch answer {
            case .granted: return finish(host, done)
            case .refused(let reason, _): wait("\(voter.label) \(reason)", host)
            case .removed: break
            case nil: wait("waiting for an answer from \(voter.label)", host)
            }
            done()
        }
    }

    /// A member that lags may have the new peer URLs only because it has moved back to them.
    private func finish(_ host: any TaskHost, _ done: @escaping () -> Void) {
        host.catchUpDurably { [self] error in
            defer { done() }
            guard error == nil, let host = self.host, let own = host.state.membership.local, flags.local.hasSameURLs(as: own.peerURLs)
            else { return }
            (formerURLs, host.state.moveObstacle) = (nil, nil)
            save(savedTraits)
            host.report(.moved(to: own.peerURLs))
        }
    }

    private func wait(_ reason: String, _ host: any TaskHost) {
        host.state.moveObstacle = reason
        if repeats.admits(reason, now: host.now) { host.report(.waitsToMove(reason: reason)) }
    }
}
