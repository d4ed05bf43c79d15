// The measurement of disk operations: each kind is counted in its own histogram.

import EtcdBase
import EtcdFileIO
import EtcdMetrics
import Foundation
import Testing

@testable import EtcdServer

@Suite("Disk metrics")
struct MeteredFileSystemTests {
    @Test("the WAL and snapshot files are measured, and the database shows its progress")
    func kinds() throws {
        let root = FileManager.default.temporaryDirectory.appendingPathComponent("meter-\(UUID().uuidString)").path
        defer { try? FileManager.default.removeItem(atPath: root) }
        let meter = DiskMeter()
        let files = MeteredFileSystem(meter: meter, walDirectory: root + "/wal", database: root + "/snap/db")
        for directory in ["/wal", "/snap"] { try files.createDirectory(root + directory, mode: 0o700) }
        let log = try files.open(root + "/wal/0.tmp", .createNew)
        try log.write(Bytes([1, 2, 3]), at: 0)
        try log.write([Bytes([1]), Bytes([2])], at: 3)
        try log.synchronizeData()
        let database = try files.open(root + "/snap/db", .createNew)
        #expect(meter.databaseProgressed.value == nil)
        try database.write(Bytes([1]), at: 0)
        #expect(exchange(&meter.databaseProgressed.value, with: nil) != nil)
        try database.synchronizeData()
        #expect(meter.databaseProgressed.value != nil)
        meter.begins()
        let snapshot = try files.open(root + "/snap/tmp-1.snap", .createNew)
        try snapshot.write(Bytes([1]), at: 0)
        try snapshot.synchronizeData()
        meter.received(finishing: 1_000_000, total: 2_000_000)
        let measurements = meter.all
        #expect(measurements.walWrite.count == 2)
        #expect(measurements.walSync.count == 1)
        #expect(measurements.snapshotMarshalling.count == 1)
        #expect(measurements.snapshotWrite.count == 1)
        #expect(measurements.snapshotTotal.count == 1)
        #expect(measurements.databaseSync.count == 1)
        #expect(measurements.databaseTotal.count == 1)
        #expect(try files.contents(of: root + "/wal/0.tmp").array == [1, 2, 3, 1, 2])
    }
}
