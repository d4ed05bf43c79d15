// The file `member/origin` as its first version was written.

import EtcdBase
import EtcdFileIO
import EtcdReplica
import EtcdSimulatedDisk
import Testing

@Suite struct OriginNoteTests {
    @Test func version1StaysReadableAndFitsOnlyItsLog() throws {
        let recorded: Bytes = #"{"version":1,"cluster":"9","member":"1","origin":"abc","checksum":"c86310a252003ddd"}"#
        let (disk, directory) = (SimulatedDisk(seed: 1), DataDirectory("d"))
        func origin(cluster: ClusterID = 9, member: MemberID = 1) -> ClusterOrigin? {
            OriginNote(directory, disk, cluster: cluster, member: member).origin
        }
        for path in [directory.path, directory.member] { try disk.createDirectory(path, mode: 0o700) }
        try disk.replaceContents(of: directory.originNote, with: recorded)
        #expect(origin() == ClusterOrigin(0xabc) && origin(cluster: 8) == nil && origin(member: 2) == nil)
        for offset in 0..<UInt64(recorded.count) {
            try disk.replaceContents(of: directory.originNote, with: recorded)
            #expect(disk.flipBit(of: directory.originNote, at: offset, bit: 0) && origin() == nil, "byte \(offset)")
        }
    }
}
