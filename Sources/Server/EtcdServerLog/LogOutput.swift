// One output of the log, with a bounded queue and a thread. A collector that does not read, or a disk that hangs, costs lines of this
// output, and delays neither the member nor the other outputs.

import Dispatch
import EtcdThreads
import Synchronization

package struct LogOutputStatus: Sendable, Equatable {
    /// As in `--log-outputs`.
    package let name: String
    /// The whole seconds for which the current line has waited for the output.
    package let blockedSeconds: UInt64
    package let lostLines: UInt64
}

final class LogOutput: Sendable {
    struct Line: Sendable {
        let bytes: [UInt8]
        /// Errors are rare, and may tell why the member ends. So they get in where other lines do not.
        let isError: Bool
        /// Nanoseconds since 1970.
        let time: Int64
    }

    /// What the thread takes at once.
    private struct Batch {
        var lines: [Line] = []
        var bytes: Int = 0
        /// The number of lines that did not fit.
        var dropped: UInt64 = 0
        /// Signalled when the lines are written.
        var waiters: [DispatchSemaphore] = []
        var isLast: Bool = false

        var isEmpty: Bool { lines.isEmpty && waiters.isEmpty }
    }

    /// Some ten thousand lines. The thread may hold as many again.
    static let queueBytesMax: Int = 4 << 20
    private static let errorBytesMax: Int = queueBytesMax + (256 << 10)
    private static let flushTimeout: DispatchTimeInterval = .seconds(2)

    private let name: String
    private let format: LogFormat
    private let clock: LogClock
    private let queue: Mutex<Batch> = Mutex(Batch())
    private let reserve: Mutex<LogReserve> = Mutex(LogReserve())
    private let wake: DispatchSemaphore = DispatchSemaphore(value: 0)
    /// Nil between two writes.
    private let writingSince: Mutex<DispatchTime?> = Mutex(nil)
    private let lostLines: Atomic<UInt64> = Atomic(0)

    /// Starts the thread, which runs until the output is closed.
    init(_ name: String, _ sink: LogSink, format: LogFormat, clock: LogClock) {
        (self.name, self.format, self.clock) = (name, format, clock)
        startThread(named: "etcd-logger", stackBytes: 1 << 20) { [self] in run(sink) }
    }

    var status: LogOutputStatus {
        let since = writingSince.withLock { $0 }
        let nanoseconds = since.map { DispatchTime.now().uptimeNanoseconds - $0.uptimeNanoseconds } ?? 0
        return LogOutputStatus(name: name, blockedSeconds: nanoseconds / 1_000_000_000, lostLines: lostLines.load(ordering: .relaxed))
    }

    func keepFree(_ reserve: LogReserve) { self.reserve.withLock { $0 = reserve } }

    func add(_ line: Line) {
        change { batch in
            if batch.bytes < (line.isError ? Self.errorBytesMax : Self.queueBytesMax) {
                batch.lines.append(line)
                batch.bytes += line.bytes.count
            } else {
                batch.dropped += 1
                lostLines.add(1, ordering: .relaxed)
            }
        }
    }

    /// Waits until the lines so far are written, for two seconds at most. An output that has been blocked for that long is not awaited.
    static func flush(_ outputs: [LogOutput], closing: Bool = false) {
        let waits: [(done: DispatchSemaphore, deadline: DispatchTime)] = outputs.map { output in
            let done = DispatchSemaphore(value: 0)
            output.change { batch in
                batch.waiters.append(done)
                if closing { batch.isLast = true }
            }
            let begun: DispatchTime = output.writingSince.withLock { $0 } ?? .now()
            return (done, begun + flushTimeout)
        }
        for wait in waits { _ = wait.done.wait(timeout: wait.deadline) }
    }

    private func change(_ body: (inout Batch) -> Void) {
        let wasEmpty = queue.withLock { batch in
            let wasEmpty = batch.isEmpty
            body(&batch)
            return wasEmpty
        }
        if wasEmpty { wake.signal() }
    }

    // MARK: The thread

    private func run(_ sink: LogSink) {
        var sink = sink
        var isDiskFull = false
        while true {
            wake.wait()
            let batch = queue.withLock { exchange(&$0, with: Batch()) }
            for line in batch.lines {
                let failure = write(line, to: &sink)
                if failure != nil { lostLines.add(1, ordering: .relaxed) }
                let isLeftOut = failure?.reason == LogReserve.reason
                if isLeftOut, !isDiskFull {
                    warn("logging only errors until the disk has space", [.error(LogReserve.reason)], after: line, to: &sink)
                }
                if !line.isError { isDiskFull = isLeftOut }
            }
            if batch.dropped > 0, let last = batch.lines.last {
                warn("lost log lines, because this output was blocked or too slow", [.uint("lines", batch.dropped)], after: last, to: &sink)
            }
            if batch.isLast { sink.close() }
            for waiter in batch.waiters { waiter.signal() }
            if batch.isLast { return }
        }
    }

    private func write(_ line: Line, to sink: inout LogSink) -> LogWriteFailure? {
        writingSince.withLock { $0 = .now() }
        defer { writingSince.withLock { $0 = nil } }
        // Rotated files are named by the millisecond, and a backlog can fill two within one. So the line's own time counts.
        let lineClock = LogClock(now: { line.time }, offsetSeconds: clock.offsetSeconds)
        return sink.write(line.bytes, clock: lineClock, leaving: line.isError ? LogReserve() : reserve.withLock { $0 })
    }

    /// Marks a gap in this output.
    private func warn(_ message: String, _ fields: [LogField], after line: Line, to sink: inout LogSink) {
        let warning = LogLine(
            level: .warn, time: line.time, offsetSeconds: clock.offsetSeconds(line.time / 1_000_000_000), loggerName: "",
            caller: "\(#fileID):\(#line)", message: message, fields: fields)
        var bytes: [UInt8] = []
        LogEncoder.append(warning, format: format, to: &bytes)
        _ = write(Line(bytes: bytes, isError: true, time: line.time), to: &sink)
    }
}
