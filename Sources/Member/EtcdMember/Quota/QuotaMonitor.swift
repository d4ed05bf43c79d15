// Tracks how this member reacts when its database gets close to the quota: warnings, refused writes, and the NOSPACE alarm.

package import EtcdBBolt
import EtcdBase
import EtcdCondition

/// A change that the host writes to its log output.
package enum QuotaEvent: Sendable, Equatable {
    /// The database has reached `QuotaPolicy.warningPercent` of its quota.
    case nearlyReached
    /// Only the reserve is left, so the member refuses ordinary writes.
    case writesRefused
    /// The database has room for ordinary writes again.
    case writesAccepted
    /// The database has room again, so the member ends its NOSPACE alarm.
    case alarmEnds
}

package struct QuotaMonitor: Sendable {
    /// Describes the state in which `refusesWrites` is true.
    package static let refusalText: String = StoreRoom.refusalText

    package let policy: QuotaPolicy
    /// Whether the database has reached 80 % of its quota.
    package private(set) var isNearlyReached = false
    /// Whether the member refuses ordinary writes, because only the reserve of the quota is left. True from the first refused write
    /// until there is room again.
    package private(set) var refusesWrites = false
    /// How many writes were refused since the start because only the reserve was left.
    package private(set) var refusals: UInt64 = 0
    /// Whether this member's NOSPACE alarm is on.
    package private(set) var isAlarmRaised: Bool
    /// Whether somebody has raised this member's alarm by hand, for example to stop writes. Such an alarm does not end by itself.
    /// After a restart, the member cannot tell it from an alarm that the member itself has raised.
    private var isAlarmManual = false
    /// Whether a request that raises or ends the alarm is under way.
    package var isAlarmChanging = false

    package init(_ policy: QuotaPolicy, isAlarmRaised: Bool) {
        self.policy = policy
        self.isAlarmRaised = isAlarmRaised
    }

    // MARK: Requests

    func admission(of demand: WriteDemand, _ size: DatabaseStatistics) -> QuotaPolicy.Admission {
        // The request is decoded only if the database is nearly full.
        let most: SpaceDemand = demand.knownSpace ?? SpaceDemand(bytes: SpaceDemand.most(demand.kind, demand.request))
        return policy.admission(of: most, size) == .admitted ? .admitted : policy.admission(of: demand.space, size)
    }

    /// Records that a write was refused because only the reserve is left.
    /// - Returns: the event for the log output; nil if earlier writes were refused for the same reason.
    package mutating func refused() -> QuotaEvent? {
        refusals += 1
        if refusesWrites { return nil }
        refusesWrites = true
        return .writesRefused
    }

    // MARK: Sizes

    /// Compares the sizes with the quota. Call this periodically.
    package mutating func update(_ size: DatabaseStatistics) -> [QuotaEvent] {
        var events: [QuotaEvent] = []
        let warns = policy.warns(size, isWarning: isNearlyReached)
        if warns, !isNearlyReached { events.append(.nearlyReached) }
        isNearlyReached = warns
        if refusesWrites, policy.acceptsWritesAgain(size) {
            refusesWrites = false
            events.append(.writesAccepted)
        }
        return events
    }

    // MARK: The alarm

    /// Whether this member should end its alarm now.
    package func endsAlarm(_ size: DatabaseStatistics) -> Bool {
        isAlarmRaised && !isAlarmManual && !isAlarmChanging && mayEndAlarms(size)
    }

    /// Whether this member has room, and its settings let an alarm end by itself.
    func mayEndAlarms(_ size: DatabaseStatistics) -> Bool { policy.alarmClearPercent > 0 && policy.hasRoomAgain(size) }

    /// To be called when alarms have changed. An alarm that begins while the database has room was raised by hand, unless this member
    /// has just requested it. The database may have shrunk since the request.
    package mutating func alarmChanged(isRaised: Bool, _ size: DatabaseStatistics) {
        if !isRaised || !isAlarmRaised { isAlarmManual = isRaised && !isAlarmChanging && policy.hasRoomAgain(size) }
        isAlarmRaised = isRaised
    }

    /// To be called when a leader's snapshot has replaced all alarms. A new alarm does not count as raised by hand, because its
    /// origin is unknown.
    package mutating func alarmReplaced(isRaised: Bool) { (isAlarmRaised, isAlarmManual) = (isRaised, isRaised && isAlarmManual) }
}
