// Makes the host of a member from its data directory.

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

extension MemberHost {
    /// Reads the data directory and creates the member. Blocks.
    static func bootstrap(
        _ settings: BootstrapSettings, _ configuration: ServerConfiguration, _ authenticator: Authenticator, _ logger: ServerLogger,
        _ loop: any EventLoop
    ) throws -> StartOutcome<NIOLoopBound<MemberHost>> {
        let begun = now()
        let meter = DiskMeter()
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
            return .ready(NIOLoopBound(make(member, configuration, authenticator, logger, loop, meter), eventLoop: loop))
        }
    }

    private static func make(
        _ member: consuming BootstrappedMember, _ configuration: ServerConfiguration, _ authenticator: Authenticator,
        _ logger: ServerLogger, _ loop: any EventLoop, _ meter: DiskMeter
    ) -> MemberHost {
        var configuration = configuration
        if member.replica.stateMachine.membership.members.contains(where: { [id = member.localID] in $0.id != id }) {
            configuration.releaseWithheldPeerURLs()
        }
        let (statistics, hadLog) = (member.statistics, member.wasInitialized)
        let identity = (cluster: member.clusterID, member: member.localID)
        let (keyIndexFile, unsearched) = (member.keyIndexFile, member.unsearchedDatabase)
        let host = member.split { replica, log, commit in
            MemberHost(
                replica: replica,
                log: log,
                commit: commit,
                identity: identity,
                hadLog: hadLog,
                statistics: statistics,
                eventLoop: loop,
                configuration: configuration,
                authenticator: authenticator,
                logger: logger,
                diskMeter: meter
            )
        }
        let upkeep = DatabaseUpkeep(host, keyIndexFile, unsearched: unsearched)
        host.upkeep = upkeep
        host.schedule.every(DatabaseUpkeep.interval) { upkeep.run() }
        return host
    }
}
