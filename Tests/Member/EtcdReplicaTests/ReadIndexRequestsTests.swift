import EtcdBase
import Testing

@testable import EtcdReplica

@Suite("Requests for read indexes")
struct ReadIndexRequestsTests {
    private let start = Instant(nanoseconds: 0)
    /// The contexts pass the largest number.
    private var requests = ReadIndexRequests(firstContext: .max - 1)

    private mutating func send(_ reads: ClosedRange<UInt64>) -> [Bytes] {
        reads.compactMap { read in
            requests.add(ReadIndexID(read))
            return requests.send(now: start)
        }
    }

    private mutating func served(by context: Bytes?) -> [UInt64] { requests.takeServed(by: context ?? Bytes()).map(\.value) }

    @Test("four are in flight, and an answer serves the earlier reads, but no later one")
    mutating func answers() throws {
        let contexts = send(1...6)
        try #require(Set(contexts).count == 4)
        #expect(served(by: contexts[2]) == [1, 2, 3])
        let next = requests.send(now: start)
        #expect(served(by: contexts[0]) == [])
        #expect(served(by: contexts[3]) == [4])
        #expect(served(by: next) == [5, 6])
    }

    @Test("a repetition has a new context, and the answer to the original still counts")
    mutating func repetition() throws {
        let contexts = send(1...2)
        let retries = [499, 500, 999].map { requests.retry(now: start + .milliseconds($0)) }
        #expect(retries.map { $0.map(contexts.contains) } == [nil, false, nil])
        _ = send(3...3)
        #expect(served(by: contexts[0]) == [1])
        #expect(served(by: retries[1]) == [2])
    }

    @Test("answers of a former leader, for an earlier run, or of another size serve no new read")
    mutating func foreignAnswers() {
        let former = send(1...2)
        #expect(requests.takeOpen().map(\.value) == [1, 2])
        #expect(requests.retry(now: start + .seconds(1)) == nil)
        let current = send(3...3)
        for context in former + [Bytes([0, 0, 0, 0, 0, 0, 0, 1]), Bytes([0])] { #expect(served(by: context) == []) }
        #expect(served(by: current.first) == [3])
    }
}
