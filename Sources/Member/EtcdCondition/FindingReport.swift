// A finding as it travels to tools and to other members. Its code may be one of a later release.

package import EtcdBase

package struct FindingReport: Sendable, Equatable, Codable {
    package var code: String
    package var isCritical: Bool
    package var cause: String
    /// Without the errors that may have addresses, paths or a command's output. Members tell each other no more than this.
    package let publicCause: String
    /// What to do, without a full stop.
    package var remedy: String
    package var commands: [String]
    package var loss: String?
    /// The remedy, its commands and its loss in one line.
    package let remedyLine: String

    package init(_ finding: Finding) {
        (code, isCritical, cause) = (finding.code.rawValue, finding.code.isCritical, finding.fullCause)
        (remedy, commands, loss) = (finding.remedy.text, finding.remedy.commands, finding.remedy.loss)
        remedyLine = finding.remedy.line
        let hidden: [Finding.Code] = [
            .linkDown, .backupFailing, .certificateUnusable, .certificateRefused, .restoreDiffers, .backupKeyDiffers,
        ]
        publicCause = hidden.contains(finding.code) ? finding.cause : finding.fullCause
    }

    /// For a finding that a member has named without its remedy, which depends on what only that member knows.
    package init(code: String, cause: String) {
        let known: Finding.Code? = Finding.Code(rawValue: code)
        let isGeneral: Bool = known == .twoClusters || known?.isCritical == false && ![.peerURLDiffers, .restoreDiffers].contains(known)
        self.init(Finding(isGeneral ? known ?? .memberWaiting : .memberWaiting, cause: cause))
        self.code = code
    }

    package var severity: String { isCritical ? "critical" : "warning" }

    /// The form that `check cluster` prints.
    package var json: JSONValue {
        .object([
            "code": .string(code), "severity": .string(severity), "cause": .string(cause), "remedy": .string(remedy),
            "commands": .array(commands.map(JSONValue.string)), "loss": loss.map(JSONValue.string) ?? .null,
        ])
    }
}
