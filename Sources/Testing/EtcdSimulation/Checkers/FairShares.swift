// While callers wait for a resource, each gets a share by its weight, and one that asks for little waits neither long nor behind the
// others. It judges by the revisions of equally large writes, which show the order in which a member has admitted them.

struct FairShares {
    /// A few round trips and syncs of the simulated network and disks.
    static let waitMax = VirtualTime.milliseconds(60)

    private struct Write {
        let client: Int
        let sent: VirtualTime
        /// For the light caller: how many of the others' writes were waiting when it came.
        let waiting: Int?
        var revision: Int64?
    }

    /// The callers with many writes, which they have all sent at the beginning.
    var weights: [Int: Int] = [:]
    private var writes: [UInt64: Write] = [:]
    private(set) var openCount = 0

    private static func violation(_ text: String) -> Violation { Violation(checker: "fair shares", text: text) }

    mutating func sent(_ number: UInt64, by client: Int, now: VirtualTime, waiting: Int? = nil) {
        writes[number] = Write(client: client, sent: now, waiting: waiting)
        openCount += 1
    }

    mutating func succeeded(_ number: UInt64, revision: Int64?, now: VirtualTime) throws(Violation) {
        guard let write = writes[number] else { return }
        writes[number]?.revision = revision
        openCount -= 1
        if write.waiting != nil, now - write.sent > Self.waitMax {
            throw Self.violation("a light caller has waited \(now - write.sent) ns")
        }
    }

    func checkEnd() throws(Violation) {
        if openCount > 0 { throw Self.violation("\(openCount) writes have not succeeded") }
        guard writes.values.contains(where: { $0.waiting != nil }) else { throw Self.violation("nothing had to wait") }
        var left = weights.mapValues { _ in 0 }, used = weights.mapValues { _ in 0.0 }
        for write in writes.values { left[write.client]? += 1 }
        for write in writes.values.sorted(by: { $0.revision ?? 0 < $1.revision ?? 0 }) {
            guard let weight = weights[write.client] else {
                // Each of the others may have one round, in which the light caller pays for its last write.
                let ahead = (write.waiting ?? 0) - left.values.reduce(0, +)
                if ahead > weights.values.reduce(0, +) { throw Self.violation("a light caller has waited behind \(ahead) writes") }
                continue
            }
            left[write.client]? -= 1
            used[write.client]? += 1 / Double(weight)
            if left[write.client] == 0 { used[write.client] = nil }
            // Fair queueing lets each of two callers deviate by one write.
            if let most = used.values.max(), let least = used.values.min(), most - least > 2 {
                throw Self.violation("writes for each weight: \(used.sorted { $0.key < $1.key })")
            }
        }
    }
}
