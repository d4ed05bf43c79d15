// Reads the keys as they were at a revision, and compares two such states page by page.

import EtcdBase
import EtcdClient
import EtcdMessages
import FoundationEssentials
import SwiftProtobuf

/// The store at one revision, in a cluster or in a backup.
struct StoreState: Sendable {
    /// 0 for the latest revision at the time of each read.
    var revision: Int64
    /// Returns a response for each request.
    var read: @Sendable ([Etcdserverpb_RangeRequest]) async throws -> [Etcdserverpb_RangeResponse]

    /// A member counts all later keys for each page, so small pages are slow. Go etcd loads the values of a page, so large ones
    /// take its memory.
    private static let pageKeys: Int64 = 5000

    /// The pair of each key; nil if the key does not exist.
    func pairs(_ keys: [Bytes]) async throws -> [Mvccpb_KeyValue?] {
        try await read(keys.map { key in .with { ($0.key, $0.revision) = (Data(key.array), revision) } }).map(\.kvs.first)
    }

    /// Goes through the keys of an interval, without their values.
    struct Cursor {
        private let state: StoreState
        private var unread: KeyInterval?
        private var page: ArraySlice<(key: Bytes, revision: Int64)> = []

        init(_ state: StoreState, _ interval: KeyInterval) { (self.state, unread) = (state, interval) }

        /// The next key with the revision of its last change; nil at the end.
        mutating func peek() async throws -> (key: Bytes, revision: Int64)? {
            guard page.isEmpty, let interval = unread else { return page.first }
            var request = Etcdserverpb_RangeRequest()
            (request.key, request.rangeEnd) = (Data(interval.start.array), interval.rangeEnd)
            (request.revision, request.limit, request.keysOnly) = (state.revision, StoreState.pageKeys, true)
            let response = try await state.read([request])[0]
            page = response.kvs.map { (key: Bytes($0.key), revision: $0.modRevision) }[...]
            if response.more, let last = page.last { unread?.start = KeyInterval.successor(of: last.key) } else { unread = nil }
            return page.first
        }

        mutating func advance() { page.removeFirst() }
    }
}

/// The keys of two states, in their order.
struct StateComparison {
    private var before: StoreState.Cursor
    private var after: StoreState.Cursor

    init(_ before: StoreState, _ after: StoreState, in interval: KeyInterval) {
        (self.before, self.after) = (.init(before, interval), .init(after, interval))
    }

    /// The next key that exists in one of the states, also if it is the same in both.
    mutating func nextKey() async throws -> KeyDifference? {
        let (old, new) = (try await before.peek(), try await after.peek())
        guard let key = old.map({ min($0.key, new?.key ?? $0.key) }) ?? new?.key else { return nil }
        var difference = KeyDifference(key: key, before: 0, after: 0)
        if let old, old.key == key {
            difference.before = old.revision
            before.advance()
        }
        if let new, new.key == key {
            difference.after = new.revision
            after.advance()
        }
        return difference
    }

    /// The next keys that differ; none at the end.
    mutating func next(_ count: Int) async throws -> [KeyDifference] {
        var found: [KeyDifference] = []
        while found.count < count, let key = try await nextKey() {
            if key.before != key.after { found.append(key) }
        }
        return found
    }
}

extension ClientError {
    func matches(_ known: EtcdError) -> Bool { message.hasSuffix(known.message) }

    /// Whether a member or the client has refused a message because of its size. Members don't tell their limits.
    var needsSmallerRequest: Bool {
        matches(.tooManyOps) || matches(.requestTooLarge) || code == .resourceExhausted && message.contains("larger than max")
    }
}
