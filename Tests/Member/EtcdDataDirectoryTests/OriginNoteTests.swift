// The file `member/origin` as its first version was written.

import EtcdBase
import EtcdDataDirectory
import EtcdFileIO
import EtcdSimulatedDisk
import Testing

@Suite struct OriginNoteTests {
    @Test func version1StaysReadableAndFitsOnlyItsLog() throws {
        let recorded: Bytes = #"{"version":1,"cluster":"9","member":"1","origin":"abc","checksum":"c86310a252003ddd"}"#
        let (disk, directory) = (SimulatedDisk(seed: 1), DataDirectory("d"))
        func origin(cluster: ClusterID = 9, member: MemberID = 1) -> ClusterOrigin? {
            MemberDirectory(directory, disk)[.origin(cluster: cluster, member: member)]
        }
        for path in [directory.path, directory.member] { try disk.createDirectory(path, mode: 0o700) }
        try disk.replaceContents(of: "d/member/origin", with: recorded)
        #expect(origin() == ClusterOrigin(0xabc) && origin(cluster: 8) == nil && origin(member: 2) == nil)
        for offset in 0..<UInt64(recorded.count) {
            try disk.replaceContents(of: "d/member/origin", with: recorded)
            #expect(disk.flipBit(of: "d/member/origin", at: offset, bit: 0) && origin() == nil, "byte \(offset)")
        }
    }
}
