// Keeps this member's vitals and those of the others, and tells from their arrival which links work.
//
// Vitals travel only on the stream that their receiver has opened. So two members that hear each other can also dial each other.

import EtcdBase

/// What the host has measured since the last tick.
package struct HostTimes: Sendable {
    /// The last write of the log.
    package var sync: Duration?
    /// How late a timer for a random moment has run. Ticks would fall into step with the periods of a CPU limit.
    package var lateness: Duration?
    /// For how long a commit to the database has finished no write or sync. A defragmentation is no commit.
    package var databaseWait: Duration = .zero
    /// The process's anonymous memory, without the requests that event loops keep. 0 without a limit of memory.
    package var ownBytes: Int = 0

    package init() {}
}

/// The cluster as one member sees it.
struct ClusterVitals {
    var own: Vitals = Vitals()
    /// The members that this one hears, and that hear it.
    var reached: [MemberID: Vitals] = [:]
    /// Those that it does not hear, or that do not hear it.
    var lost: Set<MemberID> = []
}

struct VitalsMonitor {
    private struct Link {
        /// Or when the wait for the member began.
        var heardAt: Instant
        var vitals: Vitals?
        /// When the last silence ended; nil while it lasts.
        var heardSince: Instant?
        var steadySince: Instant?
        var roundTrip: Duration?
    }

    // The times are in election timeouts.

    private static let silence: Int = 2
    /// The links of a member that comes back begin at different times, which must not move leadership.
    private static let settling: Int = 3
    /// A member lags if it has not applied what was committed so long ago.
    private static let lag: Int = 5
    /// Equally slow databases do not wait at the same moments, so a member remembers its last long wait.
    private static let databaseMemory: Int = 10

    private let id: MemberID
    private let timeout: Duration
    private var links: [MemberID: Link] = [:]
    private var syncs: RecentMedian = RecentMedian()
    private var lateness: RecentMedian = RecentMedian()
    private var databaseWaitedAt: Instant?
    /// How many of the last syncs in a row have taken half an election timeout.
    private var longSyncs: Int = 0
    private var tickedAt: Instant?
    private var reportedAt: Instant?
    /// The highest known commit index at each of the last reports.
    private var commits: [LogIndex] = []
    private(set) var cluster: ClusterVitals = ClusterVitals()

    init(id: MemberID, electionTimeout: Duration) { (self.id, timeout) = (id, electionTimeout) }

    /// - Parameter vitals: nil for a connected member without a protocol number.
    mutating func heard(_ member: MemberID, _ vitals: Vitals?, now: Instant) {
        links[member]?.heardAt = now
        links[member]?.vitals = vitals
        if links[member]?.heardSince == nil { links[member]?.heardSince = now }
    }

    mutating func heard(_ member: MemberID, echo: Vitals.Echo, now: Instant) {
        if echo.sentAt <= now.nanoseconds { links[member]?.roundTrip = now - Instant(nanoseconds: echo.sentAt) }
    }

    /// Whether this member would soon stall as a leader, and hand over again. A pause of the writes does not make its disk quick.
    var isLogTooSlowToLead: Bool { longSyncs >= 2 }

    /// Call this once per tick.
    /// - Parameter state: this member's vitals, without its times and its links.
    /// - Returns: the vitals for the other members, if they are due.
    mutating func tick(_ state: Vitals, _ times: HostTimes, others: [MemberID], commit: LogIndex, now: Instant) -> Vitals? {
        syncs.record(times.sync, now: now)
        lateness.record(times.lateness, now: now)
        if let sync = times.sync { longSyncs = sync >= timeout / 2 ? longSyncs + 1 : 0 }
        if times.databaseWait >= timeout / 2 { databaseWaitedAt = now }
        // A process that was paused knows nothing about the time between.
        if let last = exchange(&tickedAt, with: now), now - last > timeout { (links, commits) = ([:], []) }
        let medians = (cluster.own.sync, cluster.own.lateness)
        let hadSlowDatabase: Bool = cluster.own.hasSlowDatabase
        cluster = ClusterVitals(own: state)
        (cluster.own.sync, cluster.own.lateness) = medians
        cluster.own.hasSlowDatabase = databaseWaitedAt.map { now - $0 < timeout * Self.databaseMemory } ?? false
        for member in others { judgeLink(to: member, now) }
        measureRoundTrips(now)
        if links.count > others.count { links = links.filter { others.contains($0.key) } }
        // An equally slow member would count as stalled half an election timeout later, so this news does not wait for the next report.
        let hasNews: Bool = cluster.own.hasSlowDatabase && !hadSlowDatabase
        if let reportedAt, now - reportedAt < timeout / 2 { return hasNews ? cluster.own : nil }
        reportedAt = now
        (cluster.own.sync, cluster.own.lateness) = (syncs.median, lateness.median)
        commits = commits.suffix(2 * Self.lag) + [cluster.reached.values.reduce(commit) { max($0, $1.applied) }]
        return cluster.own
    }

    /// Only a handover for lack of processor time needs them, so a healthy cluster sends no echoes.
    private mutating func measureRoundTrips(_ now: Instant) {
        let isNeeded: Bool = cluster.own.isStarved || cluster.reached.values.contains(where: \.isStarved)
        for (member, link) in links where link.roundTrip != nil {
            if isNeeded, cluster.reached[member] != nil {
                cluster.own.roundTrips[member] = link.roundTrip
            } else {
                links[member]?.roundTrip = nil
            }
        }
        if isNeeded { cluster.own.sentAt = now.nanoseconds }
    }

    private mutating func judgeLink(to member: MemberID, _ now: Instant) {
        var link = links[member] ?? Link(heardAt: now)
        defer { links[member] = link }
        if now - link.heardAt >= timeout * Self.silence {
            (link.vitals, link.heardSince) = (nil, nil)
            cluster.own.unheard.insert(member)
        }
        if cluster.own.unheard.contains(member) || link.vitals?.unheard.contains(id) == true {
            cluster.lost.insert(member)
        } else {
            cluster.reached[member] = link.vitals
        }
        // A member that has ended must be steady for nobody by the time that its leader has lost it.
        let isSteady = cluster.reached[member] != nil && now - link.heardAt < timeout
        link.steadySince = isSteady ? link.steadySince ?? now : nil
        if let since = link.steadySince, now - since >= timeout * Self.settling { cluster.own.steady.insert(member) }
    }

    /// Whether the member's vitals have arrived within an election timeout.
    func hears(_ member: MemberID, now: Instant) -> Bool { links[member].map { $0.vitals != nil && now - $0.heardAt < timeout } ?? false }

    /// Whether this member hears it, or hears another one that has a steady link to it.
    func hasWitness(for member: MemberID, now: Instant) -> Bool {
        hears(member, now: now) || cluster.reached.contains { $0.value.steady.contains(member) && hears($0.key, now: now) }
    }

    /// The lost members, without those whose silence has just ended. Their first vitals tell of the time when one end was away.
    func brokenLinks(now: Instant) -> Set<MemberID> {
        cluster.lost.filter { member in links[member]?.heardSince.map { now - $0 >= timeout * Self.silence } ?? true }
    }

    /// Nil unless the member lags.
    func entriesBehind(applied: LogIndex) -> UInt64? {
        guard commits.count > 2 * Self.lag, applied < commits[0] else { return nil }
        return commits.max().map { $0 - applied }
    }
}
