// The history of a key: what the cluster has, and what access logs add.

import EtcdBase
import EtcdMessages
import EtcdServerLog
import SwiftProtobuf
import Testing

@testable import Etcdctl

@Suite("History of a key")
struct HistoryTests {
    private let key = Bytes("k").data

    private func put(_ revision: Int64, created: Int64, version: Int64, lease: Int64 = 0) -> Mvccpb_Event {
        .with {
            $0.kv.key = key
            $0.kv.value = Bytes("abc").data
            $0.kv.modRevision = revision
            $0.kv.createRevision = created
            $0.kv.version = version
            $0.kv.lease = lease
        }
    }

    private func deletion(_ revision: Int64) -> Mvccpb_Event {
        .with {
            $0.type = .delete
            $0.kv.key = key
            $0.kv.modRevision = revision
        }
    }

    private func call(
        _ caller: String, _ revision: Int64, _ keys: [AccessedKeys], changed: Bool = true, time: String = "2026-11-24T00:11:35Z"
    ) -> AccessLogLine {
        var line = AccessLogLine(time: time, caller: caller, address: "10.0.0.7:1", method: "etcdserverpb.KV/Txn")
        line.keys = keys
        line.revision = revision
        line.hasChanges = changed
        line.code = "OK"
        return line
    }

    @Test("the history of an existing key is complete when the last change has arrived")
    func existing() {
        var history = KeyHistory(key: key, start: 1, latest: 9, lastChange: 5)
        history.add([put(3, created: 3, version: 1)])
        for _ in 0..<100 { history.add(progress: 9) }
        #expect(!history.isComplete)
        history.add([put(5, created: 3, version: 2)])
        #expect(history.isComplete)
    }

    @Test("the history of a deleted key is complete after several progress reports")
    func deleted() {
        var history = KeyHistory(key: key, start: 1, latest: 9, lastChange: nil)
        func report(_ revision: Int64, _ count: Int) { for _ in 0..<count { history.add(progress: revision) } }
        report(8, 100)
        report(9, KeyHistory.reportsMin - 1)
        #expect(!history.isComplete)
        // Old events arrive although the member has reported progress.
        history.add([put(3, created: 3, version: 1)])
        report(9, KeyHistory.reportsMin)
        #expect(!history.isComplete, "the deletion is missing")
        history.add([deletion(4)])
        #expect(!history.isComplete)
        report(9, KeyHistory.reportsMin)
        #expect(history.isComplete)
    }

    @Test("the history of a key that did not exist is complete when the key is created meanwhile")
    func createdMeanwhile() {
        var history = KeyHistory(key: key, start: 1, latest: 9, lastChange: nil)
        history.add([put(10, created: 10, version: 1)])
        #expect(history.isComplete)
    }

    @Test("the last change before a compaction is shown once")
    func compacted() {
        for (revision, count) in [(4, 1), (6, 0)] as [(Int64, Int)] {
            var history = KeyHistory(key: key, start: 6, latest: 9, lastChange: revision)
            history.add(put(revision, created: 2, version: 2).kv)
            #expect(history.changes.count == count)
        }
    }

    @Test("each change gets the call that made it")
    func callers() {
        var history = KeyHistory(key: key, start: 1, latest: 9, lastChange: 8)
        history.add([
            put(2, created: 2, version: 1), put(3, created: 2, version: 2), deletion(5), put(6, created: 6, version: 1, lease: 7),
            deletion(7),
            put(8, created: 8, version: 1),
        ])
        let own = AccessedKeys(.put, "k")
        var revocation = call("lessor", 7, [], changed: false)
        revocation.method = "etcdserverpb.Lease/LeaseRevoke"
        revocation.lease = 7
        var long = call("bulk", 8, [AccessedKeys(.put, "a")])
        long.omittedKeys = 1000
        history.add([
            call("late", 5, [AccessedKeys(.delete, "k")], time: "2026-11-25"), revocation, long, call("ann", 2, [own]),
            call("other", 3, [AccessedKeys(.put, "j")]), call("range", 5, [AccessedKeys(.delete, "a", end: "z")]),
        ])
        #expect(history.changes.map(\.kind) == [.create, .update, .delete, .create, .delete, .create])
        #expect(history.changes.map(\.call?.caller) == ["ann", nil, "range", nil, "lessor", "bulk"])
        #expect(history.changes.map(\.lease) == [0, 0, 0, 7, 7, 0])
    }

    @Test("if a change has no call, those are shown whose clients have not waited for the response")
    func unconfirmed() {
        var cancelled = call("eve", 0, [AccessedKeys(.put, "k")], changed: false)
        cancelled.code = "Canceled"
        let confirmed = call("ann", 2, [AccessedKeys(.put, "k")])
        for (calls, expected) in [([cancelled], ["eve"]), ([cancelled, confirmed], [])] {
            var history = KeyHistory(key: key, start: 1, latest: 9, lastChange: 2)
            history.add([put(2, created: 2, version: 1)])
            history.add(calls)
            #expect(history.unconfirmed.map(\.caller) == expected)
            #expect(history.json(values: false).contains(#""unconfirmed_calls":[{"time":"#) == !expected.isEmpty)
        }
    }

    @Test("if a deletion has no call, unconfirmed revocations of the key's lease are shown once")
    func unconfirmedRevocations() {
        func revocation(_ caller: String, of lease: Int64) -> AccessLogLine {
            var line = call(caller, 0, [], changed: false)
            (line.method, line.lease, line.code) = ("etcdserverpb.Lease/LeaseRevoke", lease, "Canceled")
            return line
        }
        var history = KeyHistory(key: key, start: 1, latest: 9, lastChange: nil)
        history.add([put(2, created: 2, version: 1, lease: 7), deletion(3)])
        let eve = revocation("eve", of: 7)
        history.add([eve, eve, revocation("ann", of: 8), call("bob", 2, [AccessedKeys(.put, "k")])])
        #expect(history.unconfirmed.map(\.caller) == ["eve"])
    }

