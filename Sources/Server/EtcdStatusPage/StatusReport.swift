// The status of one member.

package import EtcdBase
import EtcdCondition
import EtcdMessages
package import EtcdWireFormat

/// What a member says about itself: the fields of a `Status` response that the page shows.
package struct StatusReport: Sendable, Equatable {
    var version = ""
    var sizeBytes: UInt64 = 0
    var sizeInUseBytes: UInt64 = 0
    /// 0 if there is no quota.
    var quotaBytes: UInt64 = 0
    package var appliedIndex: UInt64 = 0
    var hasLeader: Bool = false
    /// Nil if the member has sent none that this release can read.
    var own: SelfReport?

    var room: StoreRoom { StoreRoom(sizeBytes: sizeBytes, quotaBytes: quotaBytes) }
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
            case 9: sizeInUseBytes = UInt64(clamping: try reader.int64(field))
            case 12: quotaBytes = UInt64(clamping: try reader.int64(field))
            case SelfReport.statusField: own = SelfReport(jsonBytes: try reader.bytes(field))
            default: try reader.skip(field)
            }
        }
    }
}
