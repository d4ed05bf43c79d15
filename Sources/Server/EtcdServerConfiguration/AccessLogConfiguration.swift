// The settings of the access log.

import EtcdBase
import EtcdGoCompatibility
package import EtcdServerLog

/// The kinds of calls that `--access-log-verbs` selects.
package enum AccessLogVerb: String, Sendable, CaseIterable {
    /// Changes of keys: puts, deletions, transactions, compactions, revoked leases, and the RPCs for locks and elections.
    case write
    /// Ranges.
    case read
    case watch
    /// Leases that are granted, renewed and read.
    case lease
    /// Logins, users and roles.
    case auth
    /// Changes of the cluster and its members, alarms, defragmentations and snapshots.
    case cluster
    /// Requests that monitoring sends all the time: status, hashes, the list of members, health.
    case status
}

package struct AccessLogConfiguration: Sendable, Equatable {
    /// The file; if empty, there is no access log.
    package var path = ""
    /// The text of `--access-log-verbs`. By default, the log says who has changed something, which people ask most often. In most
    /// clusters, reads are many times as frequent.
    package var verbsText = "write,auth,cluster"
    /// The text of `--access-log-rotation-config-json`. Unlike for etcd's own log, old files are limited by default: the access log
    /// grows by gigabytes a day.
    package var rotationJSON = #"{"maxsize": 100, "maxage": 0, "maxbackups": 10, "localtime": false, "compress": true}"#

    package var isEnabled: Bool { !path.isEmpty }

    package var verbs: Set<AccessLogVerb> { (try? Self.verbs(in: verbsText)) ?? [] }

    package var rotation: LogRotation { (try? LogRotation(json: rotationJSON)) ?? LogRotation() }

    private static let allVerbs = "all"

    private static func verbs(in text: String) throws(ConfigurationError) -> Set<AccessLogVerb> {
        var verbs: Set<AccessLogVerb> = []
        for word in text.split(separator: ",", omittingEmptySubsequences: false).map(\.trimmingWhiteSpace) {
            if word == allVerbs {
                verbs.formUnion(AccessLogVerb.allCases)
            } else if let verb = AccessLogVerb(rawValue: word) {
                verbs.insert(verb)
            } else {
                let names = AccessLogVerb.allCases.map(\.rawValue).joined(separator: ", ")
                throw ConfigurationError(
                    "--access-log-verbs has the unknown verb \(goQuoted(word)): use \(names) or \(allVerbs)")
            }
        }
        return verbs
    }

    func check() throws(ConfigurationError) {
        _ = try Self.verbs(in: verbsText)
        do throws(LogSetupError) {
            _ = try LogRotation(json: rotationJSON)
        } catch {
            throw ConfigurationError("--access-log-rotation-config-json: \(error.description)")
        }
    }
}

extension FlagTable {
    static let accessLog: [FlagDefinition] = [
        .init(
            "access-log",
            .string(\.accessLog.path),
            .logging,
            "Audit log with a line for each call: who, when, which keys, but no values. Go's etcd has no --access-log… flags."
        ),
        .init(
            "access-log-verbs",
            .string(\.accessLog.verbsText),
            .logging,
            "Calls in the access log: write, read, watch, lease, auth, cluster, status or all, separated by commas."
        ),
        .init(
            "access-log-rotation-config-json",
            .string(\.accessLog.rotationJSON),
            .logging,
            "When the access log is rotated, with the keys of --log-rotation-config-json."
        ),
    ]
}
