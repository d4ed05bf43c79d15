// Notices files that are gone or unreadable. Writes to a deleted file succeed, and a read of a bad sector in a mapping ends the process.

extension FileSystem {
    /// Whether the path no longer leads to the open file, or that has less than was written to it. An error proves nothing. The caller
    /// must be the file's only writer.
    package func hasLost(_ file: any File, at path: String, sizeMin: UInt64) -> Bool {
        do {
            // The next write gives an emptied file its size again, but not its header.
            guard try exists(path), try file.size() >= sizeMin, try file.read(count: 32, at: 0).contains(where: { $0 != 0 }) else {
                return true
            }
            let named: any File = try open(path, .read)
            defer { named.close() }
            return try named.identity() != file.identity()
        } catch {
            return false
        }
    }
}

extension DataDirectory {
    /// If the last process has left `readFailureMark`, reads the whole database without a mapping. The mark alone proves nothing: the
    /// file may have been replaced since.
    package func checkMarkedDatabase(_ files: any FileSystem) throws(FileError) {
        guard try files.exists(readFailureMark) else { return }
        if try files.exists(database) {
            let file: any File = try files.open(database, .read)
            defer { file.close() }
            let pieceBytes: Int = 1 << 20
            for offset in stride(from: 0, to: try file.size(), by: pieceBytes) { _ = try file.read(count: pieceBytes, at: offset) }
        }
        try files.remove(readFailureMark)
    }
}
