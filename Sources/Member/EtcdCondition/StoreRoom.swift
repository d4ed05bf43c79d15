// The finding about a database near its quota.

package struct StoreRoom: Sendable {
    package static let warningPercent: Double = 80
    package static let refusalText: String = "ordinary writes are refused: the rest of the quota is reserved for deletes and compactions"

    private let sizeBytes: UInt64
    private let quotaBytes: UInt64

    /// - Parameter quotaBytes: 0 if there is none, or if it is unknown.
    package init(sizeBytes: UInt64, quotaBytes: UInt64) { (self.sizeBytes, self.quotaBytes) = (sizeBytes, quotaBytes) }

    /// How much of the quota is used; nil without a quota.
    package var percent: Double? { quotaBytes == 0 ? nil : 100 * Double(sizeBytes) / Double(quotaBytes) }

    /// - Parameter revision: the one to compact; nil if the newest is compacted already.
    package func finding(refusesWrites: Bool, revision: Int64?) -> Finding? {
        let circumstances: Circumstances = Circumstances(revision: revision)
        if refusesWrites { return Finding(.storeFull, cause: Self.refusalText, circumstances) }
        guard let percent, percent >= Self.warningPercent else { return nil }
        return Finding(
            .storeFilling, cause: "its database nears the quota, at which writes stop", detail: "\(Int(min(100, percent))) %", circumstances
        )
    }
}
