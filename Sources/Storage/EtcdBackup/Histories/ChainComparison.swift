// Groups chains into histories, by the requests in their logs.

import EtcdBase
import EtcdRaftMessages

extension BackupDirectory {
    /// Reads log files where chains have the same indexes, and where a restore has not seen their ends.
    /// - Returns: the histories, in the order of the times at which they begin.
    package func histories(in catalog: BackupCatalog) -> [BackupHistory] {
        let groups = groups(of: catalog.chains)
        let uses = Dictionary(groups.flatMap { Set($0.map(\.historyID)) }.map { ($0, 1) }, uniquingKeysWith: +)
        let histories = groups.map { group in
            // The branches of a fork have the same identifier in their files. The longest chain is surely beyond the fork.
            let longest = group.max { ($0.end.index, $0.id.number) < ($1.end.index, $1.id.number) }
            let offered = [longest?.branch ?? longest?.id.number, longest?.files.last(where: \.isFinished)?.file.name.tag].compactMap(
                \.self)
            let name = group.map(\.historyID).filter { uses[$0] == 1 }.min() ?? offered.first { uses[$0] == nil } ?? offered.first
            var chains = group
            for position in chains.indices where uses[chains[position].historyID] != 1 { chains[position].branchID = name }
            return BackupHistory(chains: chains)
        }
        return related(histories.sorted { ($0.startTime, $0.id) < ($1.startTime, $1.id) }, catalog)
    }

    /// Whether these logs alone prove that the snapshots come from members with the same log as the chain `own`.
    /// - Parameter known: the chains that a whole catalog has shown in its history.
    package func logs(_ logs: [BackupFile], place snapshots: [BackupFile], beside own: BackupDigest, known: Set<BackupDigest>)
        throws(BackupError) -> Bool
    {
        let part = try BackupCatalog(self, .init(), of: logs + snapshots)
        guard part.damaged.isEmpty, part.separateSnapshots.isEmpty, let chain = part.chains.first(where: { $0.id == own }) else {
            return false
        }
        var comparison = ChainComparison(self)
        let isProven = part.chains.allSatisfy { known.contains($0.id) && !$0.isForked && comparison.evidence(chain, $0) == .same }
        try requireAnswers()
        return isProven
    }

    private func groups(of chains: [BackupChain]) -> [[BackupChain]] {
        var comparison = ChainComparison(self)
        let evidence = chains.indices.map { one in (0..<one).map { comparison.evidence(chains[one], chains[$0]) } }
        // For each chain, the number of its group.
        var groups = Array(chains.indices)
        let pairs = chains.indices.flatMap { one in (0..<one).filter { evidence[one][$0] != .different }.map { (one, $0) } }
        let named = pairs.filter { chains[$0].hasGivenName(chains[$1].historyID) || chains[$1].hasGivenName(chains[$0].historyID) }
        func reach(_ pair: (Int, Int)) -> LogIndex { min(chains[pair.0].lastIndex, chains[pair.1].lastIndex) }
        // The strongest link comes first, because a weaker or an earlier one may fit both branches of a fork.
        let proven = (named + pairs.filter { evidence[$0][$1] == .same }).sorted { reach($0) > reach($1) }
        func group(of one: Int) -> [Int] { chains.indices.filter { groups[$0] == groups[one] } }
        func join(_ one: Int, _ other: Int) {
            if groups[one] == groups[other] { return }
            let (olds, news) = (group(of: one), group(of: other))
            // Two branches must not be joined through a chain that ends before they part.
            if olds.contains(where: { old in news.contains { evidence[max(old, $0)][min(old, $0)] == .different } }) { return }
            for old in olds { groups[old] = groups[other] }
        }
        (proven + pairs.filter { chains[$0].claimsLog(of: chains[$1]) }).forEach(join)
        // The members of an idle cluster may have named its history differently, and have no entry to compare.
        var placed = chains
        for (one, other) in pairs where groups[one] != groups[other] {
            let endTogether = (group(of: one) + group(of: other)).allSatisfy { chains[$0].lastIndex <= reach((one, other)) }
            guard endTogether, let last = lastRequest(of: chains[one]), last == lastRequest(of: chains[other]) else { continue }
            join(one, other)
            if groups[one] == groups[other] { placed[one].isJoinedByEnd = true }
        }
        return Set(groups).sorted().map { group in chains.indices.filter { groups[$0] == group }.map { placed[$0] } }
    }
}

