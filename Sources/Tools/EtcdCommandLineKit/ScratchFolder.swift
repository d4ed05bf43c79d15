// A temporary folder for a database.

import EtcdBase
import EtcdFileIO

#if canImport(Glibc)
import Glibc
#elseif canImport(Musl)
import Musl
#endif

package var temporaryDirectory: String {
    // `getenv` returns a terminated string, and nothing in this program changes the environment while it is copied.
    let path: String = getenv("TMPDIR").map { String(cString: $0) } ?? ""
    return path.isEmpty ? "/tmp" : path
}

/// Runs `body` with the path of a new folder, which is removed afterwards, also after an interruption. Others can neither guess nor read
/// it, because it has the keys without encryption.
package func withScratchFolder<Result>(
    in parent: String, named name: String, exitCodes: (failed: Int32, interrupted: Int32) = (1, 1), _ body: (String) throws -> Result
) throws -> Result {
    let disk = POSIXFileSystem()
    let folder: String = "\(parent)/\(name)-\(hexadecimal(UInt64.random(in: 0 ... .max)))"
    let interruption: Interruption = Interruption(exitCode: exitCodes.interrupted) { try? disk.removeTree(folder) }
    defer { interruption.end() }
    do throws(FileError) {
        try disk.createDirectory(folder, mode: 0o700)
    } catch {
        throw CommandExit(exitCodes.failed, "\(error). Set TMPDIR to a directory with room for the database")
    }
    defer { try? disk.removeTree(folder) }
    return try body(folder)
}
