// Whether a state from a backup or a snapshot is one that the running cluster has had.

import EtcdBase
import EtcdClient
import EtcdGoCompatibility
import EtcdMessages
import FoundationEssentials

enum Agreement {
    /// `isExact` is false if only keys could be compared that have not changed since.
    case same(isExact: Bool)
    /// Nothing shows that the state is the cluster's, and nothing contradicts it.
    case unknown(String)
    case different(String)
}

extension ClusterHistory {
    /// The number of keys whose values are compared, too. A script can write the same keys at the same revisions in two histories.
    private static let comparedValuesMax: Int = 32

    /// Keys outside of the selection are compared, too, because a deleted prefix has none.
    /// - Parameter origin: other clusters may share the keys up to this revision.
    func agreement(with state: StoreState, origin: Int64) async throws -> Agreement {
        var keys = KeySelection.all
        var isExact = try await !isCompacted(state.revision)
        while true {
            do {
                return try await compare(state, origin: origin, in: keys, isExact: isExact)
            } catch let error as ClientError where error.matches(.permissionDenied) && keys.intervals != selection.intervals {
                keys = selection
            } catch let error as ClientError where error.matches(.compacted) && isExact {
                isExact = false
            }
        }
    }

    /// - Parameter isExact: whether the cluster still has the revision. Otherwise only the keys count that have not changed since.
    private func compare(_ backup: StoreState, origin: Int64, in keys: KeySelection, isExact: Bool) async throws -> Agreement {
        func difference(_ key: Bytes) -> Agreement { .different("\(quoted(key)) differs at revision \(backup.revision)") }
        let present = state(at: isExact ? backup.revision : 0)
        var comparison = StateComparison(backup, present, in: keys)
        // Histories with a common beginning differ in their newest values.
        var newest: [(key: Bytes, revision: Int64)] = []
        func trim() { newest = Array(newest.sorted { $0.revision > $1.revision }.prefix(Self.comparedValuesMax)) }
        while let (key, old, new) = try await comparison.next() {
            guard isExact || new?.modRevision ?? .max <= backup.revision else { continue }
            guard let new, old?.modRevision == new.modRevision else { return difference(key) }
            newest.append((key, new.modRevision))
            if newest.count == 2 * Self.comparedValuesMax { trim() }
        }
        trim()
        for (key, revision) in newest {
            guard let pair = try await present.pairs([key])[0], pair.modRevision == revision else { continue }
            guard try await backup.pairs([key])[0]?.value == pair.value else { return difference(key) }
        }
        if isExact || newest.contains(where: { $0.revision > origin }) { return .same(isExact: isExact) }
        return .unknown("the cluster has none of its writes any more, so nothing can be compared")
    }
}
