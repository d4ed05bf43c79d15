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
