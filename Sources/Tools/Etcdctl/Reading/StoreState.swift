// Reads the keys as they were at a revision, and compares two such states page by page.

import EtcdBase
import EtcdCommandLineKit
import EtcdMVCC
import EtcdMessages
import EtcdRestore
import EtcdStateMachine
import FoundationEssentials
import SwiftProtobuf

/// A cluster, or a store in a file.
protocol KeyReader: Sendable {
    /// That of a response when the command began.
    var header: Etcdserverpb_ResponseHeader { get }

    /// Returns a response for each request.
    func read(_ requests: ArraySlice<Etcdserverpb_RangeRequest>) async throws -> [Etcdserverpb_RangeResponse]
    /// Returns a response that may lack its count; nil if it would take many megabytes.
    func page(_ request: Etcdserverpb_RangeRequest) async throws -> Etcdserverpb_RangeResponse?
    func isCompacted(_ revision: Int64) async throws -> Bool
}

extension KeyReader {
    var latest: Int64 { header.revision }

    func state(at revision: Int64) -> StoreState { StoreState(reader: self, revision: revision) }

    /// The first revision that can be read. The error of a read does not name it.
    func oldestRevision() async throws -> Int64 {
        var (low, high): (Int64, Int64) = (1, latest)
        while low < high {
            let middle = low + (high - low) / 2
            if try await isCompacted(middle) { low = middle + 1 } else { high = middle }
        }
        return low
    }
}

extension OfflineStore: KeyReader {
    var header: Etcdserverpb_ResponseHeader { .with { $0.revision = view.latestRevision } }

    func isCompacted(_ revision: Int64) -> Bool { revision < view.compactRevision }

    func has(_ revision: Int64) -> Bool { !isCompacted(revision) && revision <= latest }

    func read(_ requests: ArraySlice<Etcdserverpb_RangeRequest>) throws -> [Etcdserverpb_RangeResponse] {
        defer { if requests.count > 1 { dropResidentPages() } }
        return try requests.map { request in
            if let response = try range(request, ReadCost(), countsAll: true) { return response }
            throw CommandExit(ExitCode.error, "the keys have more than 2 GiB, which cannot be sorted")
        }
    }

    func page(_ request: Etcdserverpb_RangeRequest) throws -> Etcdserverpb_RangeResponse? {
        if request.keysOnly { dropResidentPages() }
        return try range(request, ReadCost(bytesMax: 4 * StoreState.pageBytes), countsAll: false)
    }

    private func range(_ request: Etcdserverpb_RangeRequest, _ limit: ReadCost, countsAll: Bool) throws -> Etcdserverpb_RangeResponse? {
        var cost = limit
        do {
            let result = try view.range(try RangeRequest(request), head: nil, cost: &cost, countsAll: countsAll)
            var response = try Etcdserverpb_RangeResponse(decoding: result.body)
            response.header = header
            return response
        } catch let error as MVCCError {
            if error == .costExceeded { return nil }
            throw CommandExit(ExitCode.io, EtcdError(error).message)
        }
    }
}

/// The store at one revision.
struct StoreState: Sendable {
    let reader: any KeyReader
    /// 0 for the latest revision at the time of each read.
    let revision: Int64

    /// The size that pages aim at.
    fileprivate static let pageBytes: Int = 2 << 20

    func request(_ range: KeyRange) -> Etcdserverpb_RangeRequest {
        .with { ($0.key, $0.rangeEnd, $0.revision) = (range.key.data, range.end.data, revision) }
    }

    /// The pair of each key; nil if the key does not exist.
    func pairs(_ keys: [Bytes]) async throws -> [Mvccpb_KeyValue?] {
        try await reader.read(keys.map { request(KeyRange(key: $0)) }[...]).map(\.kvs.first)
    }

    /// Finds the number of keys for a page. Their sizes are unknown until they are read.
    private struct Pager {
        var count: Int
        let countMax: Int

        mutating func read(_ reader: any KeyReader, _ request: (Int) -> Etcdserverpb_RangeRequest) async throws
            -> Etcdserverpb_RangeResponse
        {
            while true {
                guard let page = try await count == 1 ? reader.read([request(1)])[0] : reader.page(request(count)) else {
                    count = max(1, count / 8)
                    continue
                }
                let bytes = page.kvs.reduce(1) { $0 + $1.key.count + $1.value.count }
                if !page.kvs.isEmpty { count = max(1, min(countMax, 2 * count, page.kvs.count * pageBytes / bytes)) }
                return page
            }
        }
    }

