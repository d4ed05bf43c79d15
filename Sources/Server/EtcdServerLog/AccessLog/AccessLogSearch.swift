// Finds the lines of access logs that concern one key.

import CEtcdZlib
package import EtcdBase
import Glibc

/// Searches access logs for calls that may have changed a key.
package struct AccessLogSearch: Sendable {
    private let key: Bytes
    /// A line can only concern the key if it contains one of these texts. Parsing takes much longer than searching for them.
    private let needles: [[UInt8]]

    package init(key: Bytes) {
        self.key = key
        var text: [UInt8] = []
        KeyText.appendContent(of: LoggedKey(key).beginning, to: &text)
        // Logs of earlier releases have unescaped display controls.
        var escaped = text
        escaped.escapeDisplayControls(from: 0)
        needles = (escaped == text ? [text] : [text, escaped]) + ["\"end\":", "\"omitted_keys\":", "/LeaseRevoke"].map { Array($0.utf8) }
    }

    /// The line, if its call has changed keys, or may have done so, and the key may be one of them: it is named, or in a range, or
    /// the line omits some keys. A lease that was revoked may have had any keys.
    package func match(_ line: Bytes) -> AccessLogLine? {
        guard needles.contains(where: { line.contains($0) }), let call = AccessLogLine(line) else { return nil }
        if call.isLeaseRevocation || call.unlocks(key) { return call }
        guard call.hasChanges || call.isUnconfirmed else { return nil }
        return call.revokesLease || call.omittedKeys > 0 || call.write(of: key) != nil ? call : nil
    }

    /// Searches a log together with its old files, which may be compressed.
    /// - Returns: the matching lines, in the order of the files. A line may occur twice if the file is renamed at the same time.
    package func lines(in path: String) throws(LogSetupError) -> [AccessLogLine] {
        // This file is opened first, because a running member may rename it while the old ones are read.
        guard let newest = try Self.open(path) else { throw LogSetupError("open \(path): \(systemText(ENOENT))") }
        defer { gzclose(newest) }
        return try lines(inOld: RotatingLogFile(path: path, rotation: LogRotation()).oldPaths) + lines(in: newest, path)
    }

    /// Searches old files. A running member may have compressed or deleted some of them since their names were read.
    func lines(inOld paths: [String]) throws(LogSetupError) -> [AccessLogLine] {
        var found: [AccessLogLine] = []
        for path in paths {
            var file = try Self.open(path)
            if file == nil { file = try Self.open(path + OldLogFiles.compressedEnding) }
            guard let file else { continue }
            defer { gzclose(file) }
            found += try lines(in: file, path)
        }
        return found
    }

    /// Opens a file, which need not be compressed. Returns nil if there is none.
    private static func open(_ path: String) throws(LogSetupError) -> gzFile? {
        let descriptor = Glibc.open(path, O_RDONLY | O_CLOEXEC)
        if descriptor < 0 {
            if errno == ENOENT { return nil }
            throw LogSetupError("open \(path): \(systemText(errno))")
        }
        guard let file = gzdopen(descriptor, "rb") else {
            close(descriptor)
            throw LogSetupError("open \(path): out of memory")
        }
        return file
    }

    private func lines(in file: gzFile, _ path: String) throws(LogSetupError) -> [AccessLogLine] {
        var found: [AccessLogLine] = []
        var unread: [UInt8] = []
        var piece = [UInt8](repeating: 0, count: 1 << 20)
        while true {
            let count = piece.withUnsafeMutableBytes { gzread(file, $0.baseAddress, UInt32($0.count)) }
            guard count >= 0 else { throw LogSetupError("read \(path): the file is damaged") }
            if count == 0 { break }
            unread += piece[..<Int(count)]
            var begin = 0
            while let end = unread[begin...].firstIndex(of: UInt8(ascii: "\n")) {
                if let line = match(Bytes(storage: unread, lower: begin, upper: end)) { found.append(line) }
                begin = end + 1
            }
            unread.removeFirst(begin)
        }
        return found
    }
}

extension AccessLogLine {
    /// Whether the call has revoked a lease, and so deleted the keys of the lease.
    package var isLeaseRevocation: Bool { revokesLease && code == "OK" }

    fileprivate var revokesLease: Bool { lease != 0 && method.hasSuffix("/LeaseRevoke") }

    /// The codes of calls that have ended without a response from the cluster, which may have changed the keys nevertheless.
    package static let unconfirmedCodes = ["Canceled", "DeadlineExceeded", "Unavailable"]

    package var isUnconfirmed: Bool { !hasChanges && Self.unconfirmedCodes.contains(code) }

    /// Whether the call may have deleted `key` as that of a lock or a leader. Any key can be deleted this way, and the response does not
    /// say whether it existed.
    package func unlocks(_ key: Bytes) -> Bool {
        (code == "OK" || isUnconfirmed) && keys.contains { $0.operation == .unlock && $0.contains(key) }
    }

    /// The operation that has changed `key`; nil if there is none in the line. A deletion of a range is returned even if the key did
    /// not exist.
    package func change(of key: Bytes) -> AccessedKeys? { hasChanges ? write(of: key) : nil }

    /// The operation that changes `key`. Of several ones, the last one determines the result.
    fileprivate func write(of key: Bytes) -> AccessedKeys? {
        keys.last { ($0.operation == .put || $0.operation == .delete) && $0.contains(key) }
    }
}

extension Bytes {
    fileprivate func contains(_ needle: [UInt8]) -> Bool {
        guard let first = needle.first, needle.count <= count else { return false }
        return withUnsafeBytes { bytes in
            needle.withUnsafeBytes { needle in
                for begin in 0...(bytes.count - needle.count) where bytes[begin] == first {
                    let part = UnsafeRawBufferPointer(rebasing: bytes[begin..<begin + needle.count])
                    if compareBytes(part, needle) == 0 { return true }
                }
                return false
            }
        }
    }
}
