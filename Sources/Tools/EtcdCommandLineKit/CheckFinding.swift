// The results of `etcdctl check upgrade` and `etcdutl check data-dir`, and the formats in which both print them.

import EtcdBase
import EtcdGoCompatibility

/// The result of one check.
package struct CheckFinding: Sendable, Equatable {
    package enum Outcome: String, Sendable {
        case passed = "PASS"
        case failed = "FAIL"
        /// Something should be repaired, but does not make the command fail.
        case warned = "WARN"
        /// The check could not run, or does not apply.
        case skipped = "SKIP"
    }

    /// What was checked, in one word.
    package let check: String
    package let outcome: Outcome
    package let message: String
    /// How to repair the problem: a command or an instruction. Empty if there is nothing to repair.
    package let repair: String

    package static func passed(_ check: String, _ message: String) -> CheckFinding {
        CheckFinding(check: check, outcome: .passed, message: message, repair: "")
    }

    package static func failed(_ check: String, _ message: String, repair: String) -> CheckFinding {
        CheckFinding(check: check, outcome: .failed, message: message, repair: repair)
    }

    package static func warned(_ check: String, _ message: String, repair: String) -> CheckFinding {
        CheckFinding(check: check, outcome: .warned, message: message, repair: repair)
    }

    package static func skipped(_ check: String, _ message: String) -> CheckFinding {
        CheckFinding(check: check, outcome: .skipped, message: message, repair: "")
    }
}

extension [CheckFinding] {
    /// - Parameter format: the value of `--write-out`; `simple`, `json` and `table` are supported.
    package func text(format: String) throws(CommandExit) -> String {
        switch format {
        case "simple": map(\.line).joined().replacingDisplayControls(except: "\n")
        case "json": json.terminalLine
        case "table":
            TextTable.drawing(
                ["result", "check", "finding", "repair"], map { [$0.outcome.rawValue, $0.check, $0.message, $0.repair] }
            ).replacingDisplayControls(except: "\n")
        default: throw CommandExit(4, "\(format) not supported as output format")
        }
    }

    /// Throws if at least one check has failed.
    package func requireSuccess() throws(CommandExit) {
        let failures = self.count { $0.outcome == .failed }
        if failures > 0 { throw CommandExit(1, "\(failures) of \(count) checks failed") }
    }

    private var json: JSONValue {
        .object([
            "passed": .bool(!contains { $0.outcome == .failed }),
            "checks": .array(
                map { finding in
                    .object([
                        "check": .string(finding.check), "result": .string(finding.outcome.rawValue),
                        "finding": .string(finding.message), "repair": .string(finding.repair),
                    ])
                }),
        ])
    }
}

extension CheckFinding {
    fileprivate var line: String {
        "\(outcome.rawValue)  \(check): \(message)\n" + (repair.isEmpty ? "" : "      repair: \(repair)\n")
    }
}

/// The expiry time of a certificate.
package struct CertificateEnd: Sendable, Equatable {
    /// The member that uses the certificate, or the certificate's path.
    package var owner: String
    /// The expiry time, in seconds since 1970.
    package var seconds: Int64

    package init(owner: String, seconds: Int64) {
        self.owner = owner
        self.seconds = seconds
    }

    /// Checks for certificates that have expired, or expire within `margin` seconds.
    /// - Parameter now: the current time, in seconds since 1970.
    package static func finding(
        _ certificates: [CertificateEnd], now: Int64, margin: Int64, repair: String
    ) -> CheckFinding {
        guard let first = certificates.map(\.seconds).min() else { return .skipped("certificates", "none are in use") }
        func days(_ seconds: Int64) -> String { "\(seconds / 86400) day\(seconds / 86400 == 1 ? "" : "s")" }
        let ending = certificates.filter { $0.seconds - now <= margin }
        guard !ending.isEmpty else { return .passed("certificates", "the first ends in \(days(first - now))") }
        let texts = ending.map { certificate in
            let left = certificate.seconds - now
            return "that of \(certificate.owner) " + (left <= 0 ? "ended \(days(-left)) ago" : "ends in \(days(left))")
        }
        return .failed("certificates", texts.joined(separator: ", "), repair: repair)
    }

    /// The flag for `margin`, shared by `etcdctl check upgrade` and `etcdutl check data-dir`.
    package static let flag = Flag(
        "certificate-validity", nil, .duration, "168h", "how long certificates must still be valid to pass")
}