    /// Goes through the selected keys in their order.
    ///
    /// A member counts all later keys of a range for each page, so small pages are slow. Pages with values have to be small. So the keys
    /// come first, and give each range of values its end.
    struct Cursor {
        /// Whether pairs have their value and lease. It can be turned off at any time.
        var needsValues: Bool
        private let state: StoreState
        private let isSelected: (Bytes) -> Bool
        private var unread: ArraySlice<KeyInterval>
        private var keys: ArraySlice<Mvccpb_KeyValue> = []
        private var ready: ArraySlice<Mvccpb_KeyValue> = []
        /// Go etcd loads the values even for a page of keys, so larger ones would take its memory.
        private var keyPages: Pager = Pager(count: 5000, countMax: 5000)
        private var valuePages: Pager = Pager(count: 8, countMax: 256)

        /// - Parameter isSelected: replaces the filters of the selection.
        init(_ state: StoreState, _ selection: KeySelection, needsValues: Bool = false, where isSelected: ((Bytes) -> Bool)? = nil) {
            self.state = state
            self.needsValues = needsValues
            self.isSelected = isSelected ?? selection.contains
            unread = selection.intervals[...]
        }

        mutating func peek() async throws -> Mvccpb_KeyValue? {
            while ready.isEmpty {
                keys = keys.drop { !isSelected(Bytes($0.key)) }
                if keys.isEmpty {
                    guard let interval = unread.popFirst() else { return nil }
                    try await readKeys(interval)
                } else {
                    let pairs = needsValues ? try await readValues() : Array(keys)
                    keys.removeFirst(pairs.count)
                    ready = pairs.filter { isSelected(Bytes($0.key)) }[...]
                }
            }
            return ready.first
        }

        mutating func next() async throws -> Mvccpb_KeyValue? { try await peek() == nil ? nil : ready.removeFirst() }

        private mutating func readKeys(_ interval: KeyInterval) async throws {
            var request = state.request(interval.range)
            request.keysOnly = true
            let page = try await keyPages.read(state.reader) { count in
                request.limit = Int64(count)
                return request
            }
            keys = page.kvs[...]
            guard page.more, let last = keys.last else { return }
            var rest = interval
            rest.start = KeyInterval.successor(of: Bytes(last.key))
            unread = [rest] + unread
        }

        private mutating func readValues() async throws -> [Mvccpb_KeyValue] {
            var wanted = keys
            let page = try await valuePages.read(state.reader) { [keys, state, isSelected] count in
                let last = keys.prefix(count).lastIndex { isSelected(Bytes($0.key)) } ?? keys.startIndex
                wanted = keys[...last]
                return state.request(KeyRange(key: Bytes(keys[keys.startIndex].key), end: KeyInterval.successor(of: Bytes(keys[last].key))))
            }
            guard page.kvs.elementsEqual(wanted, by: { $0.key == $1.key }) else {
                throw CommandExit(ExitCode.error, "two reads of revision \(state.revision) differ. Are all endpoints of one cluster?")
            }
            return page.kvs
        }
    }
}

/// The keys of two states, in their order.
struct StateComparison {
    private var before: StoreState.Cursor
    private var after: StoreState.Cursor

    init(_ before: StoreState, _ after: StoreState, in selection: KeySelection, needsValues: Bool = false) {
        self.before = .init(before, selection, needsValues: needsValues)
        self.after = .init(after, selection, needsValues: needsValues)
    }

    /// The next key that exists in one of the states, also if it is the same in both.
    mutating func next() async throws -> (key: Bytes, old: Mvccpb_KeyValue?, new: Mvccpb_KeyValue?)? {
        let old = try await before.peek().map { Bytes($0.key) }
        let new = try await after.peek().map { Bytes($0.key) }
        guard let key = old.map({ min($0, new ?? $0) }) ?? new else { return nil }
        return (key, old == key ? try await before.next() : nil, new == key ? try await after.next() : nil)
    }
}
