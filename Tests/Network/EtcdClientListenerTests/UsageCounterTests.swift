// The counts for `etcdctl top` and for `--prefix-metrics`.

import EtcdBase
import EtcdMember
import EtcdMessages
import NIOEmbedded
import Testing

@testable import EtcdClientListener

@Suite("Usage of clients and prefixes")
struct UsageCounterTests {
    private let counter = UsageCounter(CallObservers(findUser: { _, _ in }))

    private func at(_ seconds: UInt64) -> Instant { Instant(nanoseconds: seconds * 1_000_000_000) }

    private func connect(_ address: String) -> ConnectionUsage { counter.connect(token: nil, CallerName(user: nil, address: address)) }

    private func usage(_ address: String, _ report: UsageReport) -> ClientUsage? {
        report.clients[CallerName(user: nil, address: address)]
    }

    @Test("clients are counted from the first question until a minute after the last one")
    func onDemand() {
        #expect(!counter.countsClients && counter.clients(now: at(0)).clients.isEmpty && counter.countsClients)
        let connection = connect("a")
        counter.current(connection).received(10)
        counter.ended(.put, begun: at(50), now: at(50), connection)
        #expect(usage("a", counter.clients(now: at(50)))?.requests == 1)
        counter.ended(.put, begun: at(110), now: at(110), connection)
        #expect(counter.countsClients)
        counter.ended(.put, begun: at(111), now: at(111), connection)
        #expect(!counter.countsClients)
        // Another question begins a new count, also for connections that are still open.
        #expect(counter.clients(now: at(200)).clients.isEmpty)
        counter.current(connection).received(10)
        #expect(usage("a", counter.clients(now: at(201)))?.requests == 1)
        #expect(counter.clients(now: at(202)).countedNanoseconds == 2_000_000_000)
    }

    @Test("requests, bytes and times of each client, with and without an open connection")
    func clients() throws {
        _ = counter.clients(now: at(0))
        let connections = [connect("a"), connect("a"), connect("b")]
        for connection in connections {
            connection.received(4)
            connection.sent(7)
        }
        counter.ended(.put, begun: Instant(nanoseconds: 10), now: Instant(nanoseconds: 30), connections[0])
        counter.ended(.range, begun: Instant(nanoseconds: 10), now: Instant(nanoseconds: 15), connections[1])
        counter.close(connections[0])
        let a = try #require(usage("a", counter.clients(now: at(1))))
        #expect(a.requests == 2 && a.receivedBytes == 8 && a.sentBytes == 14)
        #expect(a.calls == 2 && a.handlingNanoseconds == 25)
        #expect(a.slowest?.rpc == .put && a.slowest?.nanoseconds == 20)
    }

    @Test("the time between two questions is divided among the clients that were active in it, up to a limit")
    func processorTime() {
        func times(_ threadNanoseconds: UInt64) -> [UInt64?] {
            let report = counter.clients(now: at(0), threadNanoseconds: threadNanoseconds)
            return ["a", "b"].map { usage($0, report)?.processorNanoseconds }
        }
        _ = times(1_000_000)
        let (a, b) = (connect("a"), connect("b"))
        for _ in 0..<3 { a.received(0) }
        b.sent(0)
        #expect(times(1_008_192) == [6144, 2048])
        b.sent(2048)
        #expect(times(1_012_288) == [6144, 6144])
        // A whole second cannot be due to one small request.
        a.received(0)
        #expect(times(1_000_000_000) == [6144 + 51_200, 6144])
    }

    @Test("a client whose watch is older than the count sends no requests, but gets events")
    func events() {
        _ = counter.clients(now: at(0))
        let connection = connect("a")
        connection.sent(100)
        #expect(usage("a", counter.clients(now: at(1)))?.sentBytes == 100)
        counter.close(connection)
        #expect(usage("a", counter.clients(now: at(1)))?.sentBytes == 100)
    }

    @Test("the user of a token is known when a connection is counted")
    func users() {
        var asked: [String] = []
        let observers = CallObservers(findUser: { token, finish in
            asked.append(token)
            finish("u")
        })
        observers.isAuthEnabled = { true }
        let counter = UsageCounter(observers)
        _ = counter.clients(now: at(0))
        counter.connect(token: "t.1", CallerName(user: nil, address: "a")).received(1)
        #expect(asked == ["t.1"])
        #expect(counter.clients(now: at(1)).clients.keys.map(\.user) == ["u"])
    }

    @Test("the counts of 10,000 clients that come and go, and of many prefixes, need limited memory")
    func limits() {
        _ = counter.clients(now: at(0))
        _ = counter.prefixes(depth: 1, now: at(0))
        for number in 0..<10_000 {
            // Few enough calls for each of them to be counted.
            let now = Instant(nanoseconds: UInt64(number) * 2_000_000)
            for name in ["\(number)", "busy"] {
                let connection = connect(name)
                connection.received(1)
                counter.close(connection)
                counter.count(.put, PutRequest(key: Bytes(name + "/a"), value: "").encoded(), Bytes(), now: now)
            }
        }
        let clients = counter.clients(now: at(21)), prefixes = counter.prefixes(depth: 1, now: at(21)).prefixes
        #expect(clients.clients.count == 1024 && prefixes.count == 1024)
        #expect(usage("busy", clients)?.requests == 10_000 && prefixes["busy/"]?.puts == 10_000)
    }

