// A problem of a member or its cluster, as the log, the status page and the tools show it.

package struct Finding: Sendable, Equatable {
    /// The raw values are in logs, on the wire and in the manual, and never change.
    package enum Code: String, Sendable, CaseIterable {
        /// Rows or pages of the database are damaged.
        case databaseDamaged = "database-damaged"
        /// The database is missing, or does not open.
        case databaseUnusable = "database-unusable"
        case logDamaged = "log-damaged"
        /// The log may lack entries that the member has acknowledged.
        case logInDoubt = "log-in-doubt"
        /// A majority has other data, and nothing speaks for this member's.
        case dataDiffer = "data-differ"
        /// A majority has other data, but this member's may be the right ones.
        case dataDisputed = "data-disputed"
        /// Members have different keys or users, and no majority says who is right.
        case dataUndecided = "data-undecided"
        /// Members or endpoints that should be one cluster have different IDs or origins.
        case twoClusters = "two-clusters"
        /// Another cluster was restored from the backup that this member still writes.
        case historyContinued = "history-continued"
        /// After a total loss, a restore would ask, or would bring another cluster back.
        case restoreDiffers = "restore-differs"
        /// The member encrypts with another key than its file has, or than another writer of its backup uses.
        case backupKeyDiffers = "backup-key-differs"
        /// `--auto-restore` does not act, and the member waits.
        case restoreBlocked = "restore-blocked"
        case peerURLDiffers = "peer-url-differs"
        case membersDiffer = "members-differ"
        case passwordsDiffer = "passwords-differ"
        case leasesDiffer = "leases-differ"
        /// The alarm can rest on the word of one leader.
        case corruptAlarm = "corrupt-alarm"
        case noSpaceAlarm = "nospace-alarm"
        case noLeader = "no-leader"
        case memberSilent = "member-silent"
        /// The member runs, but serves no clients yet.
        case memberWaiting = "member-waiting"
        /// The member serves, but does not tell a tool its findings.
        case statusRefused = "status-refused"
        case backupFailing = "backup-failing"
        case certificateExpires = "certificate-expires"
        case certificateExpired = "certificate-expired"
        case settingsDiffer = "settings-differ"
        /// A setting is valid, but hardly does what its user means.
        case settingMisread = "setting-misread"
        /// A voter that lost its disk now could not come back by itself.
        case cannotHeal = "cannot-heal"
        case cannotRepair = "cannot-repair"
        case repairOff = "repair-off"
        case dataUnconfirmed = "data-unconfirmed"
        case diskStalled = "disk-stalled"
        case diskSlow = "disk-slow"
        case processStarved = "process-starved"
        /// Two members run, but do not reach each other.
        case linkDown = "link-down"
        case memberLags = "member-lags"
        /// There is a leader, but nothing is committed.
        case writesStalled = "writes-stalled"
        case callsFail = "calls-fail"
        case logBlocked = "log-blocked"
        case storeFull = "store-full"
        case storeFilling = "store-filling"
        /// The key index, leases and watchers leave too little of the limit of memory.
        case memoryFull = "memory-full"
        case memoryFilling = "memory-filling"
        case volumeFull = "volume-full"
        case volumeFilling = "volume-filling"
        /// A certificate, its key, the authorities or the list of revocations would not load.
        case certificateUnusable = "certificate-unusable"
        case certificateRefused = "certificate-refused"
        case memberRemoved = "member-removed"

        /// Whether clients may get errors or wrong answers now. Other findings are warnings.
        package var isCritical: Bool {
            switch self {
            case .databaseDamaged, .databaseUnusable, .logDamaged, .logInDoubt, .dataDiffer, .dataDisputed, .dataUndecided, .corruptAlarm,
                .noSpaceAlarm, .noLeader, .memberSilent, .memberWaiting, .statusRefused, .certificateExpired, .twoClusters,
                .historyContinued, .restoreBlocked, .writesStalled, .callsFail, .storeFull, .certificateUnusable, .memberRemoved,
                .memoryFull, .volumeFull:
                true
            case .membersDiffer, .passwordsDiffer, .leasesDiffer, .backupFailing, .certificateExpires, .settingsDiffer, .cannotHeal,
                .cannotRepair, .repairOff, .dataUnconfirmed, .peerURLDiffers, .settingMisread, .diskStalled, .diskSlow, .processStarved,
                .linkDown, .memberLags, .logBlocked, .storeFilling, .certificateRefused, .restoreDiffers, .backupKeyDiffers, .memoryFilling,
                .volumeFilling:
                false
            }
        }

        /// The field of HTTP responses with the code of a member that serves no clients.
        package static let header: String = "X-Etcd-Finding"
    }

    /// The place in the manual that explains each code.
    package static let manual: String = "Documentation/Operations/Runbook.md"

    package let code: Code
    package let cause: String
    /// Figures and errors. They may change while the finding stays the same one.
    package let detail: String?
    package let remedy: Remedy

    package var fullCause: String { cause + (detail.map { " (\($0))" } ?? "") }

    package init(
        _ code: Code, cause: String, detail: String? = nil, _ circumstances: Circumstances = Circumstances(name: "", others: .unknown)
    ) {
        self.code = code
        self.cause = cause
        self.detail = detail
        remedy = Remedy(code, circumstances)
    }

    /// The finding for `Condition.mismatch`.
    package init(mismatch code: Code, _ circumstances: Circumstances) {
        let part: String =
            switch code {
            case .membersDiffer: "voters and learners, or their peer URLs,"
            case .passwordsDiffer: "hashes of passwords"
            case .leasesDiffer: "leases"
            default: "keys or users"
            }
        let doubt: String = code == .dataUndecided ? ", and no majority shows which are right" : ""
        self.init(code, cause: "its \(part) differ from those of other members\(doubt)", circumstances)
    }
}
