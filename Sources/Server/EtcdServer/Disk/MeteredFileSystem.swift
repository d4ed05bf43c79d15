// The system's files, with a measurement of how long writes and syncs of the WAL and of snapshot files take, and of when the
// database has made progress. The modules that write these files have no clock.

import Dispatch
import EtcdBase
import EtcdFileIO
import EtcdMetrics
import EtcdThreads
import Synchronization

/// The measurements. Updated by the threads that use the disk, and read for the `/metrics` page.
final class DiskMeter: Sendable {
    struct Measurements: Sendable {
        // The histograms have etcd's buckets.
        var walWrite = Histogram(start: 0.001, factor: 2, count: 14)
        var walSync = Histogram(start: 0.001, factor: 2, count: 14)
        var snapshotMarshalling = Histogram(start: 0.001, factor: 2, count: 14)
        var snapshotWrite = Histogram(start: 0.001, factor: 2, count: 14)
        var snapshotTotal = Histogram(start: 0.001, factor: 2, count: 14)
        var databaseSync = Histogram(start: 0.001, factor: 2, count: 14)
        var databaseTotal = Histogram(start: 0.1, factor: 2, count: 10)
        /// When the WAL writer began its batch, or when the last disk operation ended. The time from then until a snapshot file is
        /// opened is measured as the encoding of the snapshot.
        fileprivate var idleSince: UInt64 = 0
    }

    private let measurements = Mutex(Measurements())

    /// The size of the rows that wait for the database, in bytes.
    let uncommittedBytes = Atomic(0)
    /// See `WriteAheadLog.needsSegment`.
    let needsSegment: Atomic<Bool> = Atomic(false)
    /// What the limit of memory leaves for files in a tmpfs.
    let memoryBytes: Atomic<Int> = Atomic(.max)
    /// When the last write or sync of the database ended.
    let databaseProgressed: SharedInstant = SharedInstant()

    /// All that was measured so far.
    var all: Measurements { measurements.withLock { $0 } }

    /// Called when the WAL writer begins a batch of requests.
    func begins() {
        let now = DispatchTime.now().uptimeNanoseconds
        measurements.withLock { $0.idleSince = now }
    }

    /// Called when a database from the leader is durable.
    /// - Parameters:
    ///   - finishing: nanoseconds of the last step, `SnapshotReceiver.finish`.
    ///   - total: nanoseconds from the beginning of the transfer.
    func received(finishing: UInt64, total: UInt64) {
        measurements.withLock { measurements in
            measurements.databaseSync.observe(Double(finishing) / 1e9)
            measurements.databaseTotal.observe(Double(total) / 1e9)
        }
    }

    fileprivate func wrote(_ kind: MeteredFile.Kind, _ seconds: Double) {
        if kind == .database { return databaseProgressed.value = HostClock.now() }
        measurements.withLock { measurements in
            // Writes to a snapshot file are part of the time that `synchronized` records.
            guard kind == .log else { return }
            measurements.walWrite.observe(seconds)
            measurements.idleSince = DispatchTime.now().uptimeNanoseconds
        }
    }

    fileprivate func synchronized(_ kind: MeteredFile.Kind, opened: UInt64, _ seconds: Double) {
        let now = DispatchTime.now().uptimeNanoseconds
        measurements.withLock { measurements in
            switch kind {
            case .log: measurements.walSync.observe(seconds)
            case .database: return databaseProgressed.value = HostClock.now()
            case .snapshot:
                let whole = Double(now - opened) / 1e9
                let before =
                    opened > measurements.idleSince && measurements.idleSince > 0 ? Double(opened - measurements.idleSince) / 1e9 : 0
                measurements.snapshotMarshalling.observe(before)
                measurements.snapshotWrite.observe(whole)
                measurements.snapshotTotal.observe(before + whole)
            }
            measurements.idleSince = now
        }
    }
}

struct MeteredFileSystem: FileSystemLayer {
    let meter: DiskMeter
    /// The directory of the WAL. Writes to its files are measured as writes to the WAL.
    let walDirectory: String
    /// The path of the database. The name of a defragmented file begins with it.
    let database: String
    let base: any FileSystem = POSIXFileSystem { work in if !startThreadIfPossible(named: "etcd-release", work) { work() } }

    init(meter: DiskMeter, walDirectory: String, database: String) {
        self.meter = meter
        self.walDirectory = walDirectory
        self.database = database
    }

    func open(_ path: String, _ options: OpenOptions) throws(FileError) -> any File {
        let file = try base.open(path, options)
        guard options.write else { return file }
        if path.hasPrefix(database) { return MeteredFile(file, .database, meter) }
        if path.hasSuffix(".snap") { return MeteredFile(file, .snapshot, meter) }
        return path.hasPrefix(walDirectory + "/") ? MeteredFile(file, .log, meter) : file
    }
}

private final class MeteredFile: FileLayer {
    enum Kind {
        case log
        case snapshot
        case database
    }

    let base: any File
    private let kind: Kind
    private let meter: DiskMeter
    private let opened = DispatchTime.now().uptimeNanoseconds

    init(_ base: any File, _ kind: Kind, _ meter: DiskMeter) {
        self.base = base
        self.kind = kind
        self.meter = meter
    }

    private func timed(_ body: () throws(FileError) -> Void) throws(FileError) -> Double {
        let begun = DispatchTime.now().uptimeNanoseconds
        try body()
        return Double(DispatchTime.now().uptimeNanoseconds - begun) / 1e9
    }

    func write(_ buffer: UnsafeRawBufferPointer, at offset: UInt64) throws(FileError) {
        meter.wrote(kind, try timed { () throws(FileError) in try base.write(buffer, at: offset) })
    }

    func write(_ pieces: [Bytes], at offset: UInt64) throws(FileError) {
        meter.wrote(kind, try timed { () throws(FileError) in try base.write(pieces, at: offset) })
    }

    func synchronizeData() throws(FileError) {
        meter.synchronized(kind, opened: opened, try timed { () throws(FileError) in try base.synchronizeData() })
    }
}
