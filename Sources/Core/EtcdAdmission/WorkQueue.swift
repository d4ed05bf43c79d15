// The queue in which all work waits under load. A key with much work delays the others by no more than its share.

public import DequeModule
public import HeapModule

/// Returns the work of the key that has used least for its weight. This is start-time fair queueing (Goyal, Vin and Cheng, 1996),
/// except that a cost is charged afterwards, because it is not known before. The key is usually the caller.
///
/// A key that begins to wait starts at the level of the one whose turn it is. It therefore goes before keys with much work, but cannot
/// save up time while it is idle or skipped. Costs that it has caused before still count, as long as others wait.
///
/// Within a key, urgent work is first. Then the connections take turns, each in order of arrival.
public final class WorkQueue<Key: Hashable, Element> {
    /// The work of one connection, or the urgent work of a key.
    @usableFromInline
    final class Flow {
        @usableFromInline let connection: ObjectIdentifier?
        @usableFromInline var items = Deque<(element: Element, size: Int)>()

        @inlinable
        init(_ connection: ObjectIdentifier?) { self.connection = connection }
    }

    /// The work of one key.
    @usableFromInline
    final class Share {
        @usableFromInline let key: Key
        @usableFromInline var weight = 1
        @usableFromInline var count = 0
        @usableFromInline var size = 0
        @usableFromInline let urgent = Flow(nil)
        /// The connections with work, in the order of their turns.
        @usableFromInline var flows = Deque<Flow>()
        @usableFromInline var flowsByConnection: [ObjectIdentifier?: Flow] = [:]

        @inlinable
        init(_ key: Key) { self.key = key }

        @inlinable
        func flow(of connection: ObjectIdentifier?) -> Flow {
            if let last = flows.last, last.connection == connection { return last }
            if let flow = flowsByConnection[connection] { return flow }
            let flow = Flow(connection)
            flowsByConnection[connection] = flow
            flows.append(flow)
            return flow
        }

        @inlinable
        func popFirst(where mayGoOn: (Key, Element) -> Bool) -> (element: Element, size: Int)? {
            if let first = urgent.items.first, mayGoOn(key, first.element) { return urgent.items.popFirst() }
            for _ in 0..<flows.count {
                let flow = flows.removeFirst()
                let item = mayGoOn(key, flow.items[0].element) ? flow.items.popFirst() : nil
                if flow.items.isEmpty { flowsByConnection[flow.connection] = nil } else { flows.append(flow) }
                if let item { return item }
            }
            return nil
        }
    }

    @usableFromInline
    struct Turn: Comparable {
        /// The cost of the key's work so far, divided by its weight.
        @usableFromInline var used: Double
        /// The order of arrival. It decides between keys that have used the same, so that the order is deterministic.
        @usableFromInline let number: Int
        @usableFromInline let share: Share

        @inlinable
        init(used: Double, number: Int, _ share: Share) { (self.used, self.number, self.share) = (used, number, share) }

        @inlinable
        static func < (left: Turn, right: Turn) -> Bool { (left.used, left.number) < (right.used, right.number) }

        @inlinable
        static func == (left: Turn, right: Turn) -> Bool { left.number == right.number }
    }

    /// The keys that wait, or have used more than the others.
    @usableFromInline var shares: [Key: Share] = [:]
    @usableFromInline var turns = Heap<Turn>()
    /// The turn of the work that was returned last. It is not in `turns` until its cost is known.
    @usableFromInline var current: Turn?
    /// What a key has used that begins to wait.
    @usableFromInline var level = 0.0
    /// What the last turn has used.
    @usableFromInline var lastUsed = 0.0
    @usableFromInline var waitingKeys = 0
    @usableFromInline var lastNumber = 0
    @usableFromInline package internal(set) var count = 0
    private var sweepCount = Limits.sweepCountMin
    private let resource: Resource
    private let meter: AdmissionMeter

    package init(_ resource: Resource, _ meter: AdmissionMeter) {
        self.resource = resource
        self.meter = meter
    }

    deinit { meter.addWaiting(-count, for: resource) }

    @inlinable package var isEmpty: Bool { count == 0 }

    /// How much of a key's work waits, and the sum of its sizes.
    @inlinable
    package func waiting(of key: Key) -> (count: Int, size: Int) { shares[key].map { ($0.count, $0.size) } ?? (0, 0) }

