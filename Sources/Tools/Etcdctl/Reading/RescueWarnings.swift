// What a user has to know about keys from a damaged file. A rescued export carries it, so that import can repeat it.

import EtcdBase
import EtcdCommandLineKit
import EtcdGoCompatibility
import EtcdRestore

struct RescueWarnings {
    static let flag: Flag = Flag(
        "skip-damaged", nil, .bool, "", "for a damaged snapshot file or data directory: read the intact keys, and report the loss")
    private static let namedKeysMax: Int = 20

    /// Ends at `Int64.max` if the newest revisions may be lost.
    private let lostRevisions: ClosedRange<Int64>?
    private let hasUncheckedValues: Bool

    init(_ doubts: RescueDoubts) {
        lostRevisions = doubts.lostRevisions
        hasUncheckedValues = doubts.uncheckedCount > 0
    }

    /// Reads what `header` has written. An ordinary export has no warnings.
    init(header: InputObject) throws {
        let last: Int64 = try header.revision("lost_to") ?? .max
        lostRevisions = try header.revision("lost_from").map { min($0, last)...last }
        hasUncheckedValues = header["unchecked"] == .bool(true)
    }

    /// The fields for the header of an export, each after a comma.
    var header: String {
        var text = ""
        if let lost = lostRevisions { text += ",\"lost_from\":\(lost.lowerBound)" }
        if let last = lostRevisions?.upperBound, last < .max { text += ",\"lost_to\":\(last)" }
        return text + ",\"unchecked\":\(hasUncheckedValues)"
    }

    var texts: [String] {
        var texts: [String] = []
        if let lost = lostRevisions {
            let range =
                lost.upperBound == .max ? "from revision \(lost.lowerBound) on" : "of revisions \(lost.lowerBound) to \(lost.upperBound)"
            texts.append(
                "writes \(range) may be lost. So keys may be missing, and a key that was written before a lost write may be stale, "
                    + "or may have been deleted")
        }
        if hasUncheckedValues {
            texts.append("there are no checksums for some or all values, so the damage may have changed values unnoticed")
        }
        return texts
    }

    /// Names keys that were found on pages which may be free.
    static func text(ofUncertain keys: [Bytes]) -> String? {
        if keys.isEmpty { return nil }
        let names = keys.sorted().prefix(namedKeysMax).map(\.array.quoted).joined(separator: ", ")
        let more = keys.count > namedKeysMax ? ", and more, which \"etcdctl export\" marks" : ""
        return "uncertain keys (\(keys.count)), which may have been deleted or overwritten before the last compaction: \(names)\(more)"
    }
}
