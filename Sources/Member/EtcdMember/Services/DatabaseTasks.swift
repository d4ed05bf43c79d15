// Work on other threads that keeps starts fast, whether the member was stopped or has crashed.

import EtcdBBolt
import EtcdMVCC
import EtcdReplica

final class DatabaseTasks {
    private let member: MemberState
    private let jobs: WorkerJobs
    private let databaseCheck: DatabaseCheck

    init(_ member: MemberState, _ jobs: WorkerJobs, _ databaseCheck: DatabaseCheck) {
        self.member = member
        self.jobs = jobs
        self.databaseCheck = databaseCheck
    }

    func saveKeyIndex(
        _ checkpoint: KeyIndexCheckpoint, to file: KeyIndexFile, pause: @escaping @Sendable () -> Void,
        _ finish: @escaping (String?) -> Void
    ) {
        jobs.run(.saveKeyIndex(checkpoint, to: file, pause: pause)) { result in
            if case .keyIndexSaved(let problem) = result { finish(problem) }
        }
    }

    func searchFreePages(
        of database: ReadTransaction, pause: @escaping @Sendable () -> Void, _ finish: @escaping (BBoltError?) -> Void
    ) {
        jobs.run(.searchFreePages(database, pause: pause)) { [member, databaseCheck] result in
            guard case .freePages(let outcome) = result else { return }
            switch outcome {
            case .success(let pages):
                member.replica.outbox.commit.append(.addFreePages(pages))
                finish(nil)
            case .failure(let error):
                databaseCheck.found(error)
                finish(error)
            }
        }
    }
}
