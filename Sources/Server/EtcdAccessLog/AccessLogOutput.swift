// Writes the lines of the access log, and counts those that are lost.

import EtcdBase
import EtcdHTTP2
import EtcdMessages
package import EtcdMetrics
import EtcdServerLog
import NIOCore
import Synchronization

/// Updated by the thread of the access log, and read for the `/metrics` page.
package final class AccessLogMeter: Sendable {
    package struct Counts: Sendable, Equatable {
        var written: UInt64 = 0
        /// Lines that were lost because the disk did not keep up.
        var lostInQueue: UInt64 = 0
        /// Lines that the file did not take, for instance because the disk is full.
        var lostInFile: UInt64 = 0

        var lost: UInt64 { lostInQueue + lostInFile }
    }

    private let counts = Mutex(Counts())

    var all: Counts { counts.withLock { $0 } }

    func record(_ change: (inout Counts) -> Void) { counts.withLock { change(&$0) } }
}

extension AccessLogMeter.Counts {
    package func add(to page: inout MetricPage) {
        page.counter("etcd_access_log_lines_total", written)
        page.family(
            "etcd_access_log_lost_lines_total", "counter",
            [("reason=\"queue_full\"", Double(lostInQueue)), ("reason=\"write_failed\"", Double(lostInFile))])
    }
}

/// Encodes calls and writes them to the file. Confined to the thread of the access log.
struct AccessLogOutput {
    /// Lines are written together up to about this size.
    private static let pieceBytes = 64 << 10
    /// The shortest time between two reports of lost lines in the member's log.
    static let reportInterval = Duration.seconds(60)

    /// Writes bytes to the file. Returns nil if all were written.
    private let writeBytes: @Sendable ([UInt8]) -> LogWriteFailure?
    private let meter: AccessLogMeter
    private var buffer: [UInt8] = []
    private var lines: UInt64 = 0
    /// Whether the file ends within a line, because the disk was full.
    private var endsWithinLine = false
    private var reason = ""
    private var reported: (lost: UInt64, at: Instant)?
    private var timestamps = TimestampWriter()
    /// The parts of the lines with the names of the last clients, because making them takes longer than the rest of a line.
    private var clients: [SocketAddress: (user: String?, text: [UInt8])] = [:]
    private static let clientsMax = 1024
    /// The part of a line with the method, by the RPC's number.
    private static let methods: [[UInt8]] = RPC.allCases.map { rpc in
        var text: [UInt8] = []
        AccessLogLine.appendMethod(String(rpc.definition.path.dropFirst()), to: &text)
        return text
    }

    init(_ meter: AccessLogMeter, write: @escaping @Sendable ([UInt8]) -> LogWriteFailure?) {
        self.meter = meter
        writeBytes = write
    }

    /// - Parameter unixOffset: the difference between Unix time and the clock of `Instant`, in nanoseconds.
    mutating func write(_ batch: AccessLogQueue.Batch, unixOffset: Int64) {
        for call in batch.calls {
            let line = AccessLogLine(restOf: call)
            // Clients also use the stream of a watch to request progress reports, and to cancel a single watch.
            if call.code == nil, line.keys.isEmpty { continue }
            buffer += "{\"time\":\"".utf8
            timestamps.append(nanoseconds: Int64(clamping: call.ended.nanoseconds) &+ unixOffset, to: &buffer)
            buffer.append(UInt8(ascii: "\""))
            appendClient(of: call)
            buffer += Self.methods[call.rpc.rawValue]
            line.appendRest(to: &buffer)
            lines += 1
            if buffer.count >= Self.pieceBytes { flush() }
        }
        flush()
        guard batch.dropped > 0 else { return }
        reason = "calls end faster than their lines can be written"
        meter.record { $0.lostInQueue += batch.dropped }
    }

    private mutating func appendClient(of call: LoggedCall) {
        let user = call.caller.user
        guard let remote = call.remote else { return AccessLogLine.appendClient(user, call.caller.address, to: &buffer) }
        // A proxy may pass on the calls of several users over one connection.
        if let known = clients[remote], known.user == user {
            buffer += known.text
            return
        }
        if clients.count >= Self.clientsMax { clients.removeAll(keepingCapacity: true) }
        var text: [UInt8] = []
        AccessLogLine.appendClient(user, remote.hostAndPort, to: &text)
        clients[remote] = (user, text)
        buffer += text
    }

    private mutating func flush() {
        if lines == 0 { return }
        defer {
            buffer.removeAll(keepingCapacity: true)
            lines = 0
        }
        if endsWithinLine {
            if let failure = writeBytes([UInt8(ascii: "\n")]) { return lost(lines, failure) }
            endsWithinLine = false
        }
        guard let failure = writeBytes(buffer) else { return meter.record { [lines] in $0.written += lines } }
        let taken = buffer.prefix(failure.writtenBytes)
        let written = UInt64(taken.count { $0 == UInt8(ascii: "\n") })
        if let last = taken.last { endsWithinLine = last != UInt8(ascii: "\n") }
        meter.record { $0.written += written }
        lost(lines - written, failure)
    }

    private mutating func lost(_ count: UInt64, _ failure: LogWriteFailure) {
        reason = failure.reason
        meter.record { $0.lostInFile += count }
    }

    /// The lost lines that have to be reported in the member's log now. The first ones are reported at once, and later ones at most
    /// once a minute, because each call can lose a line.
    /// - Parameter isLast: whether there is no later report.
    /// - Returns: how many lines were lost since the last report, and why. Nil if there is nothing to report.
    mutating func takeReport(now: Instant, isLast: Bool = false) -> (lost: UInt64, reason: String)? {
        let lost = meter.all.lost
        let before = reported?.lost ?? 0
        guard lost > before, isLast || reported.map({ now - $0.at >= Self.reportInterval }) ?? true else { return nil }
        reported = (lost, now)
        return (lost - before, reason)
    }
}
