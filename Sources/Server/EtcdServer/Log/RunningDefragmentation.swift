// Log lines about defragmentations, with etcd's names.

import EtcdBBolt
import EtcdBase
import EtcdGoCompatibility
import EtcdServerLog

struct RunningDefragmentation: Sendable {
    let path: String
    let begun: Instant
    /// The database before the defragmentation.
    fileprivate(set) var before: DatabaseStatistics

    var firstFields: [LogField] { [.string("path", path)] + Self.sizes(before) }

    func lastFields(after: DatabaseStatistics, now: Instant) -> [LogField] {
        func difference(_ size: (DatabaseStatistics) -> UInt64) -> Int64 { Int64(clamping: size(after)) - Int64(clamping: size(before)) }
        return [
            .string("path", path), .int("current-db-size-bytes-diff", difference { $0.sizeBytes }),
            .int("current-db-size-in-use-bytes-diff", difference { $0.sizeInUseBytes }),
        ] + Self.sizes(after) + [.duration("took", now - begun)]
    }

    private static func sizes(_ statistics: DatabaseStatistics) -> [LogField] {
        [
            .uint("current-db-size-bytes", statistics.sizeBytes),
            .string("current-db-size", humanizedBytes(statistics.sizeBytes)),
            .uint("current-db-size-in-use-bytes", statistics.sizeInUseBytes),
            .string("current-db-size-in-use", humanizedBytes(statistics.sizeInUseBytes)),
        ]
    }
}

extension [RunningDefragmentation] {
    /// Removes the first one, which has ended. The next one begins with the database that it has left.
    /// - Returns: nil if there is none.
    mutating func endFirst(_ statistics: DatabaseStatistics) -> RunningDefragmentation? {
        guard !isEmpty else { return nil }
        let ended = removeFirst()
        if !isEmpty { self[0].before = statistics }
        return ended
    }
}
