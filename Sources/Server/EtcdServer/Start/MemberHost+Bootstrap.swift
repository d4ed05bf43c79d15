// Makes the host of a member from its data directory.

import EtcdAdmission
import EtcdBBolt
import EtcdBase
import EtcdCondition
import EtcdDataDirectory
import EtcdFileIO
import EtcdMembership
import EtcdReplica
import EtcdServerConfiguration
import EtcdServerLog
import EtcdStateMachine
import NIOCore
import Synchronization

extension MemberHost {
    /// Reads the data directory and creates the member. Blocks.
    static func bootstrap(_ settings: BootstrapSettings, _ setup: HostSetup, told: [ClusterMember]) throws -> StartOutcome<
        NIOLoopBound<MemberHost>
    > {
        let (begun, logger) = (now(), setup.logger)
        let meter = DiskMeter()
        meter.memoryBytes.store(setup.configuration.requests.memory.fileBytesMax(storeBytes: 0), ordering: .relaxed)
        let files = ReservingFileSystem(
            MeteredFileSystem(meter: meter, walDirectory: settings.directory.wal, database: settings.directory.database),
            reserve: WriteReserve(layout: settings.directory, meter: meter))
        let notice = LockNotice(settings.databasePath, logger)
        defer { notice.end() }
        let bootstrap = Bootstrap(settings, fileSystem: files) { event in
            if case .openedBackend = event { notice.end() }
            logger.write(event, elapsed: now() - begun)
        }
        switch try bootstrap.run() {
        case .held(let hold): return .held(hold)
        case .ready(let member):
            logger.writeBootstrapped()
            return .ready(NIOLoopBound(try MemberHost(member, setup, told: told, diskMeter: meter), eventLoop: setup.link.eventLoop))
        }
    }
}
