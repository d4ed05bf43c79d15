// Errors that prevent a start, logged with etcd's messages because operators search for those.

import EtcdBase
import EtcdCondition
import EtcdDataDirectory
import EtcdFileIO
import EtcdGoCompatibility
import EtcdMembership
import EtcdReplica
import EtcdServerConfiguration
import EtcdServerLog

extension EtcdServer {
    /// Runs a part of the bootstrap, and logs `bootstrap failed` if it throws an error.
    func loggingFailure<Result>(_ part: () throws -> Result) throws -> Result {
        do {
            return try part()
        } catch {
            // An error in the flags is not logged here, because the bootstrap has not begun.
            if error is CancellationError || "\(error)".hasPrefix("error setting up initial cluster") { throw error }
            if case .obstacle(let obstacle) = (error as? BootstrapError)?.refusal {
                throw ServerStartError(description: "\(error)", message: obstacle.headline)
            }
            var circumstances = Circumstances(configuration)
            // With force, the operator has given up the other members.
            if configuration.cluster.forceNewCluster { circumstances.others = .absent }
            let damage: StartDamage? = (error as? BootstrapError)?.damage
            // The database may be missing or empty, and then nothing can be restored from it.
            if damage == .log {
                circumstances.hasDatabase = MemberDirectory(configuration.layout, POSIXFileSystem()).storedMemberCount != nil
            }
            let finding = damage?.finding(cause: "\(error)", circumstances)
            let fields = (finding?.code == .databaseUnusable ? [.string("hint", tornCommitHint)] : []) + (finding?.fields ?? [])
            logger.error("bootstrap failed", [.error(error)] + fields)
            guard let finding else { throw error }
            throw ServerStartError(description: finding.cause, fields: fields)
        }
    }

    private var tornCommitHint: String {
        let layout = configuration.layout
        let log = layout.wal == layout.defaultWAL ? "" : " --wal-dir=\(layout.wal.shellWord)"
        return "try this first. If a power cut has torn only the last commit, it prints a repair that loses nothing: "
            + "etcdutl check data-dir \(layout.path.shellWord)\(log)"
    }

    /// Refuses an obstacle before anything is written or a port is bound. Logs files that do not belong into a data directory.
    func checkDataDirectory() throws {
        let files = MemberDirectory(configuration.layout, POSIXFileSystem())
        let known: [String] = [DataDirectory.memberName, DataDirectory.stagingName, "proxy", BackupConfiguration.spoolName]
        let names = (try? files.disk.list(configuration.dataDirectory)) ?? []
        for name in names where !known.contains(name) && !name.hasPrefix(DataDirectory.copyPrefix) {
            logger.warn(
                "found invalid file under data directory",
                [.string("filename", name), .string("data-dir", configuration.dataDirectory)])
        }
        // `Bootstrap` looks again. Later steps also report an error of the system, with advice.
        if let obstacle = (try? files.state())?.obstacle(isAutomatic: false) {
            throw ServerStartError(description: obstacle.text(files.layout), message: obstacle.headline)
        }
        for path in files.nearbyData.map(\.path) {
            logger.warn(
                "found another data directory; if keys are missing, set data-dir to it",
                [.string("data-dir", configuration.dataDirectory), .string("other-data-dir", path)])
        }
    }

    /// Checks the settings for errors that the checks of the single flags cannot find.
    func checkSettings() throws {
        let requestBytes = configuration.requests.maxRequestBytes
        let recommended: UInt64 = 10 << 20
        if requestBytes > recommended {
            logger.warn(
                "exceeded recommended request limit",
                [
                    .uint("max-request-bytes", requestBytes), .string("max-request-size", humanizedBytes(UInt64(requestBytes))),
                    .uint("recommended-request-bytes", recommended),
                    .string("recommended-request-size", humanizedBytes(recommended)),
                ])
        }
        let listen = configuration.listen
        for url in listen.clientHTTPURLs where listen.clientURLs.contains(where: { $0.sharesPort(with: url) }) {
            throw ServerStartError(
                description: "cannot bind both --listen-client-urls and --listen-client-http-urls on the same url \(url)")
        }
        guard configuration.cluster.maxLearners < 0 else { return }
        try loggingFailure {
            throw ServerStartError(description: "membership: too many learner members in cluster")
        }
    }
}
