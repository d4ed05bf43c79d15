// Runs `--backup-command` for each finished file, without waiting for it.

import EtcdBackup
import EtcdBackupWriter
import EtcdBase
import EtcdFileIO
import EtcdServerConfiguration
import EtcdServerLog
import EtcdThreads
import FoundationEssentials

/// Confined to the thread for backups, which calls `poll` several times a second while the command runs.
final class BackupCommandRunner: BackupCopier {
    /// The log gets so many bytes from the end of the command's standard error, where the cause of a failure usually is.
    private static let errorBytesMax = 4096

    private let command: BackupCommand
    /// The directory of the backups.
    private let directory: String
    private let fileSystem: any FileSystem
    private let logger: ServerLogger
    private let meter: BackupMeter
    private let process: BackupCommandProcess
    private(set) var record: CopyRecord
    private var queue = BackupCommandQueue()
    /// The file for which the command runs, and when it is ended.
    private var running: (name: String, deadline: Instant)?
    /// Without a pipe, the command writes to the member's standard error.
    private let errorPipe = OutputPipe()
    private var errorBytes: [UInt8] = []

    init(
        _ command: BackupCommand, directory: String, member: MemberID, in fileSystem: any FileSystem, _ process: BackupCommandProcess,
        _ logger: ServerLogger, _ meter: BackupMeter
    ) {
        record = CopyRecord(backup: directory, member: member, command: command.arguments(path: "%p", name: "%f"), in: fileSystem)
        self.command = command
        self.directory = directory
        self.process = process
        self.fileSystem = fileSystem
        self.logger = logger
        self.meter = meter
    }

    var isRunning: Bool { running != nil }

    /// Adds the finished files for which the command has not succeeded yet.
    /// - Parameters:
    ///   - needed: the files of this member's newest state. Another member's copy of these does not count.
    ///   - foreign: see `CopyRecord.load`.
    /// - Returns: false if the command is new, so that its destination needs a full snapshot.
    func resume(_ files: [BackupFile], needed: [BackupFile], foreign: () throws -> [BackupFileName]) throws -> Bool {
        var copied: Set<BackupFileName> = try record.load(foreign: foreign)
        let isKnown: Bool = try record.confirmCommand()
        if isKnown { copied.subtract(needed.map(\.name).filter { !record.has($0) }) }
        queue.add(files.map(\.name).filter { $0.isFinished && !copied.contains($0) }.map(\.description))
        return isKnown
    }

    /// Adds files that were finished just now. The command runs for them even if it has copied the same file before, as with the
    /// snapshot of an idle member: the destination may have expired the earlier one.
    func addFinished(_ files: [BackupFile]) {
        for file in files { record.remove(file.name) }
        queue.add(files.map(\.name.description))
        // Without the record, a restart only costs a further snapshot.
        if files.contains(where: \.name.isSnapshot) { try? record.noteSnapshot() }
    }

    /// Forgets files that were removed.
    func remove(_ names: [String]) {
        queue.remove(names)
        for name in names.compactMap(BackupFileName.init) { record.remove(name) }
    }

    /// Whether the command has the file, or is at work on it, and so may have moved it.
    func mayHaveMoved(_ name: BackupFileName) -> Bool { record.has(name) || running?.name == name.description }

    /// Looks whether the command has ended, and starts it for the next file.
    func poll(now: Instant) {
        defer { measure() }
        if let running {
            do {
                guard let status = try process.exitStatus() else {
                    readErrors()
                    if now >= running.deadline { process.terminate() }
                    return
                }
                if status == .exited(0) { succeeded(running.name) } else { failed(running.name, status.description, now) }
            } catch {
                failed(running.name, "\(error)", now)
            }
        }
        running = nil
        let (fileSystem, directory) = (fileSystem, directory)
        // If the disk does not say whether a file exists, the command finds out.
        let next = queue.next(now: now) { (try? fileSystem.exists("\(directory)/\($0)")) ?? true }
        if let next { start(next, now) }
    }

    private func measure() {
        let waiting = queue.names.count
        meter.record { measurements in
            measurements.waitingFiles = waiting
            if waiting == 0 { measurements.failing[.command] = nil }
        }
    }

    private func start(_ name: String, _ now: Instant) {
        let words = command.arguments(path: "\(directory)/\(name)", name: name)
        do {
            try process.start(words, environment: ProcessEnvironment.entries, errors: errorPipe)
            running = (name, now + BackupCommandQueue.timeout)
        } catch {
            failed(name, "\(error)", now)
        }
    }

    private func readErrors() { errorBytes = (errorBytes + (errorPipe?.take() ?? [])).suffix(Self.errorBytesMax) }

    /// The field for what the last command has written to standard error; none if it has written nothing.
    private func takeErrors() -> [LogField] {
        readErrors()
        while errorBytes.last == UInt8(ascii: "\n") { errorBytes.removeLast() }
        defer { errorBytes = [] }
        return errorBytes.isEmpty ? [] : [.string("stderr", String(decoding: errorBytes, as: UTF8.self))]
    }

    private func succeeded(_ name: String) {
        let errors = takeErrors()
        if !errors.isEmpty { logger.info("the backup command has copied a file", [.string("file", name)] + errors) }
        queue.succeeded(name)
        meter.record { $0.failing[.command] = nil }
        do throws(FileError) {
            if let name = BackupFileName(name) { try record.add(name) }
        } catch {
            logger.warn("the backup command will run again for a file after a restart", [.string("file", name), .error(error)])
        }
    }

    private func failed(_ name: String, _ reason: String, _ now: Instant) {
        readErrors()
        let said: String = String(decoding: errorBytes, as: UTF8.self).split(whereSeparator: \.isNewline).last.map { "; \($0)" } ?? ""
        meter.record { measurements in
            measurements.failures[.command, default: 0] += 1
            measurements.failing[.command] = "--backup-command: \(reason)\(said)"
        }
        let pause = queue.failed(now: now)
        let errors = takeErrors()
        logger.warn("the backup command failed", [.string("file", name), .error(reason), .duration("retry-after", pause)] + errors)
    }

    /// Runs the command for the waiting files until it fails or the time is up, and then ends it. After the next start of the member,
    /// it runs for the files that are left.
    func finish(by deadline: Instant) {
        queue.retryNow()
        poll(now: HostClock.now())
        while isRunning, HostClock.now() < deadline {
            sleepThread(.milliseconds(10))
            poll(now: HostClock.now())
        }
        process.end()
        process.wait()
        if queue.names.isEmpty { return }
        let errors = takeErrors()
        logger.warn("the backup command has not copied all files before the stop", [.strings("files", queue.names)] + errors)
    }
}