    @Test("access logs add changes from before the compaction")
    func older() {
        var history = KeyHistory(key: key, start: 20, latest: 30, lastChange: 15)
        history.add(put(15, created: 15, version: 1).kv)
        let (own, range) = (AccessedKeys(.put, "k"), AccessedKeys(.delete, "a", end: "z"))
        history.add([
            // The key did not exist when the first range was deleted, or the logs do not say so.
            call("a", 3, [range]), call("b", 4, [own]), call("b", 4, [own]), call("c", 5, [range]), call("d", 6, [range]),
            call("e", 7, [AccessedKeys(.delete, "k")]), call("f", 15, [own]),
            call("g", 16, [AccessedKeys(.get, "k")], changed: false),
        ])
        #expect(history.changes.map(\.revision) == [4, 5, 7, 15])
        #expect(history.changes.map(\.kind) == [.put, .delete, .delete, .create])
        #expect(history.changes.map(\.call?.caller) == ["b", "c", "e", "f"])
    }

    @Test("access logs tell which lease a key had before the compaction")
    func olderLeases() {
        var history = KeyHistory(key: key, start: 20, latest: 30, lastChange: nil)
        history.add([deletion(20)])
        func revocation(_ lease: Int64, _ revision: Int64) -> AccessLogLine {
            var revocation = call("lessor", revision, [], changed: false)
            revocation.method = "etcdserverpb.Lease/LeaseRevoke"
            revocation.lease = lease
            return revocation
        }
        history.add([
            call("a", 3, [AccessedKeys(.put, "k", lease: 5)]), revocation(4, 4), revocation(5, 6),
            call("b", 7, [AccessedKeys(.put, "k", lease: 8)]), revocation(8, 20),
        ])
        #expect(history.changes.map(\.revision) == [3, 6, 7, 20])
        #expect(history.changes.map(\.kind) == [.put, .delete, .put, .delete])
        #expect(history.changes.map(\.call?.caller) == ["a", "lessor", "b", "lessor"])
    }

    @Test("a key whose lease has expired is not blamed on the revocation of a later lease with the same ID")
    func reusedLease() {
        var history = KeyHistory(key: key, start: 1, latest: 9, lastChange: nil)
        history.add([put(2, created: 2, version: 1, lease: 7), deletion(3)])
        var revocation = call("eve", 5, [], changed: false)
        (revocation.method, revocation.lease) = ("etcdserverpb.Lease/LeaseRevoke", 7)
        history.add([revocation])
        #expect(history.changes.map(\.call?.caller) == [nil, nil])
    }

    @Test("a put that keeps the lease does not hide the lease's revocation")
    func keptLease() throws {
        var history = KeyHistory(key: key, start: 20, latest: 30, lastChange: nil)
        let kept =
            #"{"time":"1","address":"a","method":"m","keys":[{"op":"put","key":"k","ignore_lease":true}],"revision":4,"changed":true}"#
        var revocation = call("lessor", 6, [], changed: false)
        (revocation.method, revocation.lease) = ("etcdserverpb.Lease/LeaseRevoke", 5)
        history.add([call("a", 3, [AccessedKeys(.put, "k", lease: 5)]), try #require(AccessLogLine(Bytes(kept))), revocation])
        #expect(history.changes.map(\.kind) == [.put, .put, .delete])
    }

    @Test("an unlock at the revision of a deletion without a call may have made it")
    func unlocks() {
        var history = KeyHistory(key: key, start: 1, latest: 9, lastChange: nil)
        history.add([put(2, created: 2, version: 1), deletion(3)])
        let lines = [("eve", 3), ("late", 4)].map { caller, revision in
            var text: [UInt8] = []
            call(caller, Int64(revision), [AccessedKeys(.unlock, "k")], changed: false).append(to: &text)
            return Bytes(Array(text.dropLast()))
        }
        history.add(lines.compactMap(AccessLogSearch(key: "k").match))
        #expect(history.unconfirmed.map(\.caller) == ["eve"])
    }

    @Test("the output is a table, or JSON with keys in base64")
    func output() {
        var history = KeyHistory(key: key, start: 1, latest: 9, lastChange: nil)
        history.add([put(2, created: 2, version: 1), deletion(3)])
        var (header, rows) = history.table(callers: false, values: true)
        #expect(
            KeyHistory.text(header, rows) == """
                REVISION  CHANGE  VERSION  SIZE  VALUE
                2         create  1        3     "abc"
                3         delete  -        -     -

                """)
        history.add([call("ann\u{1B}", 2, [AccessedKeys(.put, "k")])])
        (header, rows) = history.table(callers: true, values: false)
        #expect(header == ["revision", "change", "version", "size", "time", "caller", "address", "method"])
        #expect(rows[0].suffix(4) == ["2026-11-24T00:11:35Z", "ann\\x1b", "10.0.0.7:1", "etcdserverpb.KV/Txn"])
        #expect(rows[1].suffix(4) == ["-", "-", "-", "-"])
        #expect(
            history.json(values: true)
                == #"{"key":"aw==","revision":9,"complete_from":1,"changes":[{"revision":2,"change":"create","version":1,"size":3,"#
                + #""value":"YWJj","time":"2026-11-24T00:11:35Z","caller":"ann\u001b","address":"10.0.0.7:1","#
                + #""method":"etcdserverpb.KV/Txn"},{"revision":3,"change":"delete"}]}"# + "\n")
    }
}