    /// - Parameters:
    ///   - connection: nil if all work of the key keeps its order.
    ///   - size: counts for `waiting(of:)`.
    ///   - isUrgent: whether the work goes before the key's other work. It does not go before that of other keys.
    @inlinable
    package func append(
        _ element: Element, for key: Key, weight: Int = 1, connection: ObjectIdentifier? = nil, size: Int = 0, isUrgent: Bool = false
    ) {
        let share = shares[key] ?? add(key)
        share.weight = weight
        (isUrgent ? share.urgent : share.flow(of: connection)).items.append((element, size))
        change(share, count: 1, size: size)
    }

    @inlinable
    func add(_ key: Key) -> Share {
        let share = Share(key)
        shares[key] = share
        lastNumber += 1
        turns.insert(Turn(used: level, number: lastNumber, share))
        return share
    }

    @usableFromInline
    func change(_ share: Share, count added: Int, size: Int) {
        waitingKeys += (share.count + added).signum() - share.count.signum()
        share.count += added
        share.size += size
        count += added
        meter.addWaiting(added, for: resource)
    }

    /// Removes and returns the next work. It costs 1 unless `charge` follows.
    /// - Parameter mayGoOn: connections whose first work may not go on are skipped. It must not change the queue.
    @inlinable
    package func popFirst(where mayGoOn: (Key, Element) -> Bool = { _, _ in true }) -> (key: Key, element: Element)? {
        charge(1)
        var skipped: [Turn] = []
        defer { for turn in skipped { turns.insert(Turn(used: max(turn.used, level), number: turn.number, turn.share)) } }
        while let turn = turns.popMin() {
            if let (element, size) = turn.share.popFirst(where: mayGoOn) {
                (current, level) = (turn, max(level, turn.used))
                change(turn.share, count: -1, size: -size)
                return (turn.share.key, element)
            }
            // A key without work is forgotten, because the others have now used as much.
            if turn.share.count == 0 { shares[turn.share.key] = nil } else { skipped.append(turn) }
        }
        return nil
    }

    /// Ends the turn that `popFirst` has begun. At least 1 is charged, so that keys take turns even if their work costs nothing.
    @inlinable
    package func charge(_ cost: Int) {
        guard var turn = current.take() else { return }
        if isEmpty { return forgetCosts() }
        let used = Double(max(1, cost)) / Double(turn.share.weight)
        // Otherwise the level would stand still while ever new keys come with one piece of work, and older keys would wait for ever.
        // A single large cost does not count, because it would put the next new key behind all others.
        if turn.share.count == 0 { level += min(used, lastUsed) / Double(waitingKeys + 1) }
        lastUsed = used
        turn.used += used
        turns.insert(turn)
    }

    @inlinable
    func forgetCosts() { (shares, turns, current, level) = ([:], Heap(), nil, 0) }

    /// Removes and returns work, in a deterministic order.
    @discardableResult
    package func removeAll(where isRemoved: (Element) -> Bool = { _ in true }) -> [Element] {
        var removed: [Element] = []
        for share in (turns.unordered + (current.map { [$0] } ?? [])).sorted().map(\.share) {
            for flow in [share.urgent] + share.flows {
                flow.items = flow.items.filter { element, size in
                    guard isRemoved(element) else { return true }
                    removed.append(element)
                    change(share, count: -1, size: -size)
                    return false
                }
            }
            share.flows.removeAll { $0.items.isEmpty }
            share.flowsByConnection = share.flowsByConnection.filter { !$0.value.items.isEmpty }
            if share.count == 0, share !== current?.share { shares[share.key] = nil }
        }
        turns = Heap(turns.unordered.filter { $0.share.count > 0 })
        if isEmpty { forgetCosts() }
        return removed
    }

    /// Removes abandoned work if the queue's length has doubled. To be called with each `append` where a client can begin and cancel
    /// any number of calls while the first one waits.
    package func sweep(where isAbandoned: (Element) -> Bool) {
        if count >= sweepCount {
            removeAll(where: isAbandoned)
            sweepCount = .max
        }
        sweepCount = min(sweepCount, max(Limits.sweepCountMin, 2 * count))
    }
}
