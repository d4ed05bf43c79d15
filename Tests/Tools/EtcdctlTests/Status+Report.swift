// Statuses with a member's own report.

import EtcdBase
import EtcdCondition
import EtcdMessages
import EtcdWireFormat
import SwiftProtobuf

extension Etcdserverpb_StatusResponse {
    func adding(report bytes: Bytes) throws -> Self {
        var writer = WireWriter()
        writer.explicit(SelfReport.statusField, bytes)
        var status = self
        try status.merge(serializedBytes: writer.bytes.array)
        return status
    }

    func adding(_ change: (inout SelfReport) -> Void) throws -> Self {
        var report = SelfReport()
        change(&report)
        return try adding(report: report.jsonBytes)
    }
}
