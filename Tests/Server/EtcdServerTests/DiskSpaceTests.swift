import Glibc
import Testing

@testable import EtcdServer

@Suite("The size of a disk")
struct DiskSpaceTests {
    @Test("counts of blocks whose bytes exceed 64 bits mean a very large disk", arguments: [false, true])
    func huge(hasRootReserve: Bool) {
        var disk = statvfs()
        (disk.f_frsize, disk.f_blocks, disk.f_bfree, disk.f_bavail) = (4096, .max, .max, .max)
        let space = DiskSpace(disk, hasRootReserve: hasRootReserve)
        #expect([space.total, space.free, space.usable].allSatisfy { (1 << 50..<1 << 62).contains($0) })
    }
}
