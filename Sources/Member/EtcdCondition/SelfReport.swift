// What a member of this project says about itself, beyond the fields of etcd's `Status` response.

package import EtcdBase

package struct SelfReport: Sendable, Equatable, Codable {
    /// The field of a `Status` request that asks for the report, and that of the response which has it as JSON. Its number is far
    /// from etcd's.
    package static let statusField: Int = 1006

    package var findings: [FindingReport]
    /// The code of the finding about its data, if they are damaged. It may be one of a later release.
    package var damage: String?
    package var links: MemberLinks = MemberLinks()
    /// The lowest `--max-learners` that it knows of.
    package var learnersMax: Int?
    package var origin: ClusterOrigin?
    /// What the last repair did; nil if there was none since the start.
    package var lastRepair: String?
    /// Nil without `--backup-to`.
    package var outlook: RestoreOutlook?

    package init(findings: [FindingReport] = []) { self.findings = findings }
}

extension SelfReport {
    /// For a member that has sent something else, such as the report of another release. Its findings are unknown.
    package static let unreadableCause: String = "its report has the form of another release"
}
