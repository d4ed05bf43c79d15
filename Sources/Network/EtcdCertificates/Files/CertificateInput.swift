// Reads the files of TLS. A path may also name a pipe, as in `--cacert <(kubectl get secret …)`.

import EtcdBase
import Synchronization

#if canImport(Glibc)
import Glibc
#elseif canImport(Musl)
import Musl
#elseif canImport(Darwin)
import Darwin
#endif

package enum CertificateInput {
    /// Far more than any bundle has. A device such as /dev/zero never ends.
    private static let pipeBytesMax: Int = 16 << 20
    /// What each pipe has given, by its device and number. A pipe gives that only once, but new connections read their files again.
    private static let pipes: Mutex<[[UInt64]: [UInt8]]> = Mutex([:])

    /// - Throws: Go's message for a file that cannot be read.
    package static func read(_ path: String) throws(CertificateError) -> [UInt8] {
        var status: stat = stat()
        guard stat(path, &status) == 0 else { throw failure("open", path) }
        if status.st_mode & S_IFMT == S_IFREG { return try read(path, bytesMax: .max) }
        let identity: [UInt64] = [UInt64(truncatingIfNeeded: status.st_dev), UInt64(status.st_ino)]
        return try pipes.withLock { (pipes) throws(CertificateError) in
            let content: [UInt8] = if let known = pipes[identity] { known } else { try read(path, bytesMax: pipeBytesMax) }
            pipes[identity] = content
            return content
        }
    }

    private static func read(_ path: String, bytesMax: Int) throws(CertificateError) -> [UInt8] {
        // With "e", no command that another thread starts inherits the file.
        guard let file = fopen(path, "re") else { throw failure("open", path) }
        defer { fclose(file) }
        var (content, chunk): ([UInt8], [UInt8]) = ([], [UInt8](repeating: 0, count: 16 << 10))
        while feof(file) == 0 {
            clearerr(file)
            // `fread` writes at most `chunk.count` bytes, and returns their number.
            let count: Int = Int(fread(&chunk, 1, chunk.count, file))
            if ferror(file) != 0, errno != EINTR { throw failure("read", path) }
            content += chunk[..<count]
            if content.count > bytesMax { throw CertificateError("read \(path): it has more than \(bytesMax >> 20) MiB") }
        }
        return content
    }

    private static func failure(_ call: String, _ path: String) -> CertificateError {
        let reason: String = systemText(errno)
        return CertificateError("\(call) \(path): \(reason)")
    }
}
