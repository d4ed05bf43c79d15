// The revisions of one key that have not been compacted. Most keys have a single revision, which is stored inline and needs no
// array. A delete needs none either, so a member whose memory is full can be emptied.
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

    /// The mark of a put, from the `main` and the `lowerHalf` of another.
    fileprivate init(put main: Int64, lowerHalf: UInt64) {
        (self.main, subAndKind, checksum) = (main, UInt32(truncatingIfNeeded: lowerHalf) & ~1, UInt32(lowerHalf >> 32))
    }

    fileprivate var lowerHalf: UInt64 { UInt64(checksum) << 32 | UInt64(subAndKind) }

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

/// The changes of a key, oldest first, and at least one. It has 40 bytes, and each key has one.
struct KeyHistory: Sendable, Equatable, RandomAccessCollection {
    /// A key that is put a million times a second reaches this version after four years.
    static let versionMax: Int64 = 1 << 47 - 1

    private(set) var latest: RevisionMark
    /// `createRevision`. After a tombstone, this and `packed` hold `deletedPut` instead.
    private var creation: Int64
    /// `version` in the upper 47 bits, then `hasLease`, and `rowBytes` in the lowest 16.
    private var packed: UInt64
    /// The changes before `deletedPut` and `latest`, ascending.
    private var older: RevisionList

    /// The main revision that created the key in its current generation (since it last did not exist). 0 after a tombstone.
    var createRevision: Int64 { isLive ? creation : 0 }
    /// The number of puts in the current generation. 0 after a tombstone.
    var version: Int64 { isLive ? Int64(packed >> 17) : 0 }
    /// Whether the key is attached to a lease. False after a tombstone.
    var hasLease: Bool { isLive && packed >> 16 & 1 == 1 }
    /// The size of the row of `latest`, so that the size of a response is known without reading it. 0 if the row is too large for this
    /// number, or was written before the index was loaded, or is a tombstone.
    var rowBytes: UInt16 { isLive ? UInt16(truncatingIfNeeded: packed) : 0 }
    /// What it has allocated.
    var listBytes: Int { older.memoryBytes }

    /// What the next put has to copy of the list, if a view from this main revision still exists.
    func sharedListBytes(withViewAt main: Int64) -> Int {
        (deletedPut ?? latest).main <= main ? Swift.min(listBytes, RevisionList.chunkBytes) : 0
    }

    /// The change before `latest`, if that is a tombstone. It is always a put, so the bit for its kind tells whether there is one.
    private var deletedPut: RevisionMark? {
        get { !isLive && packed & 1 == 1 ? RevisionMark(put: creation, lowerHalf: packed) : nil }
        set { (creation, packed) = newValue.map { ($0.main, $0.lowerHalf | 1) } ?? (0, 0) }
    }

    var startIndex: Int { 0 }
    var endIndex: Int { older.count + (deletedPut == nil ? 1 : 2) }

    subscript(index: Int) -> RevisionMark {
        let listed: Int = older.count
        return index < listed ? older[index] : index == listed ? deletedPut ?? latest : latest
    }

    private static func pack(version: Int64, hasLease: Bool) -> UInt64 {
        UInt64(Swift.min(Swift.max(version, 0), versionMax)) << 17 | (hasLease ? 1 << 16 : 0)
    }

    /// Creates the history of a key that is put for the first time.
    init(put revision: Revision, hasLease: Bool = false) {
        self.init(RevisionMark(revision, isTombstone: false), createRevision: revision.main, version: 1, hasLease: hasLease)
    }

    /// Creates the history of a key with one change. A tombstone has no numbers.
    init(_ mark: RevisionMark, createRevision: Int64 = 0, version: Int64 = 0, hasLease: Bool = false) {
        latest = mark
        (creation, packed) = mark.isTombstone ? (0, 0) : (createRevision, Self.pack(version: version, hasLease: hasLease))
        older = RevisionList()
    }

    /// Creates a history from its parts. Returns nil if they violate the invariants.
    init?(older: [RevisionMark], latest: RevisionMark, createRevision: Int64, version: Int64, hasLease: Bool) {
        for (position, mark) in older.enumerated() {
            let next = position + 1 < older.count ? older[position + 1] : latest
            guard mark.revision < next.revision, !mark.isTombstone || !next.isTombstone else { return nil }
        }
        self.init(latest, createRevision: createRevision, version: version, hasLease: hasLease)
        if !isLive { deletedPut = older.last }
        self.older = RevisionList(isLive ? older : Array(older.dropLast()))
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
        if isLive { packed = packed & ~0xFFFF | UInt64(UInt16(exactly: bytes) ?? 0) }
        latest = RevisionMark(latest.revision, isTombstone: latest.isTombstone, checksum: checksum)
    }

