// The load generator's own arithmetic: what it measures must be right before it measures members.

import EtcdBase
import EtcdMessages
import Testing

@testable import EtcdLoad

@Suite("Load generator")
struct LoadTests {
    @Test("percentiles are exact to 1.6 % at any scale", arguments: [1, 90, 4_000, 1_000_000, 60_000_000_000] as [UInt64])
    func percentiles(unit: UInt64) {
        var histogram = LatencyHistogram()
        #expect(histogram.percentile(0.5) == 0)
        for number in 1...1000 { histogram.record(UInt64(number) * unit) }
        for (share, number) in [(0.5, 500), (0.9, 900), (0.999, 999), (1, 1000)] {
            let exact = Double(UInt64(number) * unit)
            #expect((exact...exact * 1.016).contains(Double(histogram.percentile(share))))
        }
        #expect(histogram.longest == 1000 * unit && histogram.count == 1000)
    }

    @Test("a histogram takes every duration")
    func extremes() {
        var histogram = LatencyHistogram()
        histogram.record(.max)
        #expect(histogram.percentile(0.5) == .max)
        histogram.record(0)
        #expect(histogram.percentile(0.5) == 0)
    }

    @Test("calls that a slow server delays count from when they were due")
    func coordinatedOmission() {
        var schedule = Schedule(start: 1000, end: 11_000, rate: 1_000_000)
        #expect(schedule.takeCall(at: 1000) == 1000)
        #expect(schedule.takeCall(at: 1999) == nil)
        #expect(schedule.nextChange == 2000)
        // Nothing could be sent until 4500.
        #expect([schedule.takeCall(at: 4500), schedule.takeCall(at: 4500), schedule.takeCall(at: 4500)] == [2000, 3000, 4000])
        #expect(schedule.takeCall(at: 4500) == nil)
        #expect(schedule.takeCall(at: 11_000) == nil)
        #expect(schedule.missed == 6)
    }

    @Test("in the closed loop a call is always due, until the end")
    func closedLoop() {
        var schedule = Schedule(start: 5, end: 100, callsMax: 2)
        #expect(schedule.takeCall(at: 7) == 7)
        #expect(!schedule.isOver(at: 99) && schedule.isOver(at: 100))
        #expect(schedule.takeCall(at: 8) == 8)
        #expect(schedule.takeCall(at: 9) == nil && schedule.isOver(at: 9))
        #expect(schedule.missed == 0)
    }

    @Test("every key comes once before any comes again", arguments: [1, 2, 3, 10, 97, 1000])
    func order(count: Int) {
        var order = KeyOrder(count: count)
        for _ in 0..<3 { #expect(Set((0..<count).map { _ in order.next() }).count == count) }
    }

    @Test("keys are in their range and tell their number")
    func names() {
        let (first, last) = (KeyNames.leases.key(0), KeyNames.leases.key(99_999_999))
        #expect(first == "/registry/leases/kube-node-lease/node-00000000")
        #expect(KeyNames.leases.number(in: last) == 99_999_999 && KeyNames.pods.number(in: last) == nil)
        #expect(KeyNames.leases.all.key < first && last < KeyNames.leases.all.rangeEnd)
    }

    @Test("a renewal expects the revision of the one before")
    func renewals() throws {
        let workload = Workload(.txn, keys: 1, valueBytes: 500, isSerializable: false)
        func expected(_ request: Request) throws -> Compare.TargetUnion? {
            let txn = try TxnRequest(decoding: Bytes(workload.encode(request).message))
            guard case .put(let put)? = txn.success.first else { return nil }
            #expect(put.value.count == 500 && put.key == KeyNames.leases.key(0))
            return txn.compare.first?.targetUnion
        }
        let first = workload.next(due: 0)
        #expect(try expected(first) == .modRevision(0))
        // An earlier load has left the key.
        let pair = KeyValue(key: KeyNames.leases.key(0), modRevision: 7).encoded()
        let present = TxnResponse(responses: [.range(RangeResponse(kvs: [pair]))])
        #expect(try workload.receive(present.encoded().array, to: first) == nil)
        let second = workload.next(due: 0)
        #expect(try expected(second) == .modRevision(7))
        let success = TxnResponse(header: ResponseHeader(revision: 9), succeeded: true)
        #expect(try workload.receive(success.encoded().array, to: second) == nil)
        let third = workload.next(due: 0)
        #expect(try expected(third) == .modRevision(9))
        #expect(try workload.receive(present.encoded().array, to: third) == "the key has another revision")
    }

    @Test("an event counts from when its write was due")
    func events() throws {
        let workload = Workload(.watch, keys: 3, valueBytes: 5, isSerializable: false)
        let request = workload.next(due: 42)
        let event = Event(kv: KeyValue(key: KeyNames.leases.key(request.key), value: "v")).encoded()
        let other = Event(kv: KeyValue(key: KeyNames.pods.key(0))).encoded()
        var times: [UInt64] = []
        #expect(try !workload.receiveEvents(WatchResponse(events: [event, other]).encoded().array) { times.append($0) })
        #expect(times == [42])
        #expect(try workload.receiveEvents(WatchResponse(created: true).encoded().array) { _ in })
    }

    @Test("a cluster's own rate renews every lease in ten seconds")
    func rate() throws {
        let workload = Workload(.kubernetes, keys: 100_000, valueBytes: 5, isSerializable: false)
        let rate = try #require(workload.ownRate)
        var renewals = 0
        for _ in 0..<rate {
            let request = workload.next(due: 0)
            if request.operation == .renewal { renewals += 1 }
            let response = TxnResponse(header: ResponseHeader(revision: 1), succeeded: true)
            #expect(try workload.receive(response.encoded().array, to: request) == nil)
        }
        #expect((10_000...10_020).contains(renewals))
    }
}
