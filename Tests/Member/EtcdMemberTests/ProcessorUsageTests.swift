import EtcdBase
import EtcdMessages
import EtcdWireFormat
import Testing

@testable import EtcdMember

@Suite("Processor time of callers")
struct ProcessorUsageTests {
    private final class Clock {
        var nanoseconds: UInt64 = 0
    }

    private let clock = Clock()
    private let usage: ProcessorUsage
    private let a = RecordingClient(address: "a")
    private let b = RecordingClient(address: "b")

    init() { usage = ProcessorUsage { [clock] in Instant(nanoseconds: clock.nanoseconds) } }

    /// The microseconds of each address.
    private func ask(seconds: UInt64 = 0) throws -> [String: UInt64] {
        let response = try Swiftetcd_ClientUsageResponse(decoding: usage.fields(now: Instant(nanoseconds: seconds * 1_000_000_000)))
        return Dictionary(uniqueKeysWithValues: response.clients.map { ($0.address, $0.processorNanoseconds / 1000) })
    }

    @Test("time is counted from the first question until a minute after the last one")
    func onDemand() throws {
        usage.add(1_000_000, to: a.caller)
        #expect(try ask().isEmpty)
        usage.add(1_000_000, to: a.caller)
        usage.add(1_000_000, to: .unknown)
        usage.expire(now: Instant(nanoseconds: 60_000_000_000))
        #expect(try ask(seconds: 60) == ["a": 1000])
        usage.expire(now: Instant(nanoseconds: 121_000_000_000))
        #expect(!usage.isCounting)
        #expect(try ask(seconds: 121).isEmpty)
    }

    @Test("samples add up to the time of all work, and work within other work counts once")
    func samples() throws {
        _ = try ask()
        for _ in 0..<1300 {
            usage.measure(for: a) { clock.nanoseconds += 10_000 }
            usage.measure(for: b) { usage.measure(for: b) { clock.nanoseconds += 30_000 } }
        }
        #expect(try ask() == ["a": 13_000, "b": 39_000])
    }

    @Test("a job counts for its caller")
    func job() throws {
        _ = try ask()
        let jobs = WorkerJobs(usage)
        jobs.run(.hashPassword("p"), for: b.caller, then: .entry)
        _ = jobs.finished(jobs.takeRequests().jobs[0].0, nanoseconds: 90_000_000)
        #expect(try ask() == ["b": 90_000])
    }
}
