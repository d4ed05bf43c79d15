// A limit on waiting calls, which the callers share.

import EtcdBase

/// Counts waiting calls and their memory, and limits both.
///
/// Beyond the limit, a call is accepted only if its caller stays within an equal share. So one caller cannot get the calls of others
/// refused.
struct WaitingCallLimit {
    /// Memory that a call needs in addition to its request.
    private static let callBytes = 512

    private let countMax: Int
    private let bytesMax: Int
    private(set) var count = 0
    private(set) var bytes = 0
    /// The number of waiting calls and their memory for each caller that has some.
    private var callers: [CallerName: (count: Int, bytes: Int)] = [:]

    /// The defaults are for calls that wait before the member knows whether they are permitted. Anybody can send these.
    init(countMax: Int = 10_000, bytesMax: Int = 16 << 20) {
        self.countMax = countMax
        self.bytesMax = bytesMax
    }

    /// - Returns: false if too many calls are waiting. The call must then be refused.
    mutating func enter(_ caller: CallerName, requestBytes: Int) -> Bool {
        let size = requestBytes + Self.callBytes
        let own = callers[caller] ?? (0, 0)
        let callerCount = own.count == 0 ? callers.count + 1 : callers.count
        // The first call is always accepted, because a single request may be larger than `bytesMax`.
        let hasCapacity = count < countMax && (count == 0 || bytes + size <= bytesMax)
        let isWithinShare = own.count < countMax / callerCount && own.bytes + size <= bytesMax / callerCount
        guard hasCapacity || isWithinShare else { return false }
        count += 1
        bytes += size
        callers[caller] = (own.count + 1, own.bytes + size)
        return true
    }

    /// - Parameter caller: the name with which the call has entered. The user may have become known since then.
    mutating func leave(_ caller: CallerName, requestBytes: Int) {
        let size = requestBytes + Self.callBytes
        count -= 1
        bytes -= size
        guard let own = callers[caller] else { return }
        callers[caller] = own.count == 1 ? nil : (own.count - 1, own.bytes - size)
    }
}
