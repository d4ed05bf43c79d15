// A small file in `member` with a version and a checksum. Go etcd and earlier releases ignore it.

package import EtcdBase
package import EtcdFileIO

/// All functions block.
package struct CheckedNote {
    private static let version: UInt64 = 1

    private let path: String
    private let directory: DataDirectory
    private let files: any FileSystem

    package init(_ path: KeyPath<DataDirectory, String>, in directory: DataDirectory, _ files: any FileSystem) {
        (self.path, self.directory, self.files) = (directory[keyPath: path], directory, files)
    }

    package var exists: Bool { get throws(FileError) { try files.exists(path) } }

    /// Nil if the file is missing, damaged, or of another version.
    package var contents: JSONValue? {
        guard let bytes = try? files.contents(of: path), let note = (try? JSONValue(parsing: bytes))?["note"], bytes == encoded(note)
        else { return nil }
        return note
    }

    /// A crash leaves the old note or the new one.
    /// - Parameter note: nil removes the file.
    package func write(_ note: JSONValue?) throws(FileError) {
        guard let note else { return try directory.remove(note: path, files) }
        try files.createDirectory(directory.member, mode: 0o700)
        try files.syncDirectory(directory.path)
        try files.replaceContents(of: path, with: encoded(note))
    }

    private func encoded(_ note: JSONValue) -> Bytes {
        var sum: SetSum = SetSum()
        for (position, byte) in note.encoded.enumerated() { sum.insert(UInt64(position), UInt64(byte)) }
        return Bytes(
            JSONValue.object(["version": .unsigned(Self.version), "note": note, "checksum": .string(hexadecimal(sum.value))]).encoded)
    }
}
