// A log file that is rotated when it reaches its size limit. The old file is renamed to `<name>-<time><extension>` in the same
// folder. Then old files beyond the limits of number and age are deleted and the others compressed, if the settings say so. The
// file is opened when the first line is written, as in the Go library whose settings etcd exposes.
import Dispatch
import EtcdGoCompatibility
import Glibc

package struct RotatingLogFile: Sendable {
    package let path: String
    let rotation: LogRotation
    private var file: LogFile?
    private var sizeInBytes: Int64 = 0
    private var hasCleanedUp = false
    /// Why the file could not be opened the last time.
    private var openFailure = ""

    package init(path: String, rotation: LogRotation) {
        self.path = path
        self.rotation = rotation
    }

    /// - Returns: nil if all bytes were written.
    @discardableResult
    package mutating func write(_ bytes: [UInt8], clock: LogClock, leaving reserve: LogReserve = LogReserve()) -> LogWriteFailure? {
        let count = Int64(bytes.count)
        if file == nil { openExisting(clock) }
        if let file, !reserve.allows(bytes.count, in: file) { return LogWriteFailure(writtenBytes: 0, reason: LogReserve.reason) }
        // A line that is larger than the limit is still written, into a file of its own: losing it would be worse.
        if file == nil || (sizeInBytes > 0 && sizeInBytes + count > rotation.maximumBytes) {
            rotate(clock: clock)
        }
        guard let file else { return LogWriteFailure(writtenBytes: 0, reason: openFailure) }
        let failure = file.write(bytes)
        sizeInBytes += failure.map { Int64($0.writtenBytes) } ?? count
        return failure
    }

    package mutating func close() {
        file?.close()
        file = nil
    }

    /// Closes the file if another program has renamed or deleted it, so that the next line goes into a new file.
    package mutating func closeIfMoved() {
        if let file, !file.isAt(path) { close() }
    }

    private mutating func open(mode: mode_t) {
        do throws(LogSetupError) {
            file = try LogFile.open(path: path, mode: mode)
        } catch {
            openFailure = error.description
        }
    }

    private mutating func openExisting(_ clock: LogClock) {
        createFolders()
        open(mode: LogFile.rotatedCreationMode)
        guard let file else { return }
        sizeInBytes = file.sizeInBytes
        // An earlier process may have ended before it compressed its old files.
        if rotation.compress, !hasCleanedUp { cleanUp(clock: clock) }
        hasCleanedUp = true
    }

    private mutating func rotate(clock: LogClock) {
        close()
        var mode = LogFile.rotatedCreationMode
        var status = stat()
        // A directory, or a device such as /dev/stdout, must keep its name.
        let hasPrevious = stat(path, &status) == 0 && status.st_mode & S_IFMT == S_IFREG && !path.hasPrefix("/dev/")
        if hasPrevious {
            mode = status.st_mode & 0o777
            _ = rename(path, backupPath(at: clock.now(), clock: clock))
        }
        createFolders()
        open(mode: mode)
        if hasPrevious { file?.inheritOwner(status) }
        sizeInBytes = file?.sizeInBytes ?? 0
        cleanUp(clock: clock)
    }

    /// Compressing takes seconds and must not block threads that write log lines.
    private static let cleanUpQueue = DispatchQueue(label: "etcd-old-logs", qos: .utility)

    private func cleanUp(clock: LogClock) {
        let dayNanoseconds: Int64 = 86_400 * 1_000_000_000
        let (span, overflow) = Int64(rotation.maximumAgeDays).multipliedReportingOverflow(by: dayNanoseconds)
        let oldest = rotation.maximumAgeDays > 0 && !overflow ? timeText(clock.now() &- span, clock: clock) : nil
        let files = oldFiles(oldest: oldest)
        guard rotation.compress else { return files.deleteSurplus() }
        Self.cleanUpQueue.async {
            files.deleteSurplus()
            files.compress()
        }
    }

    // MARK: Old files

    /// The paths of the old files, from the oldest to the newest.
    package var oldPaths: [String] { oldFiles(oldest: nil).paths }

    private func oldFiles(oldest: String?) -> OldLogFiles {
        let (prefix, suffix) = nameParts
        return OldLogFiles(folder: folder, prefix: prefix, suffix: suffix, countMax: rotation.maximumBackups, oldest: oldest)
    }

    private var folder: String {
        guard let slash = path.lastIndex(of: "/") else { return "." }
        return slash == path.startIndex ? "/" : String(path[..<slash])
    }

    /// The file's name without its extension and with a dash at the end, and the extension with its dot.
    private var nameParts: (prefix: String, suffix: String) {
        let name = path.split(separator: "/").last.map(String.init) ?? path
        guard let point = name.lastIndex(of: ".") else { return (name + "-", "") }
        return (name[..<point] + "-", String(name[point...]))
    }

    private func timeText(_ nanoseconds: Int64, clock: LogClock) -> String {
        let offset = rotation.localTime ? clock.offsetSeconds(nanoseconds / 1_000_000_000) : 0
        return CivilTime(nanoseconds: nanoseconds, offsetSeconds: offset).backupName
    }

    private func backupPath(at nanoseconds: Int64, clock: LogClock) -> String {
        let (prefix, suffix) = nameParts
        return "\(folder)/\(prefix)\(timeText(nanoseconds, clock: clock))\(suffix)"
    }

    private func createFolders() {
        var partial = folder.hasPrefix("/") ? "" : "."
        for component in folder.split(separator: "/") {
            partial += "/" + component
            _ = mkdir(partial, 0o755)
        }
    }
}
