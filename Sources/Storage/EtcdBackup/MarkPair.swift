// What the marks say about a time. Clocks can be wrong and go back, so only neighbours in one chain vouch for the time between them.

import EtcdBase

/// What the marks of a history say about the revision at a time.
package enum RevisionAtTime: Sendable, Equatable {
    /// The last revision before the time. Those of the last second can be missing.
    case known(Int64)
    case beforeFirstMark(BackupMark)
    case inPause(from: BackupMark, to: BackupMark)
    case afterLastMark(BackupMark)
    case clocksDisagree(BackupMark, BackupMark)
}

/// Two successive marks that enclose a time.
struct MarkPair {
    /// A running backup marks the second before and after each change. Marks that are further apart enclose a pause.
    fileprivate static let distanceMax: Int64 = 3_000_000_000

    let before: BackupMark
    let after: BackupMark

    /// An idle member marks each minute. A longer distance may be the jump of a clock, which would enclose every later time.
    fileprivate var isClose: Bool {
        let limit = before.index == after.index ? BackupDirectory.silenceOfStoppedWriter.wholeNanoseconds : Self.distanceMax
        return before.time <= after.time && after.time - limit <= before.time
    }

    fileprivate var isPause: Bool { after.revision > before.revision && !isClose }
}

extension BackupLogFile {
    /// From the mark before the file, if that is near, to its last one. Nil if it has none.
    var period: ClosedRange<Int64>? {
        guard let firstTime else { return nil }
        let isNear = start.mark.time >= firstTime &- BackupDirectory.silenceOfStoppedWriter.wholeNanoseconds
        let last = end.mark.time
        return min(last, firstTime, isNear ? start.mark.time : last)...last
    }
}

extension BackupDirectory {
    /// - Returns: the earliest state first.
    func pairs(around time: Int64, in chains: [BackupChain]) -> [MarkPair] {
        marksOfFiles(around: time, in: chains).flatMap { zip($0, $0.dropFirst()).map(MarkPair.init) }
            .filter { $0.before.time <= time && time < $0.after.time && $0.isClose }
            .sorted { ($0.before.index, $1.before.time) < ($1.before.index, $0.before.time) }
    }

    private func marksOfFiles(around time: Int64, in chains: [BackupChain]) -> [[BackupMark]] {
        let files = chains.flatMap { $0.files.filter { min($0.start.mark.time, $0.firstTime ?? .max) <= time && time < $0.end.mark.time } }
        return files.map { [$0.start.mark] + ((try? contents(of: $0.file).marks) ?? []) }
    }

    /// Includes the last mark before the time and the first one after it, of each chain.
    private func marks(around time: Int64, _ history: BackupHistory) -> [BackupMark] {
        history.chains.flatMap(\.marks) + marksOfFiles(around: time, in: history.chains).joined()
    }

    /// Notes how the state of a plan may differ from that at `time`.
    func judge(_ found: inout HistoryPlan, at time: Int64, in history: BackupHistory) {
        guard let mark = found.plan.mark else { return }
        let pairs = pairs(around: time, in: history.chains)
        if let end = pairs.map(\.after.index).min() {
            let disagree = max(mark.index, pairs[pairs.count - 1].before.index) > end
            if disagree { found.contradiction = pairs.last { $0.before.index != mark.index }?.before }
            if pairs.contains(where: { $0.before.index <= mark.index }) { return }
        }
        let later = marks(around: time, history).filter { $0.time > time }
        // While a cluster is idle, only the order of the files shows that a mark came first.
        let preceding = history.chains.flatMap { chain in
            chain.files.prefix(chain.files.lastIndex { $0.period?.contains(mark.time) == true } ?? 0).map(\.end.mark).filter {
                $0.time > time
            }
        }
        found.contradiction = (later.filter { $0.index < mark.index } + preceding).first { $0.time - MarkPair.distanceMax > mark.time }
        guard time < history.lastTime, let next = later.filter({ $0.index >= mark.index }).min(by: { $0.time < $1.time }) else {
            // Users name microseconds.
            found.isBeyondEnd = time &- 1000 >= mark.time
            found.unmarkedEntries = history.lastIndex - min(history.lastIndex, found.plan.lastIndex)
            return
        }
        if MarkPair(before: mark, after: next).isPause { return found.endOfPause = next }
        // Two members' clocks may disagree, so only one member can vouch that nothing has changed meanwhile.
        let witnesses = history.chains.filter { chain in
            (chain.marks + marksOfFiles(around: time, in: [chain]).joined()).contains { $0.time <= time && $0.revision >= mark.revision }
        }
        let earlier = Set(witnesses.map(\.source))
        found.isBeyondEnd = time &- 1000 >= mark.time && !history.chains.contains { earlier.contains($0.source) && $0.lastTime > time }
    }

    package func revision(at time: Int64, in history: BackupHistory) -> RevisionAtTime {
        let pairs = pairs(around: time, in: history.chains)
        if let first = pairs.first, let last = pairs.last {
            let agree = pairs.allSatisfy { $0.after.revision >= last.before.revision }
            return agree ? .known(last.before.revision) : .clocksDisagree(first.before, last.before)
        }
        let marks = marks(around: time, history)
        guard let before = marks.filter({ $0.time <= time }).max(by: { ($0.time, $0.revision) < ($1.time, $1.revision) }) else {
            return .beforeFirstMark(marks.min { $0.time < $1.time } ?? history.chains[0].end.mark)
        }
        guard let after = marks.filter({ $0.time > time && $0.index >= before.index }).min(by: { $0.time < $1.time }) else {
            return .afterLastMark(before)
        }
        return MarkPair(before: before, after: after).isPause ? .inPause(from: before, to: after) : .known(before.revision)
    }
}
