// The member's logger for structured lines. It is thread-safe, and queues lines for the threads of its outputs. People and tools parse
// the lines, so they are encoded by hand in exactly zap's format.
//
// The levels panic and fatal only write a line, and flush. The caller decides whether to end the process. Whoever ends it without such a
// line must call `flush` or `close` first.
import Synchronization

package final class ServerLogger: Sendable {
    private let core: LogCore
    private let name: String
    private let context: [LogField]

    /// - Parameters:
    ///   - destinations: each of them gets every line.
    ///   - sampling: whether repeated messages are thinned out, see `LogSampler`.
    /// - Throws: if a file or the journal cannot be opened.
    package convenience init(
        level: LogLevel = .info,
        format: LogFormat = .json,
        destinations: [LogDestination] = [.standardError],
        sampling: Bool = true,
        clock: LogClock = .system
    ) throws(LogSetupError) {
        let core = LogCore(level: level, format: format, sampling: sampling, clock: clock)
        for destination in destinations { try core.open(destination) }
        self.init(core: core, name: "", context: [])
    }

    private init(core: LogCore, name: String, context: [LogField]) {
        self.core = core
        self.name = name
        self.context = context
    }

    /// The logger before any configuration is known: JSON to standard error from level info.
    package static func standard(clock: LogClock = .system) -> ServerLogger {
        let core = LogCore(level: .info, format: .json, sampling: true, clock: clock)
        core.add("stderr", .file(.standardError))
        return ServerLogger(core: core, name: "", context: [])
    }

    /// Returns a logger that writes `name` in the field `logger` of its lines. Nested names are joined by dots.
    package func named(_ name: String) -> ServerLogger {
        ServerLogger(core: core, name: self.name.isEmpty ? name : "\(self.name).\(name)", context: context)
    }

    /// Returns a logger that adds `fields` before those of each line.
    package func with(_ fields: [LogField]) -> ServerLogger {
        ServerLogger(core: core, name: name, context: context + fields)
    }

    /// The least severe level that is written. May be changed at any time, for all loggers derived from this one.
    package var level: LogLevel {
        get { core.level }
        set { core.level = newValue }
    }

    package func isEnabled(_ level: LogLevel) -> Bool { level >= core.level }

    /// Lets files take only errors while their disk has less free space than the reserve.
    package func keepFree(_ reserve: LogReserve) { for output in core.outputs { output.keepFree(reserve) } }

    package var outputs: [LogOutputStatus] { core.outputs.map(\.status) }

    /// Waits until the lines so far are written, for two seconds at most.
    package func flush() { LogOutput.flush(core.outputs) }

    /// Flushes and closes all destinations. Lines that are written later are lost.
    package func close() { core.close() }
}

extension ServerLogger {
    package func debug(
        _ message: @autoclosure () -> String,
        _ fields: @autoclosure () -> [LogField] = [],
        file: StaticString = #fileID,
        line: UInt = #line
    ) {
        log(.debug, message(), fields(), file: file, line: line)
    }

    package func info(
        _ message: @autoclosure () -> String,
        _ fields: @autoclosure () -> [LogField] = [],
        file: StaticString = #fileID,
        line: UInt = #line
    ) {
        log(.info, message(), fields(), file: file, line: line)
    }

    package func warn(
        _ message: @autoclosure () -> String,
        _ fields: @autoclosure () -> [LogField] = [],
        file: StaticString = #fileID,
        line: UInt = #line
    ) {
        log(.warn, message(), fields(), file: file, line: line)
    }

    package func error(
        _ message: @autoclosure () -> String,
        _ fields: @autoclosure () -> [LogField] = [],
        file: StaticString = #fileID,
        line: UInt = #line
    ) {
        log(.error, message(), fields(), file: file, line: line)
    }

    package func dpanic(
        _ message: @autoclosure () -> String,
        _ fields: @autoclosure () -> [LogField] = [],
        file: StaticString = #fileID,
        line: UInt = #line
    ) {
        log(.dpanic, message(), fields(), file: file, line: line)
    }

    package func panic(
        _ message: @autoclosure () -> String,
        _ fields: @autoclosure () -> [LogField] = [],
        file: StaticString = #fileID,
        line: UInt = #line
    ) {
        log(.panic, message(), fields(), file: file, line: line)
    }

    package func fatal(
        _ message: @autoclosure () -> String,
        _ fields: @autoclosure () -> [LogField] = [],
        file: StaticString = #fileID,
        line: UInt = #line
    ) {
        log(.fatal, message(), fields(), file: file, line: line)
    }

    /// Writes a line at `level`; message and fields are only built if the level is written.
    package func log(
        _ level: LogLevel,
        _ message: @autoclosure () -> String,
        _ fields: @autoclosure () -> [LogField] = [],
        file: StaticString = #fileID,
        line: UInt = #line
    ) {
        guard isEnabled(level) else { return }
        write(level, message(), caller: "\(file):\(line)", fields: fields())
    }

    /// Writes a line with an explicit `caller`, for lines that were created elsewhere.
    package func write(_ level: LogLevel, _ message: String, caller: String, fields: [LogField]) {
        guard isEnabled(level) else { return }
        core.write(
            level,
            message,
            loggerName: name,
            caller: caller,
            fields: (context + fields).map(\.masked)
        )
    }
}
