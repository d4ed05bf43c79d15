// An open log file or standard stream. Each line is written with a single write(2), so that lines don't mix if several
// processes append to the same file.
import EtcdBase
import Glibc

struct LogFile: Sendable {
    /// Mode of a new file, as in Go's etcd. The umask decides whether others, such as log shippers, may read it.
    static let creationMode: mode_t = 0o666
    /// Mode of a new file that is rotated, as in Go's etcd.
    static let rotatedCreationMode: mode_t = 0o600

    let descriptor: Int32
    private let ownsDescriptor: Bool

    static let standardError = LogFile(descriptor: STDERR_FILENO, ownsDescriptor: false)
    static let standardOutput = LogFile(descriptor: STDOUT_FILENO, ownsDescriptor: false)

    private init(descriptor: Int32, ownsDescriptor: Bool) {
        self.descriptor = descriptor
        self.ownsDescriptor = ownsDescriptor
    }

    static func open(path: String, mode: mode_t) throws(LogSetupError) -> LogFile {
        let descriptor = Glibc.open(path, O_WRONLY | O_APPEND | O_CREAT | O_CLOEXEC, mode)
        if descriptor < 0 { throw LogSetupError("open \(path): \(systemText(errno))") }
        return LogFile(descriptor: descriptor, ownsDescriptor: true)
    }

    /// Gives the file the owner and group of the file that it replaces. If the process has no permission to do this, the file keeps
    /// the owner and group of the process.
    func inheritOwner(_ previous: stat) { _ = fchown(descriptor, previous.st_uid, previous.st_gid) }

    /// Writes all of `bytes`.
    /// - Returns: nil if all were written.
    @discardableResult
    func write(_ bytes: [UInt8]) -> LogWriteFailure? {
        bytes.withUnsafeBytes { buffer in
            var offset = 0
            while offset < buffer.count {
                let written = Glibc.write(descriptor, buffer.baseAddress.map { $0 + offset }, buffer.count - offset)
                if written > 0 {
                    offset += written
                } else if written < 0, errno == EINTR {
                    continue
                } else if written < 0, errno == EAGAIN {
                    // Another process that shares the stream has made it non-blocking.
                    var request = pollfd(fd: descriptor, events: Int16(POLLOUT), revents: 0)
                    _ = poll(&request, 1, -1)
                } else {
                    return LogWriteFailure(writtenBytes: offset, reason: systemText(errno))
                }
            }
            return nil
        }
    }

    var sizeInBytes: Int64 {
        var status = stat()
        return fstat(descriptor, &status) == 0 ? Int64(status.st_size) : 0
    }

    /// Whether `path` still names this file, and not a newer one or none.
    func isAt(_ path: String) -> Bool {
        var (own, named) = (stat(), stat())
        return fstat(descriptor, &own) == 0 && stat(path, &named) == 0 && own.st_dev == named.st_dev && own.st_ino == named.st_ino
    }

    func close() {
        if ownsDescriptor { _ = Glibc.close(descriptor) }
    }
}

/// The reason why a log file did not take all bytes.
package struct LogWriteFailure: Sendable, Equatable {
    /// How many of the bytes were written.
    package let writtenBytes: Int
    package let reason: String

    package init(writtenBytes: Int, reason: String) {
        self.writtenBytes = writtenBytes
        self.reason = reason
    }
}
