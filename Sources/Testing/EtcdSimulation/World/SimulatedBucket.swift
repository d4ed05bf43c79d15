// A bucket in memory whose requests fail at random. A write or a deletion that fails may take effect all the same.

import EtcdBackup
import EtcdBase
import Synchronization

final class SimulatedBucket: ObjectStore {
    struct State {
        var objects: [String: (bytes: Bytes, time: VirtualTime)] = [:]
        var now: VirtualTime = 0
        var rng: SeededRandom
        var failureChance: Double = 0
        var isAway: Bool = false
        /// Stands for the long upload of a large one.
        var refusesSnapshotsUntil: VirtualTime = 0
        /// Objects from before this time are listed, but cannot be read.
        var archivedBefore: VirtualTime = 0
        /// Is added to all ages.
        var clockError: Duration = .zero
    }

    let url: String = "s3://simulated"
    let state: Mutex<State>

    init(_ state: State) { self.state = Mutex(state) }

    /// The same objects, and no failures.
    func soundCopy() -> SimulatedBucket {
        state.withLock { SimulatedBucket(State(objects: $0.objects, now: $0.now, rng: $0.rng)) }
    }

    private func request<Value: Sendable>(_ body: (inout State) -> Value) throws(BucketError) -> Value {
        let value: Value? = state.withLock { state in
            if state.isAway { return .none }
            if Double.random(in: 0..<1, using: &state.rng) >= state.failureChance { return .some(body(&state)) }
            if Bool.random(using: &state.rng) { _ = body(&state) }
            return .none
        }
        guard let value else { throw BucketError("no answer") }
        return value
    }

    func list(prefix: String, after name: String, pagesMax: Int, page: (ObjectListing) -> Void) throws(BucketError) {
        let all = try request { state in
            let objects: [StoredObject] = state.objects.filter { $0.key.hasPrefix(prefix) && $0.key > name }.map { name, object in
                var listed = StoredObject(
                    name: name, sizeBytes: UInt64(object.bytes.count), age: .nanoseconds(state.now - object.time) + state.clockError)
                listed.mayBeArchived = object.time < state.archivedBefore
                return listed
            }
            return ObjectListing(objects: objects.sorted { $0.name < $1.name }, isComplete: true)
        }
        page(all)
    }

    func read(_ ranges: [ObjectRange]) throws(BucketError) -> [ObjectPart] {
        try request { state in
            ranges.map { range in
                guard let object = state.objects[range.name] else { return .success(nil) }
                if object.time < state.archivedBefore { return .failure(BucketError("archived", request: range.name, scope: .object)) }
                return .success(object.bytes[Int(range.bytes.lowerBound)..<Int(range.bytes.upperBound)])
            }
        }
    }

    func write(_ name: String, sizeBytes: UInt64, content: (Range<UInt64>) throws -> Bytes) throws {
        if name.hasPrefix("snapshot-"), state.withLock({ $0.now < $0.refusesSnapshotsUntil }) { throw BucketError("not yet") }
        let bytes: Bytes = try content(0..<sizeBytes)
        try request { $0.objects[name] = (bytes, $0.now) }
    }

    func remove(_ names: [String]) throws(BucketError) {
        for name in names { try request { $0.objects[name] = nil } }
    }
}
