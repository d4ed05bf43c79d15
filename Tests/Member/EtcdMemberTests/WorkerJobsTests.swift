import EtcdBase
import Testing

@testable import EtcdMember

@Suite("Jobs for other threads")
struct WorkerJobsTests {
    private let jobs = WorkerJobs(ProcessorUsage { Instant(nanoseconds: 0) })
    private final class Log { var results: [Bool] = [] }
    private let log = Log()

    private func run() {
        jobs.run(.checkPassword("p", hash: nil)) { [log] result in
            if case .passwordMatches(let matches) = result { log.results.append(matches) }
        }
    }

    @Test("a result reaches the job with its token, once")
    func results() {
        run()
        run()
        let tokens = jobs.takeRequests().jobs.map(\.0)
        #expect(!jobs.hasRequests)
        for _ in 0..<2 { jobs.finished(tokens[1], .passwordMatches(true)) }
        jobs.finished(tokens[0], .passwordMatches(false))
        #expect(log.results == [true, false])
    }

    @Test("results that come after the member has stopped are dropped")
    func stop() {
        run()
        jobs.stop()
        jobs.finished(jobs.takeRequests().jobs[0].0, .passwordMatches(true))
        #expect(log.results.isEmpty)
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
