// The status of one member.

package import EtcdBase
package import EtcdCondition
package import EtcdWireFormat

/// What a member says about itself: the fields of a `Status` response that the page shows.
package struct StatusReport: Sendable, Equatable {
    var version = ""
    var sizeBytes: UInt64 = 0
    var sizeInUseBytes: UInt64 = 0
    /// 0 if there is no quota.
    var quotaBytes: UInt64 = 0
    package var appliedIndex: UInt64 = 0
    /// Alarms and problems, in the words of `etcdctl endpoint status`.
    var errors: [String] = []
    /// What the last repair did; nil if there was none since the start.
    var lastRepair: String?
    var isBackupFailing = false
    var lacksFullBackup = false
    /// The age of the newest state that the backup can restore, in seconds; infinite if there is none, and nil without backups.
    var backupAge: Double?
    /// The member's own verdict on its data. An earlier release sends none.
    var code: Finding.Code?
    /// The remedy for `code`, as earlier releases send and read it.
    var commands: [String] = []
    var loss: String?
    var findings: [FindingReport] = []
    var links: MemberLinks?
    var hasLeader: Bool = false
}

extension StatusReport {
    /// Fields that only members send each other, with numbers far from etcd's. These problems are not among the errors, because
    /// clients would then take the member for unhealthy.
    private static let lastRepairField = 1000, backupFailingField = 1001, lacksFullBackupField = 1002, commandField = 1004, lossField = 1005
    /// Earlier releases would show this finding among the others without its loss.
    private static let damageField: Int = 1010
    /// Has the bits of a floating-point number, plus one, because a zero is not sent.
    private static let backupAgeField: Int = 1007

    /// Adds the state of the member's backup, and its finding of damage, to an encoded `Status` response.
    package static func encoded(
        _ response: Bytes, isBackupFailing: Bool, lacksFullBackup: Bool, backupAge: Double? = nil, damage: Finding? = nil
    ) -> Bytes {
        var writer = WireWriter()
        writer.append(response)
        writer.field(backupFailingField, isBackupFailing)
        writer.field(lacksFullBackupField, lacksFullBackup)
        if let backupAge { writer.field(backupAgeField, backupAge.bitPattern &+ 1) }
        for command in damage?.remedy.commands ?? [] { writer.explicit(commandField, command) }
        if let loss = damage?.remedy.loss { writer.explicit(lossField, loss) }
        if let damage { writer.explicit(damageField, Bytes(FindingReport(damage).json.encoded)) }
        return writer.bytes
    }
}

extension StatusReport {
    /// Reads an encoded `Status` response.
    package init(_ response: Bytes) throws(WireError) {
        self.init()
        var reader = WireReader(response)
        while let field = try reader.next() {
            switch field.number {
            case 2: version = try reader.string(field)
            case 3: sizeBytes = UInt64(clamping: try reader.int64(field))
            case 4: hasLeader = try reader.uint64(field) != 0
            case 7: appliedIndex = try reader.uint64(field)
            case 8: errors.append(try reader.string(field))
            case 9: sizeInUseBytes = UInt64(clamping: try reader.int64(field))
            case 12: quotaBytes = UInt64(clamping: try reader.int64(field))
            case Self.backupFailingField: isBackupFailing = try reader.uint64(field) != 0
            case Self.lacksFullBackupField: lacksFullBackup = try reader.uint64(field) != 0
            case Self.backupAgeField: backupAge = Double(bitPattern: try reader.uint64(field) &- 1)
            case Self.lastRepairField: lastRepair = try reader.string(field)
            case Finding.Code.statusField: code = Finding.Code(rawValue: try reader.string(field))
            case Self.commandField: commands.append(try reader.string(field))
            case Self.lossField: loss = try reader.string(field)
            case FindingReport.statusField, Self.damageField:
                findings += [FindingReport(decoding: try reader.bytes(field))].compactMap(\.self)
            case MemberLinks.statusField: links = MemberLinks(decoding: try reader.bytes(field))
            default: try reader.skip(field)
            }
        }
    }
}