    mutating func delete(_ revision: Revision, checksum: UInt32 = 0) {
        append(RevisionMark(revision, isTombstone: true, checksum: checksum))
    }

    /// Adds a change. A tombstone has no numbers.
    mutating func append(_ mark: RevisionMark, createRevision: Int64 = 0, version: Int64 = 0, hasLease: Bool = false) {
        if mark.isTombstone {
            guard isLive else { return }
            deletedPut = latest
        } else {
            if let deletedPut { older.append(deletedPut) }
            older.append(latest)
            (creation, packed) = (createRevision, Self.pack(version: version, hasLease: hasLease))
        }
        latest = mark
    }

    /// - Returns: whether any change is left. If not, the caller must discard the history.
    private mutating func dropOldest(_ dropped: Int) -> Bool {
        if dropped == count { return false }
        let listed: Int = Swift.min(dropped, older.count)
        if dropped > listed { deletedPut = nil }
        if listed > 0 { older.removeFirst(listed) }
        return true
    }

    /// The change of the key that a read at main revision `main` returns; nil if the key did not exist then.
    func mark(at main: Int64) -> RevisionMark? {
        if latest.main <= main { return latest.isTombstone ? nil : latest }
        let count = olderCount(through: main)
        guard count > 0, !self[count - 1].isTombstone else { return nil }
        return self[count - 1]
    }

    func revision(at main: Int64) -> Revision? { mark(at: main)?.revision }

    /// The change that has this row; nil if there is none.
    func mark(of row: RevisionKey) -> RevisionMark? {
        if latest.rowKey == row { return latest }
        var index = olderCount(through: row.revision.main)
        while index > 0, self[index - 1].main == row.revision.main {
            index -= 1
            if self[index].rowKey == row { return self[index] }
        }
        return nil
    }

    /// Calls `body` with each change, oldest first.
    func forEachMark(_ body: (RevisionMark) -> Void) {
        for mark in older { body(mark) }
        if let deletedPut { body(deletedPut) }
        body(latest)
    }

    /// Calls `body` with the changes from a main revision on, oldest first, until it returns false.
    func forEachMark(from main: Int64, _ body: (RevisionMark) -> Bool) {
        guard latest.main >= main else { return }
        for index in olderCount(through: main - 1)..<count where !body(self[index]) { return }
    }

    /// The number of changes before `latest` with a main revision of at most `main`.
    private func olderCount(through main: Int64) -> Int {
        if let deletedPut, deletedPut.main <= main { return older.count + 1 }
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
        let last = latest.main <= main ? count - 1 : olderCount(through: main) - 1
        if last < 0 { return (nil, 0) }
        let mark = self[last]
        return mark.isTombstone && mark.main < main ? (nil, last + 1) : (mark, last)
    }

    /// The number of changes that a compaction at `main` drops. They are the oldest.
    func droppedCount(at main: Int64) -> Int { isLive && older.isEmpty ? 0 : kept(at: main).dropped }

    /// Whether `compact` would drop any revision.
    func isAffected(by scope: CompactionScope) -> Bool { scope.droppedCount(of: self) > 0 && self[0].revision < scope.end }

    /// Drops the revisions that a compaction makes unreadable, oldest first and at most `limit` of them. After an
    /// incomplete compaction the rest is still a valid history, because reads below the compacted revision are refused.
    /// - Returns: whether any revision of the key is left, and whether none of these is in the scope.
    mutating func compact(_ scope: CompactionScope, limit: Int, _ dropped: (RevisionMark) -> Void) -> (isLeft: Bool, isDone: Bool) {
        let all: Int = scope.droppedCount(of: self)
        var gone: Int = 0
        while gone < Swift.min(all, limit), case let mark = self[gone], mark.revision < scope.end {
            dropped(mark)
            gone += 1
        }
        let isDone: Bool = gone == all || self[gone].revision >= scope.end
        return (dropOldest(gone), isDone)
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
        let version = version - Int64(count - 1 - index)
        guard isLive, index >= 0, version >= 1, self[index].revision == revision else { return nil }
        return (createRevision, version)
    }
}