extension BackupChain {
    func claimsLog(of other: BackupChain) -> Bool {
        historyID == other.historyID || beginsInVersion1 && other.beginsInVersion1 && canShareLog(with: other)
    }

    /// Terms never fall within a log. That shows a fork even after its entries were pruned.
    fileprivate func endsInLaterTerm(within other: BackupChain) -> Bool {
        guard let own = files.last?.end, let others = other.files.last(where: { !$0.isDamaged })?.end else { return false }
        // A chain without entries may not know its term.
        return others.term != 0 && own.term > others.term && own.index <= others.index
    }

    /// Whether two writers have used one number at the same time. An idle member and its clone may differ in nothing else. One writer also
    /// repeats numbers if its last files were taken away.
    fileprivate func diverges(from other: BackupChain) -> Bool {
        guard id == other.id else { return false }
        let (short, long) = (lastIndex, lastTime) < (other.lastIndex, other.lastTime) ? (self, other) : (other, self)
        let names = Dictionary(short.files.map { ($0.start.sequence, $0.file.name) }) { first, _ in first }
        let own = long.files.drop { $0.start.sequence == 0 || names[$0.start.sequence] ?? $0.file.name == $0.file.name }
        return !own.isEmpty && own.lazy.compactMap(\.firstTime).first ?? .min <= short.lastTime
    }
}

/// Compares chains, and reads each file at most once.
struct ChainComparison {
    private let directory: BackupDirectory
    /// The value of each entry's fingerprint, or 0; nil for files that cannot be read.
    private var fingerprints: [String: [UInt64]?] = [:]
    private var withheld: Set<BackupFile> = []

    init(_ directory: BackupDirectory) { self.directory = directory }

    /// Whether both chains are copies of one Raft log, like those of the members of a cluster.
    mutating func haveSameLog(_ one: BackupChain, _ other: BackupChain) -> Bool {
        switch evidence(one, other) {
        case .same: true
        case .different: false
        case .unknown: one.claimsLog(of: other)
        }
    }

    /// Compares the last requests that both chains have.
    mutating func evidence(_ one: BackupChain, _ other: BackupChain) -> LogEvidence {
        guard one.source.clusterID == other.source.clusterID, !one.diverges(from: other) else { return .different }
        if one.endsInLaterTerm(within: other) || other.endsInLaterTerm(within: one) { return .different }
        let indexes = other.indexes
        files: for file in one.files.reversed() where file.indexes.overlaps(indexes) {
            // Otherwise every pair of files would be tried in vain.
            guard (try? directory.requireAnswers()) != nil else { break }
            for match in other.files.reversed() where match.indexes.overlaps(file.indexes) {
                let common = file.indexes.clamped(to: match.indexes)
                guard let own = requests(common, in: file), let others = requests(common, in: match) else {
                    // Older files would be archived, too, and could only show the time before a fork.
                    if withheld.contains(file.file) || withheld.contains(match.file) { break files }
                    continue
                }
                if own != others { return .different }
                if own.contains(where: { $0 != 0 }) { return .same }
            }
        }
        return contradicts(one, anchorOf: other) || contradicts(other, anchorOf: one) ? .different : .unknown
    }

    private mutating func contradicts(_ chain: BackupChain, anchorOf other: BackupChain) -> Bool {
        guard let anchor = other.lineage?.anchor else { return false }
        if let own = chain.lineage?.anchor, own.index == anchor.index { return own != anchor }
        guard let file = chain.files.last(where: { $0.indexes.contains(anchor.index) }) else { return false }
        return requests(anchor.index..<anchor.index + 1, in: file)?.first ?? anchor.value != anchor.value
    }

    private mutating func read(_ file: BackupFile) -> [UInt64]? {
        do throws(BackupError) {
            return try directory.contents(of: file).entries.map { $0.fingerprint?.value ?? 0 }
        } catch {
            if error.isWithheld { withheld.insert(file) }
            return nil
        }
    }

    private mutating func requests(_ indexes: Range<LogIndex>, in file: BackupLogFile) -> ArraySlice<UInt64>? {
        let values = fingerprints[file.file.path] ?? read(file.file)
        fingerprints.updateValue(values, forKey: file.file.path)
        return values?.dropFirst(Int(indexes.lowerBound - file.indexes.lowerBound)).prefix(indexes.count)
    }
}
