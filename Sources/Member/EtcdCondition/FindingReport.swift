// A finding as it travels to tools and to other members. Its code may be one of a later release.

package import EtcdBase

package struct FindingReport: Sendable, Equatable {
    /// The field of a `Status` request that asks for all findings, and that of the response which has each as JSON.
    package static let statusField: Int = 1006
    /// The field of that response which has the member's `--max-learners` as text.
    package static let learnersMaxField: Int = 1007
    /// The field of that response which has the member's origin as text, if it knows it.
    package static let originField: Int = 1008

    package var code: String
    package var isCritical: Bool
    package var cause: String
    /// Without the errors that may have addresses, paths or a command's output. Members tell each other no more than this.
    package let publicCause: String
    /// What to do, without a full stop.
    package var remedy: String
    package var commands: [String]
    package var loss: String?

    package init(_ finding: Finding) {
        (code, isCritical, cause) = (finding.code.rawValue, finding.code.isCritical, finding.fullCause)
        (remedy, commands, loss) = (finding.remedy.text, finding.remedy.commands, finding.remedy.loss)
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

    package var json: JSONValue {
        .object([
            "code": .string(code), "severity": .string(severity), "cause": .string(cause), "remedy": .string(remedy),
            "commands": .array(commands.map(JSONValue.string)), "loss": loss.map(JSONValue.string) ?? .null,
        ])
    }

    package init?(decoding bytes: Bytes) {
        guard let json = try? JSONValue(parsing: bytes), let code = json["code"]?.string, let cause = json["cause"]?.string,
            let remedy = json["remedy"]?.string
        else { return nil }
        (self.code, isCritical, self.cause, self.remedy) = (code, json["severity"]?.string != "warning", cause, remedy)
        (commands, loss) = (json["commands"]?.array?.compactMap(\.string) ?? [], json["loss"]?.string)
        publicCause = cause
    }
}
