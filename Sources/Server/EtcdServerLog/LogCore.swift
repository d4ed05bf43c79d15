// The state that a logger shares with all loggers derived from it: the level, the sampler and the open destinations.
import EtcdGoCompatibility
import Synchronization

final class LogCore: Sendable {
    private struct State {
        var sinks: [LogSink]
        var sampler: LogSampler?
        /// The encoded line. The buffer is reused for each line, so that steady logging does not allocate.
        var buffer: [UInt8] = []
        /// The time zone's offset, and the quarter hour for which it was looked up. Offsets only change at the start of a
        /// quarter hour, so it is looked up once in each.
        var offsetSeconds: Int64 = 0
        var offsetQuarter: Int64 = .min
        var reserve = LogReserve()
        /// The positions of the sinks that leave out lines because of the reserve.
        var fullSinks: Set<Int> = []
    }

    private static let quarterHourNanoseconds: Int64 = 900 * 1_000_000_000

    private let threshold: Atomic<Int>
    private let format: LogFormat
    private let clock: LogClock
    private let state: Mutex<State>

    init(level: LogLevel, format: LogFormat, sinks: [LogSink], sampling: Bool, clock: LogClock) {
        threshold = Atomic(level.rawValue)
        self.format = format
        self.clock = clock
        state = Mutex(State(sinks: sinks, sampler: sampling ? LogSampler() : nil))
    }

    var level: LogLevel {
        get { LogLevel(rawValue: threshold.load(ordering: .relaxed)) ?? .info }
        set { threshold.store(newValue.rawValue, ordering: .relaxed) }
    }

    func write(_ level: LogLevel, _ message: String, loggerName: String, caller: String, fields: [LogField]) {
        state.withLock { state in
            // The clock is read under the lock, so that lines are written in the order of their time stamps.
            let now = clock.now()
            guard state.sampler?.admits(message, level: level, now: now) ?? true else { return }
            let quarter = now / Self.quarterHourNanoseconds
            if quarter != state.offsetQuarter {
                state.offsetQuarter = quarter
                state.offsetSeconds = clock.offsetSeconds(now / 1_000_000_000)
            }
            let line = LogLine(
                level: level,
                time: now,
                offsetSeconds: state.offsetSeconds,
                loggerName: loggerName,
                caller: caller,
                message: message,
                fields: fields
            )
            state.buffer.removeAll(keepingCapacity: true)
            LogEncoder.append(line, format: format, to: &state.buffer)
            for index in state.sinks.indices { write(line, toSink: index, &state) }
        }
    }

    /// Writes the encoded line, unless the sink's disk is nearly full. The first line that is left out is replaced by a warning.
    private func write(_ line: LogLine, toSink index: Int, _ state: inout State) {
        // Errors are rare, and may tell why the member ends.
        let isError = line.level >= .error
        if state.sinks[index].write(state.buffer, clock: clock, leaving: isError ? LogReserve() : state.reserve) {
            if !isError { state.fullSinks.remove(index) }
        } else if state.fullSinks.insert(index).inserted {
            var (warning, encoded) = (line, [UInt8]())
            (warning.level, warning.caller) = (.warn, "\(#fileID):\(#line)")
            (warning.message, warning.fields) = ("logging only errors until the disk has space", [.error(LogReserve.reason)])
            LogEncoder.append(warning, format: format, to: &encoded)
            _ = state.sinks[index].write(encoded, clock: clock, leaving: LogReserve())
        }
    }

    func keepFree(_ reserve: LogReserve) { state.withLock { $0.reserve = reserve } }

    func close() {
        state.withLock { state in
            for index in state.sinks.indices { state.sinks[index].close() }
            state.sinks = []
        }
    }

    deinit {
        close()
    }
}

/// An open destination of log lines.
enum LogSink: Sendable {
    case file(LogFile)
    case rotating(RotatingLogFile)
    case journal(JournalWriter)
    case custom(@Sendable ([UInt8]) -> Void)

    init(_ destination: LogDestination) throws(LogSetupError) {
        switch destination {
        case .standardError: self = .file(.standardError)
        case .standardOutput: self = .file(.standardOutput)
        case .journal: self = .journal(try JournalWriter.open())
        case .file(let path):
            do throws(LogSetupError) {
                self = .file(try LogFile.open(path: path, mode: LogFile.creationMode))
            } catch {
                throw LogSetupError("open sink \(goQuoted(path)): \(error.description)")
            }
        case .rotatingFile(let path, let rotation):
            self = .rotating(RotatingLogFile(path: path, rotation: rotation))
        case .custom(let body): self = .custom(body)
        }
    }

    /// - Returns: false if the line is left out because of the reserve.
    mutating func write(_ bytes: [UInt8], clock: LogClock, leaving reserve: LogReserve) -> Bool {
        switch self {
        case .file(let file):
            guard reserve.allows(bytes.count, in: file) else { return false }
            file.write(bytes)
        case .custom(let body): body(bytes)
        case .journal(let journal): journal.write(bytes)
        case .rotating(var file):
            defer { self = .rotating(file) }
            return file.write(bytes, clock: clock, leaving: reserve)?.reason != LogReserve.reason
        }
        return true
    }

    mutating func close() {
        switch self {
        case .file(let file): file.close()
        case .custom: break
        case .journal(let journal): journal.close()
        case .rotating(var file):
            file.close()
            self = .rotating(file)
        }
    }
}