    @Test("of many calls, only a part is counted, and stands for the others")
    func sampling() {
        var sampler = CallSampler()
        var (chosen, weight) = (0, UInt64(0))
        // 100,000 calls in each of ten seconds.
        for number in 0..<1_000_000 as Range<UInt64> {
            let next = sampler.next(now: Instant(nanoseconds: 1_000_000_000 + number * 10_000))
            if next > 0 { chosen += 1 }
            weight += next
        }
        #expect(chosen < 21_000 && chosen > 9000)
        #expect(weight > 980_000 && weight < 1_020_000)
    }

    @Test("operations are counted by prefix, those of a transaction in the branch that it took")
    func prefixes() {
        let meter = PrefixMeter(["a/", "a/b/", "c"])
        counter.prefixMeter = meter
        _ = counter.prefixes(depth: 1, now: at(0))
        func count(_ rpc: RPC, _ request: Bytes, _ response: Bytes = Bytes()) { counter.count(rpc, request, response, now: at(0)) }
        count(.put, PutRequest(key: "a/b/c", value: "v").encoded())
        count(.range, RangeRequest(key: "a/x", rangeEnd: "a/y").encoded())
        let txn = TxnRequest(
            success: [.put(PutRequest(key: "a/1", value: "")), .deleteRange(DeleteRangeRequest(key: "c/1"))],
            failure: [.range(RangeRequest(key: "c/1"))]
        ).encoded()
        count(.txn, txn, TxnResponse(header: ResponseHeader(revision: 3), succeeded: true).encoded())
        count(.txn, txn, TxnResponse(header: ResponseHeader(revision: 3)).encoded())
        let report = counter.prefixes(depth: 1, now: at(1)).prefixes
        #expect(report["a/"]?.puts == 2 && report["a/"]?.reads == 1 && report["a/"]?.deletes == 0)
        #expect(report["c/"]?.deletes == 1 && report["c/"]?.reads == 1 && report.count == 2)
        var counts = meter.counts
        counts.add(meter.counts)
        func counted(_ prefix: Int) -> [UInt64] { KeyOperation.allCases.map { counts.count($0, prefix: prefix) } }
        #expect(KeyOperation.allCases.map(\.name) == ["put", "delete", "read"])
        #expect(counted(0) == [4, 0, 2])
        #expect(counted(1) == [2, 0, 0])
        #expect(counted(2) == [0, 2, 2])
    }

    @Test("the counts of several event loops are added, and the busiest clients come first")
    func reports() throws {
        _ = counter.clients(now: at(0))
        for (address, requests) in [("b", 1), ("a", 2)] {
            let connection = connect(address)
            for _ in 0..<requests { connection.received(1) }
            counter.ended(.put, begun: at(0), now: at(0), connection)
        }
        var sum = counter.clients(now: at(1))
        sum.add(counter.clients(now: at(1)))
        let response = try Swiftetcd_ClientUsageResponse(decoding: sum.fields)
        #expect(response.countedNanoseconds == 1_000_000_000 && response.clients.map(\.address) == ["a", "b"])
        #expect(response.clients.map(\.requests) == [4, 2] && response.clients[0].slowestMethod == "Put")
    }

    @Test("a streamed range is counted when it has succeeded, but not if it was refused")
    func streamedRanges() throws {
        let connection = try TestConnection()
        connection.listener.measure(prefixes: ["a"])
        var reads: UInt64 { connection.listener.counts.prefixes.count(.read, prefix: 0) }
        for (error, expected) in [(EtcdError.requestTooManyRequests, 0), (nil, 1)] as [(EtcdError?, UInt64)] {
            let id = try connection.call("/etcdserverpb.KV/RangeStream", RangeRequest(key: "a").encoded())
            connection.listener.receive([[.message(id, Bytes())]])
            #expect(id > 0 && reads == 0)
            connection.listener.receive([[.end(id, error)]])
            #expect(reads == expected)
        }
        _ = try? connection.channel.finish()
    }

    @Test("watches through the JSON gateway are counted, also those that are older than the count")
    func gatewayWatches() throws {
        let connection = try TestConnection()
        let listener = connection.listener
        func usage() -> ClientUsage? {
            listener.usageCounter.lastClients = nil
            return listener.usage(.clients).clients.values.first
        }
        let id = try connection.send("/v3/watch", #"{"create_request":{"key":"YQ=="}}"#)
        let (created, canceled) = (Bytes([0x18, 1]), Bytes([0x20, 1]))
        listener.receive([[.message(id, created)], [.message(id, created)], [.message(id, canceled)]])
        #expect(usage()?.watchers == 1 && usage()?.sentBytes == 0)
        listener.receive([[.parts(id, Bytes([0x10, 1]), Bytes(), Bytes())]])
        #expect(usage()?.watchers == 1 && usage()?.sentBytes == 2)
        _ = try? connection.channel.finish()
        #expect(usage()?.watchers == 0 && listener.usageCounter.gatewayWatches.isEmpty)
    }
}
