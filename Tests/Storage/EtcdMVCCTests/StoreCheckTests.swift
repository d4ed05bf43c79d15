// Tests that the check of the file against the key index finds each kind of damage. `StoreModelTests` checks sound files.

import EtcdBBolt
import EtcdBackend
import EtcdBase
import EtcdMessages
import EtcdSimulatedDisk
import Testing

@testable import EtcdMVCC

@Suite("Check of the file against the key index")
struct StoreCheckTests {
    private static func row(_ main: Int64, _ key: Bytes, created: Int64, version: Int64) -> Bytes {
        KeyValue(key: key, createRevision: created, modRevision: main, version: version, value: "v").encoded()
    }

    private static func commit(_ backend: inout Backend, to committer: inout Committer) throws -> CommitResult {
        try committer.commit(backend.seal().map { [$0] } ?? [])
    }

    /// Puts the keys a, b, c and a again at the revisions 2 to 5, deletes b at 6, and checks the file.
    /// - Parameters:
    ///   - compactRevision: the revision of a compaction; nil for none.
    ///   - isIndexCompacted: whether the compaction has removed its rows from the index.
    ///   - damage: changes the file before the check, but not the index.
    /// - Returns: the error of the check; nil if it has found none.
    private static func problem(
        hasCompactedRows: Bool = false, compactRevision: Int64? = nil, isIndexCompacted: Bool = true, _ damage: (inout Backend) -> Void
    ) throws -> MVCCError? {
        var committer = try Committer(path: "db", fileSystem: SimulatedDisk(seed: 1))
        var backend = try Backend(reader: committer.beginRead())
        var store = Store()
        for key in ["a", "b", "c", "a"] as [Bytes] {
            store.begin()
            store.put(key, value: "v", lease: 0, to: &backend)
            _ = store.end()
        }
        store.begin()
        _ = store.deleteRange(KeyRange(key: "b"), in: &backend)
        _ = store.end()
        if let compactRevision { try store.compact(compactRevision, in: &backend) }
        while isIndexCompacted, store.isCompacting { _ = store.compactionSlice(in: &backend) }
        let view = store.currentView(backend)
        _ = try Self.commit(&backend, to: &committer)
        damage(&backend)
        var check = StoreCheck(view, hasCompactedRows: hasCompactedRows)
        check.use(try Self.commit(&backend, to: &committer))
        // All parts use the same state, as for a snapshot. The second row begins a new part.
        check.sliceBytes = 1
        check.slicesMax = 1
        do throws(MVCCError) {
            while !check.isFinished { try check.checkPart(isLastOfState: false) {} }
            return nil
        } catch {
            return error
        }
    }

    private static func isDifferent(_ error: MVCCError?, at revision: Int64) -> Bool {
        guard case .backend(.corrupt(_, _, _, let reason)) = error else { return false }
        return reason == "the row of revision \(revision) does not match the key index"
    }

    @Test("missing, changed and unknown rows are found")
    func damage() throws {
        #expect(try Self.problem { _ in } == nil)
        for revision in [2, 3, 5] as [Int64] {
            let error = try Self.problem { $0.removeRevision(RevisionKey(Revision(main: revision))) }
            #expect(error == .corruptRow(Revision(main: revision)))
        }
        let tombstone = RevisionKey(Revision(main: 6), isTombstone: true)
        #expect(try Self.problem { $0.removeRevision(tombstone) } == .corruptRow(Revision(main: 6)))

        func problem(_ revision: Int64, _ row: Bytes) throws -> MVCCError? {
            try Self.problem { $0.putRevision(RevisionKey(Revision(main: revision)), value: row) }
        }
        #expect(try problem(4, Self.row(4, "c", created: 4, version: 1)) == nil)
        #expect(Self.isDifferent(try problem(4, Self.row(4, "d", created: 4, version: 1)), at: 4))
        #expect(Self.isDifferent(try problem(4, Self.row(4, "a", created: 4, version: 1)), at: 4))
        #expect(Self.isDifferent(try problem(5, Self.row(5, "a", created: 5, version: 2)), at: 5))
        #expect(Self.isDifferent(try problem(5, Self.row(5, "a", created: 2, version: 3)), at: 5))
        #expect(Self.isDifferent(try problem(4, [0xff]), at: 4))
        #expect(Self.isDifferent(try problem(7, Self.row(7, "c", created: 4, version: 2)), at: 7))
    }

    @Test("after a crash during a compaction, the index may have more of the compacted rows than the file")
    func unfinishedCompaction() throws {
        func problem(without revision: Int64) throws -> MVCCError? {
            try Self.problem(hasCompactedRows: true, compactRevision: 6, isIndexCompacted: false) {
                $0.removeRevision(RevisionKey(Revision(main: revision)))
            }
        }
        #expect(try problem(without: 2) == nil && problem(without: 3) == nil)
        #expect(try problem(without: 5) == .corruptRow(Revision(main: 5)))
    }

    @Test("compacted rows are no damage during a compaction, and neither is a missing tombstone at its revision")
    func compactions() throws {
        #expect(try Self.problem(compactRevision: 6) { _ in } == nil)
        #expect(try Self.problem(compactRevision: 6) { $0.removeRevision(RevisionKey(Revision(main: 6), isTombstone: true)) } == nil)
        for hasCompactedRows in [true, false] {
            let left = try Self.problem(hasCompactedRows: hasCompactedRows, compactRevision: 6) {
                $0.putRevision(RevisionKey(Revision(main: 2)), value: Self.row(2, "a", created: 2, version: 1))
            }
            #expect(hasCompactedRows ? left == nil : Self.isDifferent(left, at: 2))
            let missing = try Self.problem(hasCompactedRows: hasCompactedRows, compactRevision: 6) {
                $0.removeRevision(RevisionKey(Revision(main: 5)))
            }
            #expect(missing == .corruptRow(Revision(main: 5)))
        }
    }

    @Test("a compacted row is damage if it would bring a key back, or delete one, for whoever loads the file")
    func compactedRowsWithOtherKeys() throws {
        func problem(put: Bytes, deleted: Bytes) throws -> MVCCError? {
            try Self.problem(hasCompactedRows: true, compactRevision: 6) {
                $0.putRevision(RevisionKey(Revision(main: 3)), value: Self.row(3, put, created: 3, version: 1))
                $0.putRevision(RevisionKey(Revision(main: 6), isTombstone: true), value: KeyValue(key: deleted).encoded())
            }
        }
        #expect(try problem(put: "b", deleted: "b") == nil)
        // The row of revision 5 hides this one.
        #expect(try problem(put: "a", deleted: "b") == nil)
        #expect(try problem(put: "f", deleted: "b") == .corruptRow(Revision(main: 3)))
        #expect(try problem(put: "b", deleted: "f") == .corruptRow(Revision(main: 3)))
        #expect(Self.isDifferent(try problem(put: "b", deleted: "c"), at: 6))
    }

    @Test("a compacted row is damage if it is malformed, because other members refuse a copy with it")
    func malformedCompactedRows() throws {
        let otherRevision = try Self.problem(hasCompactedRows: true, compactRevision: 6) {
            $0.putRevision(RevisionKey(Revision(main: 2)), value: Self.row(3, "a", created: 2, version: 1))
        }
        #expect(Self.isDifferent(otherRevision, at: 2))
        let hugeSubRevision = try Self.problem(compactRevision: 6) {
            $0.putRevision(RevisionKey(Revision(main: 3, sub: 1 << 40), isTombstone: true), value: KeyValue(key: "f").encoded())
        }
        #expect(Self.isDifferent(hugeSubRevision, at: 3))
    }
}
