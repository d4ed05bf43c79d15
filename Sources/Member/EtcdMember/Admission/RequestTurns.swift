// Limits how much the member's thread does for clients before it looks at new requests, messages of other members and results of
// the disk. What is left then waits here, and the callers take turns.

import EtcdBase
import EtcdMessages

/// Shared by all connections of a member. Confined to the member's thread.
///
/// Costs are estimates, in units of which about 14 take a microsecond. They are not measured, so that the simulator can repeat a run.
package final class RequestTurns {
    /// The cost of a small request, such as a put.
    package static let requestCost = 64
    /// The cost of a key that a read examines.
    private static let keyCost = 4
    /// This many bytes of a request or of examined rows cost one unit.
    private static let bytesPerUnit = 256
    /// In a request without values, this many bytes beyond `CheckedRequest.smallBytes` cost one unit. Such a request is usually
    /// small. A large one may have thousands of fields or very long names, which take much longer to decode and to check than a value.
    private static let fieldBytesPerUnit = 4
    /// An iteration begins no more requests after 1,024 small ones, which take 2 to 5 milliseconds. Ordinary batches have a thirtieth of
    /// them. Requests that wait cost twice as much, so this must be rare.
    package static let iterationCostMax = 1024 * requestCost

    /// With several callers, an iteration begins no more requests after 128 small ones. Each request then waits for fewer others to be
    /// written to the disk and applied. A single caller gets large batches, which need fewer syncs.
    private static let sharedCostMax = 128 * requestCost
    /// There are several callers until only one of them has had to wait for this many iterations, which is about a second under load.
    private static let sharedIterations = 1024

    /// An iteration begins no more reads after these have examined two thousand keys, which takes half a millisecond. Waiting adds
    /// little to the cost of a large read.
    private static let readCostMax = 2048 * keyCost
    /// The same with several callers. A write takes several iterations, and waits for the reads of each.
    private static let sharedReadCostMax = 512 * keyCost

    /// No more is read from a caller's connections while its waiting requests need more memory than this.
    private static let callerBytesMax = 8 << 20
    /// The memory that a waiting request needs besides its own bytes.
    private static let waitingRequestBytes = 512

    /// The most that an iteration does for requests. Simulated members have lower limits.
    package var costMax = iterationCostMax
    /// Knows how much more than others a caller gets.
    private let limiter: ClientLimiter
    /// What the running iteration has done so far.
    private var cost = 0
    /// The part of `cost` that reads have caused.
    private var readCost = 0
    private var waiting = FairQueue<CallerName, Turn>()
    /// The last caller that had to wait.
    private var lastCaller: CallerName?
    /// For how many more iterations there are several callers.
    private var iterationsLeft = 0
    /// Callers whose connections are not read at the moment, and the turns that continue reading.
    private var heldBack: [CallerName: [Turn]] = [:]

    init(_ limiter: ClientLimiter) { self.limiter = limiter }

    /// Whether requests are left for the next iteration.
    var hasWaiting: Bool { !waiting.isEmpty }
    /// Whether new requests have to wait.
    var isOver: Bool { hasDoneEnough || !waiting.isEmpty }
    private var hasDoneEnough: Bool { cost >= currentCostMax || hasReadEnough }
    private var hasReadEnough: Bool { readCost >= (iterationsLeft > 0 ? Self.sharedReadCostMax : Self.readCostMax) }
    private var currentCostMax: Int { iterationsLeft > 0 ? min(costMax, Self.sharedCostMax) : costMax }
    /// Whether reads have to wait whose read index was confirmed. Small ones may use as much time again as new requests: the reads
    /// of a batch would otherwise never fit into its iteration.
    var isOverForReads: Bool { cost >= 2 * costMax || hasReadEnough }

    /// Whether a batch with this many requests can be handled in order of arrival.
    func canHandle(requests count: Int) -> Bool { waiting.isEmpty && cost + count * Self.requestCost <= currentCostMax }

    // MARK: Costs

    func handled(requestBytes: Int, hasValues: Bool = true) {
        cost += Self.requestCost + requestBytes / Self.bytesPerUnit
        if !hasValues { cost += max(0, requestBytes - CheckedRequest.smallBytes) / Self.fieldBytesPerUnit }
    }

    func read(keys: Int, bytes: Int) {
        let added = keys * Self.keyCost + bytes / Self.bytesPerUnit
        cost += added
        readCost += added
    }

    // MARK: Waiting

    /// Queues a request until it is the caller's turn.
    /// - Parameters:
    ///   - requestBytes: the memory that the request needs while it waits.
    ///   - isUrgent: whether the request goes before the caller's other ones.
    func wait(_ caller: CallerName, requestBytes: Int, isUrgent: Bool = false, _ turn: Turn) {
        if caller != lastCaller {
            if lastCaller != nil { iterationsLeft = Self.sharedIterations }
            lastCaller = caller
        }
        waiting.append(turn, from: caller, size: requestBytes + Self.waitingRequestBytes, isUrgent: isUrgent)
    }

    /// Whether the caller has so many waiting requests that no more should be read from its connections.
    func hasMany(of caller: CallerName) -> Bool { waiting.size(of: caller) > Self.callerBytesMax }

    /// Adds a turn for the time when half of the caller's requests were handled.
    func waitForFewer(of caller: CallerName, _ turn: Turn) { heldBack[caller, default: []].append(turn) }

    /// Handles waiting requests until the iteration has done enough.
    func run(_ take: (Turn) -> Void) {
        while !hasDoneEnough, runNext(take) {}
    }

    /// To be called at the end of an iteration.
    func iterationEnded() {
        (cost, readCost) = (0, 0)
        iterationsLeft = max(0, iterationsLeft - 1)
    }

    /// Handles all waiting requests. The services must have stopped, so that they refuse them.
    func stop(_ take: (Turn) -> Void) {
        while runNext(take) {}
    }

    private func runNext(_ take: (Turn) -> Void) -> Bool {
        guard let (caller, turn) = waiting.popFirst() else { return false }
        let before = cost
        take(turn)
        waiting.charge((cost - before) / limiter.weight(of: caller))
        if !heldBack.isEmpty, waiting.size(of: caller) <= Self.callerBytesMax / 2, let turns = heldBack.removeValue(forKey: caller) {
            turns.forEach(take)
        }
        return true
    }
}

extension RPC {
    /// Whether the call goes before the caller's other ones: leases expire if they are not renewed in time, clients leave a member
    /// whose health check is late, and compaction frees memory.
    var isUrgent: Bool {
        switch self {
        case .leaseGrant, .leaseRevoke, .leaseKeepAlive, .leaseTimeToLive, .leaseLeases, .healthCheck, .healthWatch, .healthList, .compact:
            true
        default: false
        }
    }

    /// Whether a large request of this kind usually consists of values.
    var hasValues: Bool {
        switch self {
        case .put, .txn, .electionCampaign, .electionProclaim: true
        default: false
        }
    }
}
