// So many places or bytes in use, with a queue in front.

/// Limits the work that is under way. Work may enter while anything is free, so one piece of any size always can.
public final class Slots<Key: Hashable, Element> {
    @usableFromInline package let queue: WorkQueue<Key, Element>
    @usableFromInline package var capacity: Int
    @usableFromInline package internal(set) var used = 0
    @usableFromInline let keyMax: Int?
    /// What each key uses. Counted only with a `keyMax`.
    @usableFromInline var usedByKey: [Key: Int] = [:]

    /// - Parameter keyMax: the most that one key may use; nil if it may use all.
    package init(_ resource: Resource, _ meter: AdmissionMeter, capacity: Int, keyMax: Int? = nil) {
        queue = WorkQueue(resource, meter)
        self.capacity = capacity
        self.keyMax = keyMax
    }

    @inlinable package var isFull: Bool { used >= capacity }

    @inlinable
    func isFull(for key: Key) -> Bool { keyMax.map { usedByKey[key, default: 0] >= $0 } ?? false }

    /// Takes one place.
    /// - Parameter key: needed only with a `keyMax`.
    /// - Returns: false if the work has to wait in `queue`.
    @inlinable
    package func enter(_ key: Key? = nil) -> Bool {
        if isFull || key.map(isFull(for:)) == true { return false }
        take(1, for: key)
        return true
    }

    @inlinable
    package func leave(_ key: Key? = nil) { take(-1, for: key) }

    /// Counts places or bytes, even if none are free. A negative number frees them.
    @inlinable
    package func take(_ amount: Int, for key: Key? = nil) {
        used += amount
        guard keyMax != nil, let key else { return }
        let own = usedByKey[key, default: 0] + amount
        usedByKey[key] = own == 0 ? nil : own
    }

    /// Removes and returns the next work for which there is room. It has not entered yet.
    @inlinable
    package func next(where mayGoOn: (Element) -> Bool = { _ in true }) -> Element? {
        isFull || queue.isEmpty ? nil : queue.popFirst { !isFull(for: $0) && mayGoOn($1) }?.element
    }
}
