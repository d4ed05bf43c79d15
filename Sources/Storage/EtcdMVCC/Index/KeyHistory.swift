// The revisions of one key that have not been compacted. Most keys have a single revision, which is stored inline and needs no
// array.
//
// Invariants: marks ascend strictly. A tombstone never directly follows a tombstone.

import EtcdBackend
import EtcdBase

/// One change of a key: its revision, whether it deleted the key, and the checksum of its row. It has 16 bytes.
struct RevisionMark: Sendable, Equatable {
    var main: Int64
    /// Twice the sub revision, plus 1 for a tombstone.
    private(set) var subAndKind: UInt32
    /// The CRC-32C of the row's value.
    private(set) var checksum: UInt32

    init(_ revision: Revision, isTombstone: Bool, checksum: UInt32 = 0) {
        main = revision.main
        subAndKind = UInt32(truncatingIfNeeded: revision.sub) << 1 | (isTombstone ? 1 : 0)
        self.checksum = checksum
    }

    /// The mark of a row in the file.
    init(_ key: RevisionKey, row: UnsafeRawBufferPointer) {
        self.init(key.revision, isTombstone: key.isTombstone, checksum: Self.checksum(row))
    }

    var isTombstone: Bool { subAndKind & 1 == 1 }
    var revision: Revision { Revision(main: main, sub: Int64(subAndKind >> 1)) }
    var rowKey: RevisionKey { RevisionKey(revision, isTombstone: isTombstone) }

    func matches(_ row: UnsafeRawBufferPointer) -> Bool { Self.checksum(row) == checksum }

    private static func checksum(_ row: UnsafeRawBufferPointer) -> UInt32 {
        var crc = CRC32C()
        crc.update(row)
        return crc.value
    }
}

/// It has 40 bytes, and each key has one.
struct KeyHistory: Sendable, Equatable {
    /// A key that is put a million times a second reaches this version after four years.
    static let versionMax: Int64 = 1 << 47 - 1

    private(set) var latest: RevisionMark
    /// The main revision that created the key in its current generation (since it last did not exist). 0 after a tombstone.
    private(set) var createRevision: Int64
    /// `version` in the upper 47 bits, then `hasLease`, and `rowBytes` in the lowest 16.
    private var packed: UInt64
    /// The changes before `latest`, ascending.
    private(set) var older: RevisionList

    /// The number of puts in the current generation. 0 after a tombstone.
    var version: Int64 { Int64(packed >> 17) }
    /// Whether the key is attached to a lease. False after a tombstone.
    var hasLease: Bool { packed >> 16 & 1 == 1 }
    /// The size of the row of `latest`, so that the size of a response is known without reading it. 0 if the row is too large for this
    /// number, or was written before the index was loaded.
    var rowBytes: UInt16 { UInt16(truncatingIfNeeded: packed) }

    private static func pack(version: Int64, hasLease: Bool) -> UInt64 {
        UInt64(min(max(version, 0), versionMax)) << 17 | (hasLease ? 1 << 16 : 0)
    }

    /// Creates the history of a key that is put for the first time.
    init(put revision: Revision, hasLease: Bool = false) {
        self.init(RevisionMark(revision, isTombstone: false), createRevision: revision.main, version: 1, hasLease: hasLease)
    }

    /// Creates the history of a key with one change. The numbers of a tombstone are 0.
    init(_ mark: RevisionMark, createRevision: Int64 = 0, version: Int64 = 0, hasLease: Bool = false) {
        latest = mark
        self.createRevision = createRevision
        packed = Self.pack(version: version, hasLease: hasLease)
        older = RevisionList()
    }

    /// Creates a history from its parts. Returns nil if they violate the invariants.
    init?(older: [RevisionMark], latest: RevisionMark, createRevision: Int64, version: Int64, hasLease: Bool) {
        for (position, mark) in older.enumerated() {
            let next = position + 1 < older.count ? older[position + 1] : latest
            guard mark.revision < next.revision, !mark.isTombstone || !next.isTombstone else { return nil }
        }
        self.init(latest, createRevision: createRevision, version: version, hasLease: hasLease)
        self.older = RevisionList(older)
    }

    /// Creates the history of a key of which only a tombstone is left.
    init(tombstone revision: Revision) { self.init(RevisionMark(revision, isTombstone: true)) }

    var isLive: Bool { !latest.isTombstone }

    mutating func put(_ revision: Revision, hasLease: Bool = false) {
        append(
            RevisionMark(revision, isTombstone: false), createRevision: isLive ? createRevision : revision.main,
            version: isLive ? version + 1 : 1, hasLease: hasLease)
    }

    /// To be called after each put, whose row depends on the history.
    mutating func setRow(bytes: Int, checksum: UInt32) {
        packed = packed & ~0xFFFF | UInt64(UInt16(exactly: bytes) ?? 0)
        latest = RevisionMark(latest.revision, isTombstone: latest.isTombstone, checksum: checksum)
    }

    mutating func delete(_ revision: Revision, checksum: UInt32 = 0) {
        append(RevisionMark(revision, isTombstone: true, checksum: checksum))
    }

