// The three pools of memory that clients use. They stay apart: a client may stop reading a watch until another call has ended, so
// unread events must not hold up requests.

import EtcdAdmission
import EtcdBase

/// Shared by all connections of a member.
final class ClientMemory {
    /// A caller's accounts, which all its connections share.
    final class Accounts {
        let requests, responses, events: MemoryPool.Account
        fileprivate(set) var connections = 0

        fileprivate init(_ caller: CallerName, _ memory: ClientMemory) {
            requests = memory.requests.account(of: caller)
            responses = memory.responses.account(of: caller)
            events = memory.events.account(of: caller)
        }

        var name: CallerName { requests.caller }
    }

    /// A cancelled call stays in memory until what it waits for has ended, and counts until then.
    let requests: MemoryPool
    /// Each response is complete in memory before it is sent, and a client that reads nothing could request any number of them.
    let responses: MemoryPool
    let events: MemoryPool
    /// The part of `responses` that is complete.
    var unreadBytes = 0
    private var callers: [CallerName: Accounts] = [:]

    init(_ settings: ServiceSettings, _ meter: AdmissionMeter) {
        requests = MemoryPool(.requestMemory, meter, MemoryLimit(total: 0))
        responses = MemoryPool(.responseMemory, meter, MemoryLimit(total: 0))
        events = MemoryPool(.eventMemory, meter, MemoryLimit(total: 0))
        resize(requestBytes: settings.requestMemoryBytes, readBytes: settings.readMemoryBudget)
    }

    func checkInvariants() throws(BrokenInvariant) {
        for pool in [requests, responses, events] { try pool.checkInvariants() }
        try invariant("Unread responses are a part of the pool for responses.", unreadBytes >= 0 && unreadBytes <= responses.bytes)
    }

    /// - Parameter lentBytes: what requests may borrow of the memory for reads while that is unused.
    func resize(requestBytes: Int, readBytes: Int, lentBytes: Int = 0) {
        let quarter = requestBytes / 4
        let total = min(readBytes, .max / Limits.readMemoryCeiling)
        let loan: Int = max(0, min(lentBytes - responses.bytes - events.bytes, (Limits.requestMemoryBytes - requestBytes) / 2))
        requests.limit = MemoryLimit(total: 2 * quarter + loan, ceiling: 3 * quarter + loan, reserve: quarter)
        responses.limit = MemoryLimit(total: total, ceiling: total * Limits.readMemoryCeiling)
        events.limit = responses.limit
    }

    func connected(_ name: CallerName) -> Accounts {
        let caller = callers[name] ?? Accounts(name, self)
        callers[name] = caller
        caller.connections += 1
        return caller
    }

    func disconnected(_ caller: Accounts) {
        caller.connections -= 1
        if caller.connections == 0 { callers[caller.name] = nil }
    }
}
