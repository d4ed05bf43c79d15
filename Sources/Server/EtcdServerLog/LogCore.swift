// The state that a logger shares with all loggers derived from it: the level, the sampler and the open destinations.
import Synchronization

final class LogCore: Sendable {
    private struct State {
        var outputs: [LogOutput] = []
        /// They promise not to block, and so need no thread.
        var functions: [@Sendable ([UInt8]) -> Void] = []
        var sampler: LogSampler?
        /// The time zone's offset, and the quarter hour for which it was looked up. Offsets only change at the start of a
        /// quarter hour, so it is looked up once in each.
        var offsetSeconds: Int64 = 0
        var offsetQuarter: Int64 = .min
    }

    private static let quarterHourNanoseconds: Int64 = 900 * 1_000_000_000

    private let threshold: Atomic<Int>
    private let format: LogFormat
    private let clock: LogClock
    private let state: Mutex<State>

    init(level: LogLevel, format: LogFormat, sampling: Bool, clock: LogClock) {
        threshold = Atomic(level.rawValue)
        self.format = format
        self.clock = clock
        state = Mutex(State(sampler: sampling ? LogSampler() : nil))
    }

    func open(_ destination: LogDestination) throws(LogSetupError) {
        switch destination {
        case .standardError: add("stderr", .file(.standardError))
        case .standardOutput: add("stdout", .file(.standardOutput))
        case .journal: add(LogDestination.journalOutput, .journal(try JournalWriter.open()))
        case .file(let path): add(path, try LogSink(path: path))
        case .rotatingFile(let path, let rotation): add(path, .rotating(RotatingLogFile(path: path, rotation: rotation)))
        case .custom(let function): state.withLock { $0.functions.append(function) }
        }
    }

    func add(_ name: String, _ sink: LogSink) {
        let output = LogOutput(name, sink, format: format, clock: clock)
        state.withLock { $0.outputs.append(output) }
    }

    var outputs: [LogOutput] { state.withLock { $0.outputs } }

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
            var bytes: [UInt8] = []
            LogEncoder.append(line, format: format, to: &bytes)
            for function in state.functions { function(bytes) }
            for output in state.outputs { output.add(LogOutput.Line(bytes: bytes, isError: level >= .error, time: now)) }
        }
        // The process is about to end.
        if level >= .panic { LogOutput.flush(outputs) }
    }

    func close() {
        let closed: [LogOutput] = state.withLock { state in
            state.functions = []
            return exchange(&state.outputs, with: [])
        }
        LogOutput.flush(closed, closing: true)
    }

    deinit {
        close()
    }
}
