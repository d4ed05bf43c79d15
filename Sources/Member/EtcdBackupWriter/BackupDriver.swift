// Carries out the steps that `BackupPlanner` chooses. The server calls it on a thread of its own, and the simulator from its events.

package import EtcdBackup
package import EtcdBase

package enum BackupNotice {
    case continuesNone(of: [String])
    case commandIsNew
    case keyIsNew
    /// - Parameter completeAt: nil if the copy may lack entries.
    case copiedLog(completeAt: Int64?)
    case savedSnapshot(BackupMark, sizeBytes: UInt64, took: Duration)
    case lostFile(BackupFileName)
    case gap(BackupGap)
    case failed(any Error, isOfLog: Bool, isOfBucket: Bool)
}

package protocol BackupHost: AnyObject {
    var now: Instant { get }
    /// In nanoseconds.
    var unixTime: Int64 { get }
    var command: (any BackupCopier)? { get }
    /// The key in `--backup-key-file` now; nil if there is none, or if the file is not valid.
    func key() -> BackupKey?
    /// Throws unless so many more bytes leave enough space for the member.
    func checkSpace(_ bytes: UInt64) throws
    func report(_ notice: BackupNotice)
}

/// `--backup-command`.
package protocol BackupCopier: AnyObject {
    /// Takes up the files from before a restart. Returns false if the command is new.
    func resume(_ files: [BackupFile], needed: [BackupFile], foreign: () throws -> [BackupFileName]) throws -> Bool
    func mayHaveMoved(_ name: BackupFileName) -> Bool
}

package struct BackupDriver {
    package let writer: BackupWriter
    /// When the newest full snapshot was taken, in nanoseconds since 1970; 0 if there is none. A bucket may not have it yet.
    package private(set) var snapshotTime: Int64 = 0
    private var snapshotBegun: Instant = .init(nanoseconds: 0)
    private var planner: BackupPlanner

    package init(_ writer: BackupWriter, snapshotInterval: Duration) {
        self.writer = writer
        planner = BackupPlanner(snapshotInterval: snapshotInterval)
    }

    package func next(now: Instant) -> BackupPlanner.Step { planner.next(now: now) }

    package mutating func take(_ step: BackupPlanner.Step, _ host: some BackupHost) {
        do { try carryOut(step, begun: host.now, host) } catch { failed(step, error, host) }
    }

    /// Copies the last changes, so that the backup of a member that was stopped is complete.
    package mutating func finish(_ host: some BackupHost) {
        do {
            _ = try writer.copyLog(isLast: true)
            try writer.close()
        } catch {
            failed(.copyLog, error, host)
        }
    }

    private mutating func carryOut(_ step: BackupPlanner.Step, begun: Instant, _ host: some BackupHost) throws {
        switch step {
        case .wait: break
        case .open: try open(host)
        case .copyLog:
            try host.checkSpace(0)
            let time = try writer.copyLog()
            planner.logCopied(now: host.now, isComplete: time != nil)
            host.report(.copiedLog(completeAt: time))
            if planner.isCheckDue(now: begun) { try checkFiles(host) }
            try writer.lookAtDirectory(now: host.now)
            guard let key = host.key(), time != nil, try writer.take(key) else { return }
            snapshotTime = 0
            planner.opened(now: host.now, snapshotAge: nil)
            host.report(.keyIsNew)
        case .beginSnapshot:
            if writer.bucket?.hasSnapshot == true { return planner.snapshotPostponed(now: begun) }
            snapshotBegun = begun
            try writer.beginSnapshot(checkSpace: host.checkSpace)
            planner.snapshotBegun(now: host.now)
        case .copySnapshot:
            guard let (mark, sizeBytes) = try writer.copySnapshot() else { return planner.snapshotPartCopied(begun: begun, now: host.now) }
            planner.snapshotFinished(now: host.now)
            snapshotTime = mark.time
            host.report(.savedSnapshot(mark, sizeBytes: sizeBytes, took: host.now - snapshotBegun))
        }
    }

    private mutating func open(_ host: some BackupHost) throws {
        var snapshot = try writer.open()
        let unrelated = exchange(&writer.unrelatedHistories, with: [])
        if !unrelated.isEmpty { host.report(.continuesNone(of: unrelated)) }
        let needed = writer.coverage.parts.map(\.file)
        if try host.command?.resume(writer.directory.files(), needed: needed, foreign: writer.foreignFiles) == false, snapshot != nil {
            host.report(.commandIsNew)
            snapshot = nil
        }
        if snapshot == nil { writer.coverage.lost(keepsCopies: host.command != nil) }
        snapshotTime = snapshot?.time ?? 0
        planner.opened(now: host.now, snapshotAge: snapshot.map { .nanoseconds(host.unixTime - $0.time) })
    }

    private mutating func checkFiles(_ host: some BackupHost) throws {
        let lost = try writer.lostFile { host.command?.mayHaveMoved($0) == true }
        planner.filesChecked(now: host.now, hasLoss: lost != nil)
        guard let lost else { return }
        writer.coverage.lost(keepsCopies: host.command != nil)
        snapshotTime = 0
        host.report(.lostFile(lost.name))
    }

    private mutating func failed(_ step: BackupPlanner.Step, _ error: any Error, _ host: some BackupHost) {
        if error is BackupPostponed { return planner.postponed(now: host.now) }
        planner.failed(step, now: host.now)
        let cause: BucketError? = if case .bucket(let cause)? = error as? BackupError { cause } else { nil }
        // Each attempt lists the whole bucket before it is refused.
        if cause?.scope == .passing { planner.bucketFailed(now: host.now) }
        writer.abandonSnapshot()
        guard let gap = error as? BackupGap else {
            if !(error is BackupInterruption), (try? writer.makeRoom()) == true { planner.repaired() }
            return host.report(.failed(error, isOfLog: step == .open || step == .copyLog, isOfBucket: cause != nil))
        }
        if gap.followsRepair { planner.repaired() }
        host.report(.gap(gap))
    }
}
