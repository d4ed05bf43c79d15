// Tests when backups carry out which step, with a clock that the tests advance.

import EtcdBase
import Testing

@testable import EtcdBackupThread
@testable import EtcdBackupWriter
@testable import EtcdServer

@Suite("Planning of backups")
struct BackupPlannerTests {
    private static let start = Instant(nanoseconds: 5_000_000_000)

    private func at(_ seconds: Double) -> Instant { Self.start + .milliseconds(Int64(seconds * 1000)) }

    /// A planner that has continued a log whose newest full snapshot has this age.
    private func opened(snapshotAge: Duration?, interval: Duration = .seconds(3600)) -> BackupPlanner {
        var planner = BackupPlanner(snapshotInterval: interval)
        #expect(planner.next(now: at(0)) == .open)
        planner.opened(now: at(0), snapshotAge: snapshotAge)
        return planner
    }

    @Test("the log is copied each second, and a new one gets a full snapshot at once")
    func order() {
        var planner = opened(snapshotAge: nil)
        #expect(planner.next(now: at(0)) == .copyLog)
        planner.logCopied(now: at(0))
        #expect(planner.next(now: at(0.1)) == .beginSnapshot)
        planner.snapshotBegun(now: at(0.1))
        #expect(planner.next(now: at(0.1)) == .copySnapshot)
        // The pause is as long as the copying.
        planner.snapshotPartCopied(begun: at(0.1), now: at(0.4))
        #expect(planner.next(now: at(0.5)) == .wait(.milliseconds(200)))
        #expect(planner.next(now: at(0.7)) == .copySnapshot)
        #expect(planner.next(now: at(1)) == .copyLog)
        planner.logCopied(now: at(1))
        planner.snapshotFinished(now: at(1.5))
        #expect(planner.next(now: at(1.5)) == .wait(.milliseconds(500)))
    }

    @Test("after a restart, the next snapshot comes when the newest one is old enough, even if the clock was wrong")
    func snapshotAge() {
        let cases: [(age: Duration, due: Double)] = [
            (.seconds(600), 3000), (.seconds(-600), 3000), (.seconds(9000), 0), (.seconds(-9000), 0),
        ]
        for (age, due) in cases {
            var planner = opened(snapshotAge: age)
            planner.logCopied(now: at(due))
            #expect(planner.next(now: at(due)) == .beginSnapshot)
            if due > 0 {
                planner.logCopied(now: at(due - 1))
                #expect(planner.next(now: at(due - 0.5)) == .wait(.milliseconds(500)))
            }
        }
    }

    @Test("after failures, pauses grow up to a minute")
    func failures() {
        var planner = BackupPlanner(snapshotInterval: .seconds(3600))
        var now = Self.start
        var pauses: [Duration] = []
        for _ in 0..<8 {
            #expect(planner.next(now: now) == .open)
            planner.failed(.open, now: now)
            guard case .wait(let pause) = planner.next(now: now) else { break }
            pauses.append(pause)
            now = now + pause
        }
        #expect(pauses == [1, 2, 4, 8, 16, 32, 60, 60].map { Duration.seconds($0) })
        planner.opened(now: now, snapshotAge: .zero)
        planner.logCopied(now: now)
        planner.failed(.copyLog, now: now)
        #expect(planner.next(now: now) == .wait(.seconds(1)))
    }

    @Test("a failed snapshot does not keep the log from being copied, and is tried again after a minute")
    func failedSnapshot() {
        var planner = opened(snapshotAge: nil)
        planner.logCopied(now: at(0))
        planner.snapshotBegun(now: at(0))
        planner.failed(.copySnapshot, now: at(0))
        #expect(planner.next(now: at(1)) == .open)
        planner.opened(now: at(1), snapshotAge: nil)
        #expect(planner.next(now: at(1)) == .copyLog)
        planner.logCopied(now: at(59))
        #expect(planner.next(now: at(59.5)) == .wait(.milliseconds(500)))
        planner.logCopied(now: at(60))
        #expect(planner.next(now: at(60)) == .beginSnapshot)
    }

