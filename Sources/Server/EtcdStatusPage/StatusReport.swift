// The status of one member.

package import EtcdBase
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
            case 7: appliedIndex = try reader.uint64(field)
            case 8: errors.append(try reader.string(field))
            case 9: sizeInUseBytes = UInt64(clamping: try reader.int64(field))
            case 12: quotaBytes = UInt64(clamping: try reader.int64(field))
            case 1000: lastRepair = try reader.string(field)
            default: try reader.skip(field)
            }
        }
    }
}
