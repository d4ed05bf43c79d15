// An open file, stream or journal. Writing to it can block for any time, so only the thread of its `LogOutput` does that.

import EtcdGoCompatibility

enum LogSink: Sendable {
    case file(LogFile)
    case rotating(RotatingLogFile)
    case journal(JournalWriter)

    init(path: String) throws(LogSetupError) {
        do throws(LogSetupError) {
            self = .file(try LogFile.open(path: path, mode: LogFile.creationMode))
        } catch {
            throw LogSetupError("open sink \(goQuoted(path)): \(error.description)")
        }
    }

    /// - Returns: nil if the line was written.
    mutating func write(_ bytes: [UInt8], clock: LogClock, leaving reserve: LogReserve) -> LogWriteFailure? {
        switch self {
        case .file(let file):
            guard reserve.allows(bytes.count, in: file) else { return LogWriteFailure(writtenBytes: 0, reason: LogReserve.reason) }
            return file.write(bytes)
        case .journal(let journal): return journal.write(bytes)
        case .rotating(var file):
            defer { self = .rotating(file) }
            return file.write(bytes, clock: clock, leaving: reserve)
        }
    }

    func close() {
        switch self {
        case .file(let file): file.close()
        case .journal(let journal): journal.close()
        case .rotating(var file): file.close()
        }
    }
}