    @Test("a full snapshot waits until the log is complete")
    func incompleteLog() {
        var planner = opened(snapshotAge: nil)
        planner.logCopied(now: at(0), isComplete: false)
        #expect(planner.next(now: at(0.5)) == .wait(.milliseconds(500)))
        #expect(planner.next(now: at(1)) == .copyLog)
        planner.logCopied(now: at(1))
        #expect(planner.next(now: at(1)) == .beginSnapshot)
    }

    @Test("a loss brings a snapshot at once, and further losses after longer and longer pauses")
    func losses() {
        var planner = BackupPlanner(snapshotInterval: .seconds(86400))
        planner.opened(now: at(0), snapshotAge: .zero)
        var (begun, hasSnapshot) = ([Int](), true)
        for second in 1...500 {
            let now = at(Double(second))
            planner.logCopied(now: now)
            if planner.isCheckDue(now: now) {
                // Each snapshot is removed before the next check, and each loss is reported once.
                planner.filesChecked(now: now, hasLoss: second > 20 && hasSnapshot)
                hasSnapshot = hasSnapshot && second <= 20
            }
            guard planner.next(now: now) == .beginSnapshot else { continue }
            planner.snapshotFinished(now: now)
            begun.append(second)
            hasSnapshot = true
        }
        #expect(begun == [30, 90, 210, 450])
    }

    @Test("the command runs for one file after the other, and again after a failure")
    func commands() {
        var queue = BackupCommandQueue()
        #expect(queue.next(now: at(0)) == nil)
        queue.add(["a", "b"])
        queue.add(["b", "c"])
        #expect(queue.next(now: at(0)) == "a")
        #expect(queue.failed(now: at(0)) == .seconds(1))
        #expect(queue.next(now: at(0.9)) == nil)
        #expect(queue.next(now: at(1)) == "a")
        #expect(queue.failed(now: at(1)) == .seconds(2))
        #expect(queue.next(now: at(3)) == "a")
        queue.succeeded("a")
        #expect(queue.next(now: at(3)) == "b")
        #expect(queue.failed(now: at(3)) == .seconds(1))
        queue.remove(["b"])
        #expect(queue.names == ["c"])
        queue.add(["d", "e"])
        #expect(queue.next(now: at(4)) { $0 == "d" } == "d", "a removed file does not keep the others waiting")
        #expect(queue.names == ["d", "e"])
    }

    @Test("any thread can end the command with the programs that it has started, and no other command starts after that")
    func endOfCommand() throws {
        let process = BackupCommandProcess()
        try process.start(["sh", "-c", "sleep 1000 & wait"], environment: ["PATH=/usr/bin:/bin"])
        #expect(try process.exitStatus() == nil)
        process.end()
        #expect(process.wait() != nil)
        #expect(throws: BackupInterruption.self) { try process.start(["true"], environment: []) }
    }

    @Test("a disk that the member uses as well keeps a gigabyte, or a tenth of a small disk")
    func space() {
        let gigabyte: UInt64 = 1 << 30
        func fits(_ bytes: UInt64, free: UInt64, total: UInt64 = 100 << 30, isShared: Bool) -> Bool {
            DiskReserve.fits(bytes, free: free, total: total, isShared: isShared)
        }
        #expect(fits(0, free: 0, isShared: false))
        #expect(fits(gigabyte, free: gigabyte, isShared: false))
        #expect(!fits(gigabyte, free: gigabyte - 1, isShared: false))
        #expect(!fits(0, free: gigabyte - 1, isShared: true))
        #expect(fits(gigabyte, free: 2 * gigabyte, isShared: true))
        #expect(!fits(gigabyte, free: 2 * gigabyte - 1, isShared: true))
        #expect(fits(0, free: gigabyte / 10, total: gigabyte, isShared: true))
    }
}
