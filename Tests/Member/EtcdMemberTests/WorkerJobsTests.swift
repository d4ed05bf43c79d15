import EtcdBase
import Testing

@testable import EtcdMember

@Suite("Jobs for other threads")
struct WorkerJobsTests {
    private let jobs = WorkerJobs(ProcessorUsage { Instant(nanoseconds: 0) })

    private func run(_ name: String = "") { jobs.run(.verifyToken(name), then: .verifiedToken(name)) }
    private func finish(_ token: UInt64) -> String? { if case .verifiedToken(let name)? = jobs.finished(token) { name } else { nil } }

    @Test("a result reaches the job with its token, once")
    func results() {
        run("a")
        run("b")
        let tokens = jobs.takeRequests().jobs.map(\.0)
        #expect(!jobs.hasRequests)
        #expect([tokens[1], tokens[1], tokens[0]].map(finish) == ["b", nil, "a"])
    }

    @Test("results that come after the member has stopped are dropped")
    func stop() {
        run()
        jobs.stop()
        #expect(finish(jobs.takeRequests().jobs[0].0) == nil)
    }

    @Test("tokens are unique among jobs and defragmentations")
    func tokens() {
        run()
        let defragmentation = jobs.defragment()
        let requests = jobs.takeRequests()
        #expect(requests.defragmentations == [defragmentation])
        #expect(requests.jobs[0].0 != defragmentation)
    }
}
