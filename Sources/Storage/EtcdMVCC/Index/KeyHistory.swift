// The revisions of one key that have not been compacted. Most keys have a single revision, which is stored inline and needs no
// array.
//
// Invariants: marks ascend strictly. A tombstone never directly follows a tombstone.

import EtcdBase

/// One change of a key: its revision, and whether it deleted the key.
struct RevisionMark: Sendable, Equatable {
    var main: Int64
    var sub: UInt32
    var isTombstone: Bool

    init(_ revision: Revision, isTombstone: Bool) {
        main = revision.main
        sub = UInt32(truncatingIfNeeded: revision.sub)
        self.isTombstone = isTombstone
    }

    var revision: Revision { Revision(main: main, sub: Int64(sub)) }
}

struct KeyHistory: Sendable, Equatable {
    private(set) var latest: RevisionMark
    /// Whether the key is attached to a lease. False after a tombstone. Stored here, this needs no additional memory, because the
    /// next property needs an aligned address.
    private(set) var hasLease: Bool
    /// The size of the row of `latest`, so that the size of a response is known without reading it. It also fills a gap. 0 if the row
    /// is too large for this number, or was written before the index was loaded.
    private(set) var rowBytes: UInt16 = 0
    /// The main revision that created the key in its current generation (since it last did not exist). 0 after a tombstone.
    private(set) var createRevision: Int64
    /// The number of puts in the current generation. 0 after a tombstone.
    private(set) var version: Int64
    /// The changes before `latest`, ascending.
    private(set) var older: RevisionList

    /// Creates the history of a key that is put for the first time.
    init(put revision: Revision, hasLease: Bool = false) {
        self.init(restoring: revision, createRevision: revision.main, version: 1, hasLease: hasLease)
    }

    /// Creates the history of a key from a row of the backend.
    init(restoring revision: Revision, createRevision: Int64, version: Int64, hasLease: Bool) {
        latest = RevisionMark(revision, isTombstone: false)
        self.hasLease = hasLease
        self.createRevision = createRevision
        self.version = version
        older = RevisionList()
    }

    /// Creates a history from its parts. Returns nil if they violate the invariants.
    init?(older: [RevisionMark], latest: RevisionMark, createRevision: Int64, version: Int64, hasLease: Bool) {
        for (position, mark) in older.enumerated() {
            let next = position + 1 < older.count ? older[position + 1] : latest
            guard mark.revision < next.revision, !mark.isTombstone || !next.isTombstone else { return nil }
        }
        self.older = RevisionList(older)
        self.latest = latest
        self.hasLease = hasLease
        self.createRevision = createRevision
        self.version = version
    }

    /// Creates the history of a key of which only a tombstone is left.
    init(tombstone revision: Revision) {
        latest = RevisionMark(revision, isTombstone: true)
        hasLease = false
        createRevision = 0
        version = 0
        older = RevisionList()
    }

    var isLive: Bool { !latest.isTombstone }

    mutating func put(_ revision: Revision, hasLease: Bool = false) {
        restorePut(revision, createRevision: isLive ? createRevision : revision.main, version: isLive ? version + 1 : 1, hasLease: hasLease)
    }

    /// To be called after each put.
    mutating func setRowBytes(_ bytes: Int) { rowBytes = UInt16(exactly: bytes) ?? 0 }

    mutating func restorePut(_ revision: Revision, createRevision: Int64, version: Int64, hasLease: Bool) {
        self.hasLease = hasLease
        rowBytes = 0
        older.append(latest)
        latest = RevisionMark(revision, isTombstone: false)
        self.createRevision = createRevision
        self.version = version
    }

    mutating func delete(_ revision: Revision) {
        if latest.isTombstone { return }
        older.append(latest)
        latest = RevisionMark(revision, isTombstone: true)
        hasLease = false
        createRevision = 0
        version = 0
    }

    /// The revision of the key that a read at main revision `main` returns; nil if the key did not exist then.
    func revision(at main: Int64) -> Revision? {
        if latest.main <= main { return latest.isTombstone ? nil : latest.revision }
        let count = olderCount(through: main)
        guard count > 0, !older[count - 1].isTombstone else { return nil }
        return older[count - 1].revision
    }

    func contains(_ mark: RevisionMark) -> Bool {
        if latest == mark { return true }
        var index = olderCount(through: mark.main)
        while index > 0, older[index - 1].main == mark.main {
            index -= 1
            if older[index] == mark { return true }
        }
        return false
    }

    /// Calls `body` with each change, oldest first.
    func forEachMark(_ body: (RevisionMark) -> Void) {
        for mark in older { body(mark) }
        body(latest)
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
