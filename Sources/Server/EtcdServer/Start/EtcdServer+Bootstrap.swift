// Errors that prevent a start, logged with etcd's messages because operators search for those.

import EtcdBase
import EtcdFileIO
import EtcdGoCompatibility
import EtcdMembership
import EtcdServerConfiguration
import EtcdServerLog

extension EtcdServer {
    /// Runs a part of the bootstrap, and logs `bootstrap failed` if it throws an error.
    func loggingFailure<Result>(_ part: () throws -> Result) throws -> Result {
        do {
            return try part()
        } catch {
            // An error in the flags is not logged here, because the bootstrap has not begun.
            if !"\(error)".hasPrefix("error setting up initial cluster") { logger.error("bootstrap failed", [.error(error)]) }
            throw error
        }
    }

    /// Refuses the data directory of a v2 proxy, because a member would begin a new cluster in it. Logs files that do not
    /// belong into a data directory.
    func checkDataDirectory() throws {
        let names = (try? POSIXFileSystem().list(configuration.dataDirectory)) ?? []
        for name in names where name != "member" && name != "proxy" {
            logger.warn(
                "found invalid file under data directory",
                [.string("filename", name), .string("data-dir", configuration.dataDirectory)])
        }
        if !names.contains("member") { try refuseEmptyStart(beside: names) }
        guard names.contains("proxy") else { return }
        let reason =
            names.contains("member")
            ? "invalid datadir; both member and proxy directories exist" : "v2 http proxy has already been deprecated in 3.6"
        throw ServerStartError(description: reason, message: reason)
    }

    /// Refuses to begin a new cluster in a default data directory that has a member's data one level down. etcd's own image keeps
    /// them in `/var/lib/etcd/NAME.etcd` and Debian's package in `/var/lib/etcd/default`, and clients would find all keys gone.
    private func refuseEmptyStart(beside names: [String]) throws {
        guard !configuration.explicitlySet.contains("data-dir") else { return }
        for name in names.sorted() {
            let path = configuration.dataDirectory + "/" + name
            // The folder of another user cannot be searched, so its name decides.
            guard (try? POSIXFileSystem().exists(path + "/member")) ?? name.hasSuffix(".etcd") else { continue }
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