    /// Adds a change. The numbers of a tombstone are 0.
    mutating func append(_ mark: RevisionMark, createRevision: Int64 = 0, version: Int64 = 0, hasLease: Bool = false) {
        if mark.isTombstone, latest.isTombstone { return }
        older.append(latest)
        latest = mark
        self.createRevision = createRevision
        packed = Self.pack(version: version, hasLease: hasLease)
    }

    /// Drops the oldest changes, as long as `isGone` holds for them.
    /// - Returns: whether any is left.
    mutating func dropOldest(while isGone: (RevisionMark) -> Bool) -> Bool {
        let count = older.prefix(while: isGone).count
        if count > 0 { older.removeFirst(count) }
        return !older.isEmpty || !isGone(latest)
    }

    /// The change of the key that a read at main revision `main` returns; nil if the key did not exist then.
    func mark(at main: Int64) -> RevisionMark? {
        if latest.main <= main { return latest.isTombstone ? nil : latest }
        let count = olderCount(through: main)
        guard count > 0, !older[count - 1].isTombstone else { return nil }
        return older[count - 1]
    }

    func revision(at main: Int64) -> Revision? { mark(at: main)?.revision }

    /// The change that has this row; nil if there is none.
    func mark(of row: RevisionKey) -> RevisionMark? {
        if latest.rowKey == row { return latest }
        var index = olderCount(through: row.revision.main)
        while index > 0, older[index - 1].main == row.revision.main {
            index -= 1
            if older[index].rowKey == row { return older[index] }
        }
        return nil
    }

    /// Calls `body` with each change, oldest first.
    func forEachMark(_ body: (RevisionMark) -> Void) {
        for mark in older { body(mark) }
        body(latest)
    }

    /// Calls `body` with the changes from a main revision on, oldest first, until it returns false.
    func forEachMark(from main: Int64, _ body: (RevisionMark) -> Bool) {
        guard latest.main >= main else { return }
        for index in olderCount(through: main - 1)..<older.count where !body(older[index]) { return }
        _ = body(latest)
    }

    /// The number of elements of `older` with a main revision of at most `main`.
    private func olderCount(through main: Int64) -> Int {
        var (low, high) = (0, older.count)
        while low < high {
            let middle = (low + high) >> 1
            if older[middle].main <= main { low = middle + 1 } else { high = middle }
        }
        return low
    }

    /// The change that a compaction at `main` keeps, and the number of older ones that it drops. It keeps the last change up to
    /// `main`, unless that is a tombstone from before `main`.
    private func kept(at main: Int64) -> (mark: RevisionMark?, dropped: Int) {
        let last = latest.main <= main ? older.count : olderCount(through: main) - 1
        if last < 0 { return (nil, 0) }
        let mark = mark(last)
        return mark.isTombstone && mark.main < main ? (nil, last + 1) : (mark, last)
    }

    private func mark(_ index: Int) -> RevisionMark { index < older.count ? older[index] : latest }

    /// Whether a compaction at `main` would drop any revision.
    func isAffected(byCompactionAt main: Int64) -> Bool {
        older.isEmpty ? latest.isTombstone && latest.main < main : kept(at: main).dropped > 0
    }

    /// Drops the revisions that a compaction at `main` makes unreadable, oldest first and at most `limit` of them. After an
    /// incomplete compaction the rest is still a valid history, because reads below the compacted revision are refused.
    /// - Returns: whether any revision of the key is left, and whether its compaction is complete.
    mutating func compact(
        at main: Int64, limit: Int, _ dropped: (RevisionMark) -> Void
    ) -> (isLeft: Bool, isDone: Bool) {
        let all = kept(at: main).dropped
        let count = min(all, limit)
        for index in 0..<count { dropped(mark(index)) }
        if count > older.count { return (false, true) }
        if count > 0 { older.removeFirst(count) }
        return (true, count == all)
    }

    /// The revision that a compaction at `main` keeps and that HashKV includes. Never a tombstone.
    func keptRevision(at main: Int64) -> Revision? {
        guard let mark = kept(at: main).mark, !mark.isTombstone else { return nil }
        return mark.revision
    }

    /// Whether the file must have the row of this change, however far a compaction at `main` has come. Some versions of etcd remove a
    /// tombstone at the compact revision from the file, and others keep it.
    func needsRow(_ mark: RevisionMark, compactedAt main: Int64) -> Bool { mark.main > main || keptRevision(at: main) == mark.revision }

    /// The create revision and version of the key at `revision`; nil if `revision` is not in the current generation, because they
    /// are only known there.
    func details(at revision: Revision) -> (createRevision: Int64, version: Int64)? {
        if latest.revision == revision { return isLive ? (createRevision, version) : nil }
        let index = olderCount(through: revision.main) - 1
        // Every put increases the version by one. So `revision` is in the same generation if the version stays positive when
        // counted back.
        let version = version - Int64(older.count - index)
        guard isLive, index >= 0, version >= 1, older[index].revision == revision else { return nil }
        return (createRevision, version)
    }
}
