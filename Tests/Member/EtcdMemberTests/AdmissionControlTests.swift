import EtcdAdmission
import EtcdBase
import EtcdMessages
import Testing

@testable import EtcdMember

@Suite("Admission control")
struct AdmissionControlTests {
    private let continuations = ContinuationQueue()
    private let admission: AdmissionControl

    init() { admission = AdmissionControl(.test, continuations) }

    /// Parks a call. Its continuation has the number.
    private func park(_ client: RecordingClient, _ number: Int64 = 0, bytes: Int = 0, until wait: AdmissionControl.Wait = .read(.large)) {
        admission.park(client, requestBytes: bytes, until: wait, then: .hashKV(revision: number))
    }

    /// Does what the member does after each event.
    /// - Returns: the numbers of the calls that continue.
    @discardableResult
    private func resume() -> [Int64] {
        var numbers: [Int64] = []
        while let entry = continuations.popFirst() {
            if case .refusedCall(_, let writer, let error) = entry { writer.finish(error) }
            guard case .capacityFreed = entry else { continue }
            while let writer = admission.nextAdmitted() {
                if case .hashKV(let number)? = admission.unpark(writer) { numbers.append(number) }
            }
        }
        return numbers
    }

    private func leave(_ client: RecordingClient) {
        client.leave()
        admission.drop(client)
    }

    private func fillReads() {
        while admission.largeReads.enter() {}
    }

    @Test("a parked call continues once, when it is its turn, unless its client has left")
    func parked() {
        fillReads()
        let clients = (0..<3).map { _ in RecordingClient() }
        for (number, client) in clients.enumerated() { park(client, Int64(number)) }
        leave(clients[0])
        #expect(resume().isEmpty)
        admission.readEnded(.large)
        #expect(resume() == [1, 2])
        #expect(admission.parkedCalls.bytes == 0 && !admission.hasParkedCalls)
    }

    /// The writer keeps the request in memory.
    @Test("the queue releases a cancelled call when it is its turn, even if no other call waits")
    func cancelled() {
        fillReads()
        weak var cancelled: RecordingClient?
        do {
            let client = RecordingClient()
            park(client)
            leave(client)
            cancelled = client
        }
        admission.readEnded(.large)
        #expect(resume().isEmpty && cancelled == nil)
    }

    @Test("the memory of parked calls is limited, other callers keep a share, and a client that leaves frees its memory")
    func memory() {
        fillReads()
        let clients = (0..<7).map { _ in RecordingClient() }
        for client in clients { park(client, bytes: 10 << 20) }
        resume()
        #expect(clients.map(\.error) == [nil, nil, nil, nil, nil, nil, .requestTooManyRequests])
        let other = RecordingClient(address: "10.0.0.2")
        park(other, bytes: 10 << 20)
        resume()
        #expect(other.isOpen)
        leave(other)
        leave(clients[0])
        let next = RecordingClient()
        park(next, bytes: 10 << 20)
        resume()
        #expect(next.isOpen)
    }

    @Test("a stream that waits until its client has read is never refused")
    func writable() {
        let (large, stream) = (RecordingClient(), RecordingClient())
        park(large, bytes: 100 << 20)
        park(stream, until: .writable)
        resume()
        #expect(stream.isOpen && admission.waitsUntilWritable(stream) && !admission.waitsUntilWritable(large))
    }

    @Test("a call whose client left before it is parked takes no memory")
    func alreadyEnded() {
        fillReads()
        let client = RecordingClient()
        leave(client)
        park(client, bytes: 10 << 20)
        #expect(admission.parkedCalls.bytes == 0)
        admission.readEnded(.large)
        #expect(resume().isEmpty)
    }

    @Test("a write with a large response occupies a slot until the response is made; small ones need none")
    func largeWrites() {
        let client = RecordingClient()
        let (small, large) = (ResponseSize(bytes: 5000), ResponseSize(isLarge: true))
        for size in [small] + Array(repeating: large, count: 8) { admission.reserve(size, for: client) }
        #expect(admission.largeWrites.isFull)
        admission.release(small, for: client)
        #expect(admission.largeWrites.isFull)
        park(client, 1, until: .largeWrite)
        admission.release(large, for: client)
        #expect(resume() == [1])
        #expect(!admission.largeWrites.isFull)
    }

    @Test("small reads have a limit of their own, and do not wait for large ones")
    func smallReads() {
        fillReads()
        let client = RecordingClient()
        var begun = 0
        while admission.beginRead(.small, for: client) { begun += 1 }
        #expect(begun > 8)
        park(client, 1, until: .read(.small))
        admission.readEnded(.large)
        #expect(resume().isEmpty)
        admission.readEnded(.small)
        #expect(resume() == [1])
    }

    @Test("only one hash runs at a time")
    func hashes() {
        let isFirst = admission.hashes.enter()
        let isSecond = admission.hashes.enter()
        #expect(isFirst && !isSecond)
        admission.leave(\.hashes)
        #expect(!admission.hashes.isFull)
    }

    @Test("a member that stops refuses all waiting calls, and those that would have to wait")
    func stop() {
        fillReads()
        let (reader, user, late) = (RecordingClient(), RecordingClient(), RecordingClient())
        park(reader)
        let login = Login(name: "root", password: "p", metadata: CallMetadata(), writer: user)
        _ = admission.append(.login(login, revision: 1, hash: nil), of: .user("root"), bytes: 4)
        admission.stop()
        park(late)
        #expect(resume().isEmpty)
        #expect([reader, user, late].map(\.error) == [.stopped, .stopped, .stopped])
    }
}
