// The file `member/origin`. It names the IDs of its log, because a start on another log may find it. Go etcd ignores it.

package import EtcdBase
package import EtcdFileIO

/// All functions block.
package struct OriginNote {
    private static let version: UInt64 = 1

    private let directory: DataDirectory
    private let files: any FileSystem
    private let cluster: ClusterID
    private let member: MemberID

    package init(_ directory: DataDirectory, _ files: any FileSystem, cluster: ClusterID, member: MemberID) {
        (self.directory, self.files, self.cluster, self.member) = (directory, files, cluster, member)
    }

    /// Nil if the file is missing, damaged, or of another log or version. A wrong origin would shut a sound member out.
    package var origin: ClusterOrigin? {
        guard let contents = try? files.contents(of: directory.originNote),
            let origin = ClusterOrigin(text: (try? JSONValue(parsing: contents))?["origin"]?.string), contents == encoded(origin)
        else { return nil }
        return origin
    }

    /// - Parameter origin: nil removes the file.
    package func write(_ origin: ClusterOrigin?) throws(FileError) {
        guard let origin else { return try directory.remove(note: directory.originNote, files) }
        try files.replaceContents(of: directory.originNote, with: encoded(origin))
    }

    private func encoded(_ origin: ClusterOrigin) -> Bytes {
        var sum: SetSum = SetSum()
        sum.insert(origin.value, Self.version)
        let json: JSONValue = .object([
            "version": .unsigned(Self.version), "cluster": .string(hexadecimal(cluster)), "member": .string(hexadecimal(member)),
            "origin": .string(origin.description), "checksum": .string(hexadecimal(sum.value)),
        ])
        return Bytes(json.encoded)
    }
}
