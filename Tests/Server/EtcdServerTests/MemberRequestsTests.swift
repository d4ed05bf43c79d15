import NIOCore
import NIOPosix
import Testing

@testable import EtcdBackupThread
@testable import EtcdBackupWriter
@testable import EtcdServer

@Suite("Requests of the thread for backups")
struct MemberRequestsTests {
    @Test("the thread waits for the member's event loop, but not after its end")
    func end() throws {
        let group = MultiThreadedEventLoopGroup(numberOfThreads: 1)
        let loop = group.next()
        let requests = MemberRequests(loop)
        #expect(requests.response { loop.makeSucceededFuture(7) } == 7)
        #expect(requests.response { loop.makeFailedFuture(BackupInterruption.databaseBusy) as EventLoopFuture<Int> } == nil)
        requests.end()
        try group.syncShutdownGracefully()
        #expect(requests.response { loop.makeSucceededFuture(7) } == nil)
    }
}
