// The settings of a member.

package import EtcdAdmission
import EtcdBase
package import EtcdCondition
import EtcdLease

package struct MemberSettings: Sendable {
    package var services: ServiceSettings
    package var name: String
    /// The client URLs that the member publishes to the cluster.
    package var clientURLs: [String]
    /// The path of the WAL, which is used only in error messages.
    package var walDirectory: String
    /// The number of event loops with client connections.
    package var clientLoops: Int
    package var tokenKind: TokenKind
    /// The lifetime of simple tokens.
    package var tokenLifetime: Duration
    /// Whether a client certificate identifies the user of a call without a token (`--client-cert-auth`).
    package var trustsCertificates: Bool
    /// Unix time minus the clock's time when the member starts, in nanoseconds.
    package var unixOffset: Int64
    /// How often the leader proposes checkpoints of leases while all members are known to support them. Nil if
    /// `BootstrapSettings.leaseCheckpointInterval` decides, whatever the other members support.
    package var automaticCheckpointInterval: Duration? = Lessor.checkpointIntervalDefault
    /// Whether a damaged database is replaced with another member's copy (`--auto-repair`).
    package var repairsDatabase = false
    /// Whether the member runs with `--initial-cluster-state=auto` or `join`.
    package var heals = false
    /// Whether the peer port verifies certificates, or the operator has said that it need not.
    package var trustsPeers = false
    /// How often the data are compared with those of the voters; nil for never, not even after a start.
    package var comparisonInterval: Duration?
    /// The least time between two commits of the database while few changes arrive. It is a little below a second, so that the
    /// jitter of the host's timer does not add another interval.
    package var smallBatchInterval: Duration = .milliseconds(950)
    /// For the commands in findings.
    package var paths = Circumstances.Paths()
    package var role = MemberRole()
    package var memory: MemoryBudget = MemoryBudget()

    package init(
        _ services: ServiceSettings, name: String, clientURLs: [String], walDirectory: String, clientLoops: Int = 1,
        tokenKind: TokenKind = .none, tokenLifetime: Duration = .seconds(300), trustsCertificates: Bool = false, unixOffset: Int64 = 0
    ) {
        self.services = services
        self.name = name
        self.clientURLs = clientURLs
        self.walDirectory = walDirectory
        self.clientLoops = clientLoops
        self.tokenKind = tokenKind
        self.tokenLifetime = tokenLifetime
        self.trustsCertificates = trustsCertificates
        self.unixOffset = unixOffset
    }
}
