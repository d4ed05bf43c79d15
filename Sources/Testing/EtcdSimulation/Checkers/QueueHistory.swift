// The keys of locks and elections over time, according to the reference store. The oldest key of a queue owns it.

import EtcdBase

struct QueueHistory {
    /// The names of all simulated locks and elections begin with this.
    static let prefix = "lock-"

    /// One key from its creation to its deletion.
    struct Place {
        let key: Bytes
        let created: Int64
        var deleted = Int64.max
        /// The revision from which no older key exists. The key may be gone by then.
        var oldestFrom = Int64.max
        /// The values by their mod revisions.
        var values: [Int64: Bytes] = [:]

        func owns(at revision: Int64) -> Bool { oldestFrom <= revision && revision < deleted }

        func put(after revision: Int64) -> Int64? { values.keys.filter { $0 > revision }.min() }
    }

    /// In the order of their creation.
    private(set) var places: [Place] = []

    init(_ changes: [WatchCompleteness.ObservedEvent]) {
        var present: [Bytes: Int] = [:]
        for change in changes where change.key.array.starts(with: Self.prefix.utf8) {
            let index = present[change.key] ?? places.count
            if index == places.count { places.append(Place(key: change.key, created: change.revision)) }
            present[change.key] = change.value == nil ? nil : index
            if let value = change.value { places[index].values[change.revision] = value } else { places[index].deleted = change.revision }
        }
        var emptyFrom: [Bytes: Int64] = [:]
        for (index, place) in places.enumerated() {
            let name = Self.name(of: place.key)
            places[index].oldestFrom = max(place.created, emptyFrom[name] ?? 0)
            emptyFrom[name] = max(place.deleted, emptyFrom[name] ?? 0)
        }
    }

    static func key(_ name: Bytes, _ lease: LeaseID) -> Bytes { Bytes(name.array + Array("/\(String(lease, radix: 16))".utf8)) }

    static func name(of key: Bytes) -> Bytes { Bytes(Array(key.array.prefix { $0 != UInt8(ascii: "/") })) }

    func place(of key: Bytes, at revision: Int64) -> Place? {
        places.first { $0.created <= revision && revision < $0.deleted && $0.key == key }
    }

    /// The owner after the last change.
    func owner(of name: Bytes) -> Place? { places.first { $0.deleted == .max && Self.name(of: $0.key) == name } }
}
