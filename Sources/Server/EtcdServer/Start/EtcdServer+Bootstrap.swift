// Errors that prevent a start, logged with etcd's messages because operators search for those.

import EtcdBase
import EtcdCondition
import EtcdFileIO
import EtcdGoCompatibility
import EtcdMembership
import EtcdRaftMessages
import EtcdReplica
import EtcdServerConfiguration
import EtcdServerLog
import EtcdWAL

extension EtcdServer {
    /// Runs a part of the bootstrap, and logs `bootstrap failed` if it throws an error.
    func loggingFailure<Result>(_ part: () throws -> Result) throws -> Result {
        do {
            return try part()
        } catch {
            // An error in the flags is not logged here, because the bootstrap has not begun.
            if "\(error)".hasPrefix("error setting up initial cluster") { throw error }
            var circumstances = Circumstances(configuration)
            // With force, the operator has given up the other members.
            if configuration.cluster.forceNewCluster { circumstances.others = .absent }
            let finding = (error as? BootstrapError)?.damage?.finding(cause: "\(error)", circumstances)
            logger.error("bootstrap failed", [.error(error)] + (finding?.fields ?? []))
            guard let finding else { throw error }
            throw ServerStartError(description: finding.cause, fields: finding.fields)
        }
    }

    /// Refuses the data directory of a v2 proxy, because a member would begin a new cluster in it. Logs files that do not
    /// belong into a data directory.
    func checkDataDirectory() throws {
        let names = (try? POSIXFileSystem().list(configuration.dataDirectory)) ?? []
        if names.contains(DataDirectory.stagingName), !names.contains(DataDirectory.memberName) {
            let path = configuration.dataDirectory
            throw ServerStartError(
                description: "a restore into \(path) has not finished; repeat it, or remove \(path)/restore.tmp to start without its data",
                message: "refusing to start on an unfinished restore")
        }
        try refuseOldLog()
        let known: [String] = [DataDirectory.memberName, "proxy", BackupConfiguration.spoolName]
        for name in names where !known.contains(name) && !name.hasPrefix(DataDirectory.copyPrefix) {
            logger.warn(
                "found invalid file under data directory",
                [.string("filename", name), .string("data-dir", configuration.dataDirectory)])
        }
        if !names.contains(DataDirectory.memberName) { try refuseEmptyStart(beside: names) }
        guard names.contains("proxy") else { return }
        let reason =
            names.contains(DataDirectory.memberName)
            ? "invalid datadir; both member and proxy directories exist" : "v2 http proxy has already been deprecated in 3.6"
        throw ServerStartError(description: reason, message: reason)
    }

    /// Refuses a `--wal-dir` while the log of a restore lies unused in the data directory. The old log would apply the entries again
    /// that the restore was meant to undo, and would bring back the old cluster's IDs.
    private func refuseOldLog() throws {
        let (files, inside, chosen) = (POSIXFileSystem(), configuration.layout.defaultWAL, configuration.effectiveWALDirectory)
        // A database that is beyond the inner log has been used with the other one.
        guard inside != chosen, let restored = try? WriteAheadLog.scan(files, inside),
            let applied = MemberFiles(configuration.layout, files).storedConsistentIndex,
            applied <= restored.coveredIndex
        else { return }
        let problem = "\(inside) has the log of a restore, but --wal-dir=\(chosen) has"
        guard (try? WALDirectory.holdsLog(files, chosen)) == true else {
            throw ServerStartError(
                description: "\(problem) none; move the files of \(inside) there, or start without --wal-dir",
                message: "refusing to start a restored member without its log")
        }
        // The start reports a log that cannot be read.
        guard let log = try? WriteAheadLog.scan(files, chosen) else { return }
        // The IDs alone do not show a copy or a link, because a restore with the same URLs repeats them.
        if log.metadata == restored.metadata, log.hardState == restored.hardState, log.coveredIndex == restored.coveredIndex { return }
        throw ServerStartError(
            description: "\(problem) another log, which would undo the restore; "
                + "move the files of \(chosen) away and those of \(inside) there, or start without --wal-dir. "
                + "If \(chosen) began as a copy of the restored log, remove \(inside) instead",
            message: "refusing to start a restored member with an old log")
    }

    /// Refuses to begin a new cluster in a default data directory that has a member's data one level down. etcd's own image keeps
    /// them in `/var/lib/etcd/NAME.etcd` and Debian's package in `/var/lib/etcd/default`, and clients would find all keys gone.
    private func refuseEmptyStart(beside names: [String]) throws {
        guard !configuration.explicitlySet.contains("data-dir") else { return }
        for name in names.sorted() {
            let path = configuration.dataDirectory + "/" + name
            // The folder of another user cannot be searched, so its name decides.
            guard (try? POSIXFileSystem().exists(DataDirectory(path).member)) ?? name.hasSuffix(".etcd") else { continue }
            throw ServerStartError(
                description: "the default data directory \(configuration.dataDirectory) has no member, but \(path) is a data directory; "
                    + "set --data-dir=\(path) to use its data, or --data-dir=\(configuration.dataDirectory) to start without them",
                message: "refusing to start empty beside existing data")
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
