// Whether a restored history has taken the place of those that it comes from. Its files record where it forked, and how far the others had
// got by then.

package import EtcdBase

package struct Ancestor: Sendable {
    /// Why the successor does not continue it.
    package enum Doubt: String, Sendable {
        /// Its cluster has run beside the successor.
        case wentOn = "went-on"
        /// When the successor began, this backup had requests that the restore had not seen.
        case hasNewerEntries = "newer-entries"
        /// The successor went back to an earlier state, but has never served it.
        case neverOpened = "never-opened"
    }

    package let id: UInt64
    /// Its last entry that the successor has; nil if an earlier release has restored it.
    package let forkIndex: LogIndex?
    /// How many entries it has after that.
    package let entriesLeftOut: UInt64
    package let doubt: Doubt?
    /// Whether the successor may still be a test restore beside it. An idle cluster marks the time only once a minute.
    package internal(set) var mayGoOn: Bool = false

    package var name: String { paddedHexadecimal(id) }
}

extension BackupDirectory {
    /// A machine that returns after a loss brings the entries of its last seconds.
    private static let tailMax: Duration = .seconds(30)

    /// Adds what follows from the other histories, and from the operator's notes.
    func related(_ histories: [BackupHistory], _ catalog: BackupCatalog) -> [BackupHistory] {
        histories.map { given in
            var history = given
            history.ancestors = ancestors(of: given, among: histories)
            for file in catalog.abandonments {
                guard case .abandonment(let id, let index, let time) = file.name, histories.known(as: id)?.id == given.id else { continue }
                history.abandonments.append(file)
                if given.lastIndex <= index, given.lastTime <= time { history.isAbandoned = true }
            }
            return history
        }
    }

    private func ancestors(of history: BackupHistory, among histories: [BackupHistory]) -> [Ancestor] {
        // Files of version 1 name no predecessors, so both revisions and times have to show a restore.
        if history.chains.allSatisfy(\.beginsInVersion1), history.chains[0].files[0].start.mark.isOfRestoredLog {
            return histories.filter { history.firstRevision > $0.lastRevision && history.firstTime > $0.lastTime }
                .map { Ancestor(id: $0.id, forkIndex: nil, entriesLeftOut: 0, doubt: nil) }
        }
        let records = history.predecessors
        var found: [Ancestor] = []
        // A member of an earlier release copies a record without its fork.
        for record in records where record.fork != nil || !records.contains(where: { $0.id == record.id && $0.fork != nil }) {
            guard let parent = histories.known(as: record.id), parent.id != history.id else { continue }
            let last = parent.lastIndex
            let ancestor = Ancestor(
                id: parent.id, forkIndex: record.fork?.restored, entriesLeftOut: last - min(last, record.fork?.restored ?? last),
                doubt: doubt(about: record, parent, successor: history),
                mayGoOn: record.isByHand && !hasOutlasted(parent, successor: history))
            // Members that begin together each make a record.
            guard let known = found.firstIndex(where: { $0.id == parent.id }) else {
                found.append(ancestor)
                continue
            }
            if ancestor.doubt == nil { found[known] = ancestor }
        }
        return found
    }

    private func doubt(about record: BackupLineage.Predecessor, _ parent: BackupHistory, successor: BackupHistory) -> Ancestor.Doubt? {
        guard let fork = record.fork else { return record.index >= parent.lastIndex ? nil : .wentOn }
        // Only a member with a quorum marks the time.
        if parent.lastTime != record.time, parent.lastTime > successor.startTime { return .wentOn }
        let wentBack = record.hadTarget && fork.restored < fork.seen
        if record.index > fork.seen, !wentBack, hasRequest(after: fork.seen, in: parent) { return .hasNewerEntries }
        if parent.chains.contains(where: { span(ofEntriesAfter: fork.seen, in: $0) > Self.tailMax }) { return .wentOn }
        return wentBack && !successor.hasOpened ? .neverOpened : nil
    }

    /// Whether the parent would have marked the time meanwhile. The clocks of two clusters cannot be compared, but a bucket has its own.
    /// In a copy of a bucket, only the successor's own marks show it.
    private func hasOutlasted(_ parent: BackupHistory, successor: BackupHistory) -> Bool {
        if let older = bucket?.silence(of: parent.ids), let newer = bucket?.silence(of: successor.ids),
            older - newer >= Self.silenceOfStoppedWriter
        {
            return true
        }
        return successor.chains.contains { chain in
            // A clock that was set back must not make it wait until the old time returns.
            let times: [Int64] = [successor.startTime] + chain.files.map(\.marks.end.time)
            let passed: Duration = zip(times, times.dropFirst()).reduce(.zero) {
                $0 + .nanoseconds(max($1.0, $1.1)) - .nanoseconds(min($1.0, $1.1))
            }
            return passed >= Self.silenceOfStoppedWriter
        }
    }

    /// Nobody misses the entries of elections.
    func hasRequest(after index: LogIndex, in history: BackupHistory) -> Bool {
        history.chains.contains { chain in
            guard !chain.hasServedNobody, chain.lastIndex > index else { return false }
            return chain.lastIndex > chain.end.index || chain.files.contains(where: \.isDamaged)
                || lastRequest(of: chain)?.index ?? .max > index
        }
    }

    private func span(ofEntriesAfter index: LogIndex, in chain: BackupChain) -> Duration {
        func time(of entry: LogIndex) -> Int64? {
            guard let file = chain.files.first(where: { $0.end.mark.index >= entry }) else { return nil }
            return ((try? contents(of: file.file).marks.first { $0.index >= entry }) ?? file.end.mark).time
        }
        let end = chain.end.mark.index
        guard end > index, !chain.hasServedNobody, let first = time(of: index + 1), let last = time(of: end) else { return .zero }
        // A clock that is set back ends a file, and can bring both ends close together.
        let turns = zip(chain.files, chain.files.dropFirst()).filter { one, _ in (index + 1..<end).contains(one.end.mark.index) }
        let times = [last] + turns.flatMap { [$0.end.mark.time, $1.firstTime ?? last] }
        return .nanoseconds(times.reduce(first, max)) - .nanoseconds(times.reduce(first, min))
    }
}
