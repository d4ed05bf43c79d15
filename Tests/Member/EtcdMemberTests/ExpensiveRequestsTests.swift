import EtcdBase
import EtcdMVCC
import EtcdMember
import EtcdMessages
import EtcdWireFormat
import Testing

/// Anybody can send them without a password, so they must not hold up Raft.
@Suite("Requests that take long to decode")
struct ExpensiveRequestsTests {
    private static let manyOperations = Bytes([UInt8]((0..<5000).flatMap { _ in [0x12, 0] as [UInt8] }))
    private static let manyURLs = Bytes([UInt8]((0..<5000).flatMap { _ in [0x0a, 0] as [UInt8] }))
    /// Field 20 with the number 0, many times.
    private static let unknownFields = Bytes([UInt8]((0..<5000).flatMap { _ in [0xa0, 1, 0] as [UInt8] }))

    /// 2,500 puts in nested transactions.
    private static func manyPuts(keys: Int = 2500) -> TxnRequest {
        TxnRequest(
            success: (0..<50).map { outer in
                .txn(TxnRequest(success: (0..<50).map { .put(PutRequest(key: Bytes("k\((outer * 50 + $0) % keys)"))) }))
            })
    }

    private static func outcomes(_ host: HostedMember) -> [EtcdError?] {
        host.responses.map { if case .end(_, let error) = $0 { error } else { nil } }
    }

    @Test("passwords are checked side by side, on half of the processors that the member has now")
    func passwordsSideBySide() throws {
        let host = try HostedMember(passwordChecks: 4)
        host.areJobsPaused = true
        var user = WireWriter()
        user.field(1, Bytes("name"))
        user.field(2, Bytes("password"))
        func begun() -> Int { exchange(&host.jobKinds, with: []).count { $0 == .password } }
        try host.run([.clients(loop: 0, (0..<20).map { _ in host.call(.authUserAdd, user.bytes).event })])
        #expect(begun() == 4)
        try host.run([.processorsChanged(3)])
        try host.finishJobs()
        #expect(begun() == 1)
        try host.run([.processorsChanged(64)])
        #expect(begun() == 3)
    }

    @Test("a job encodes the response to a transaction with many operations, even if these are empty transactions")
    func longResponse() throws {
        let host = try HostedMember()
        let empty = RequestOp.txn(TxnRequest(success: Array(repeating: .txn(TxnRequest()), count: 25)))
        let request = TxnRequest(success: Array(repeating: empty, count: 25) + [.put(PutRequest(key: "k"))])
        let response = try TxnResponse(decoding: try #require(try host.response(to: .txn, request.encoded())))
        #expect(host.jobKinds == [.entry])
        let counts = response.responses.map { if case .txn(let nested) = $0 { nested.responses.count } else { 0 } }
        #expect(counts == Array(repeating: 25, count: 25) + [0])
    }

    @Test(
        "jobs check them, one at a time",
        arguments: [
            (.txn, manyOperations, .tooManyOps), (.txn, manyPuts(keys: 2499).encoded(), .duplicateKey),
            (.memberList, unknownFields, nil), (.memberAdd, manyURLs, .requestTooLarge),
        ] as [(RPC, Bytes, EtcdError?)])
    func jobs(rpc: RPC, request: Bytes, error: EtcdError?) throws {
        let host = try HostedMember()
        (host.areJobsPaused, host.jobKinds) = (true, [])
        try host.run([.clients(loop: 0, (0..<5).map { _ in host.call(rpc, request).event })])
        #expect(host.responses.isEmpty)
        #expect(host.jobKinds == [.request])
        host.areJobsPaused = false
        try host.run([])
        #expect(Self.outcomes(host) == Array(repeating: error, count: 5))
    }

    @Test("a malformed one gets the same error as a small one", arguments: [RPC.txn, .leaseGrant, .electionObserve])
    func malformed(rpc: RPC) throws {
        let host = try HostedMember()
        for request in [[0x0a], Bytes(Self.unknownFields.array + [0x0a])] as [Bytes] { _ = try host.response(to: rpc, request) }
        let errors = Self.outcomes(host).compactMap { $0?.message }
        #expect(errors.count == 2 && errors.first == errors.last)
    }

    @Test("a learner refuses a linearizable read before it looks at mistakes", arguments: [false, true])
    func learner(isSerializable: Bool) throws {
        let host = try HostedMember()
        host.services?.isLearner = true
        _ = try host.response(to: .range, RangeRequest(key: "", serializable: isSerializable).encoded())
        #expect(Self.outcomes(host) == [isSerializable ? .emptyKey : .notSupportedForLearner])
    }

    @Test("a valid one is carried out, and another job decodes its entry")
    func valid() throws {
        let host = try HostedMember()
        host.jobKinds = []
        #expect(try host.response(to: .txn, Self.manyPuts().encoded()) != nil)
        #expect(host.state?.view.keyCount == 2500)
        #expect(host.jobKinds == [.request, .entry, .entry])
    }

    @Test("a linearizable read gets its read index after the job")
    func read() throws {
        let host = try HostedMember()
        let read = TxnRequest(success: [.range(RangeRequest(key: "k"))]).encoded()
        #expect(try host.response(to: .txn, Bytes(read.array + Self.unknownFields.array)) != nil)
    }

    @Test("a transaction with a large value needs no job")
    func values() throws {
        let host = try HostedMember()
        host.jobKinds = []
        let put = PutRequest(key: "k", value: Bytes([UInt8](repeating: 97, count: 300_000)))
        #expect(try host.response(to: .txn, TxnRequest(success: [.put(put)]).encoded()) != nil)
        #expect(host.jobKinds.isEmpty)
    }

    @Test("calls that wait for the job end when the member stops")
    func stop() throws {
        let host = try HostedMember()
        host.areJobsPaused = true
        try host.run([.clients(loop: 0, (0..<3).map { _ in host.call(.txn, Self.manyOperations).event })])
        host.responses = host.stop() ?? []
        #expect(Self.outcomes(host) == [.stopped, .stopped, .stopped])
    }
}
