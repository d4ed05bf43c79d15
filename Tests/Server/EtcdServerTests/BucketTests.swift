// Writes backups to a bucket in memory, whose requests fail.

import EtcdBackup
import EtcdBase
import EtcdFileIO
import EtcdSimulatedDisk
import Synchronization
import Testing

@testable import EtcdBackupWriter

private func newestPlan(in bucket: MemoryBucket, key: BackupKey?) throws -> RestorePlan? {
    let backup = BackupDirectory(bucket, key: key)
    return try backup.answering {
        var catalog = try backup.catalog()
        let histories = backup.histories(in: catalog)
        guard histories.count == 1, catalog.damaged.isEmpty else { return nil }
        return try backup.checkedPlan(for: .newest, in: histories[0], &catalog).plan
    }
}

@Suite("Backups in a bucket")
struct BucketTests {
    /// Every step is followed by the loss of the machine: a copy of the bucket is then held against the figure.
    @Test(
        "the bucket restores what the member says it does, while requests fail and the member crashes",
        arguments: 1...16 as ClosedRange<UInt64>)
    func claims(seed: UInt64) throws {
        var random = SeededRandom(seed: seed)
        let site = try BucketSite(isSealed: seed % 2 == 0, kept: 1)
        let failing = Set((0..<300).map { _ in Int.random(in: 0..<6000, using: &random) })
        site.bucket.state.withLock { $0.fails = { failing.contains($0) } }
        var (isOpen, vouched, removed): (Bool, LogIndex?, Int) = (false, nil, 0)
        var states: [(time: Int64, index: LogIndex)] = []
        for _ in 1...300 {
            do {
                switch Int.random(in: 0..<40, using: &random) {
                case 0..<8: try site.write()
                case 8..<11 where isOpen && !site.uploader.hasSnapshot: states.append((try #require(try site.snapshot()), site.index))
                case 11:
                    site.restart()
                    isOpen = false
                case 12..<30: while try site.uploader.uploadLog(), Bool.random(using: &random) {}
                case 30..<35: _ = try site.uploader.uploadSnapshot()
                default: try site.prune { _ in removed += 1 }
                }
                if !isOpen { _ = try site.writer?.open() }
                isOpen = true
                if let time = try site.copyLog() { states.append((time, site.index)) }
            } catch is BucketError {} catch is BackupPostponed {} catch BackupError.bucket {}
            if let time = site.claim { vouched = max(vouched ?? 0, states.last { $0.time <= time }?.index ?? 0) }
            guard let vouched else { continue }
            let plan = try #require(try newestPlan(in: MemoryBucket(site.bucket.objects), key: site.key))
            try #require(plan.source != nil && plan.lastIndex >= vouched)
        }
        #expect(vouched ?? 0 > 10 && removed > 0)
    }

    @Test("whichever request fails, a plan, a start and a pruning fail with it, and nothing is concluded")
    func failedRequests() throws {
        let site = try BucketSite(isSealed: true)
        try site.backUp(files: 2)
        // A second chain, which has to be compared with the first.
        let other = BackedUpMember(
            source: BackupSource(clusterID: 7, memberID: 9), walDirectory: "wal", position: site.member.backedUp(wal: "wal").position,
            readDatabase: { nil }, history: { HistoryNote() })
        func start(_ member: BackedUpMember, _ bucket: MemoryBucket) throws -> (BackupWriter, BucketUploader) {
            let spool = "spool-\(UInt(bitPattern: ObjectIdentifier(bucket)))"
            try site.disk.removeTree(spool)
            let uploader = BucketUploader(bucket, spool: spool, in: site.disk, key: site.key, of: member.source, snapshotsKept: 0)
            let directory = BackupDirectory(spool, fileSystem: site.disk, key: site.key)
            let writer = BackupWriter(member, directory, in: site.disk, snapshotsKept: 0, bucket: uploader)
            _ = try writer.open()
            return (writer, uploader)
        }
        let (writer, uploader) = try start(other, site.bucket)
        try site.write()
        _ = (try writer.copyLog(), try writer.close(), writer.takeChanges(), try uploader.uploadLog())
        try site.backUpAgain()
        let operations: [(MemoryBucket) throws -> Void] = [
            { bucket in
                let plan = try newestPlan(in: bucket, key: site.key)
                #expect(plan?.lastIndex == site.index)
            },
            { _ = try start(site.member.backedUp(wal: "wal"), $0) },
            { bucket in
                let removed = try BackupDirectory(bucket, key: site.key).prune(keeping: 1, of: BackupSource(clusterID: 7, memberID: 8))
                #expect(!removed.isEmpty)
            },
        ]
        for operation in operations {
            let sound = MemoryBucket(site.bucket.objects)
            try operation(sound)
            for number in 1...sound.requests {
                let bucket = MemoryBucket(site.bucket.objects)
                bucket.state.withLock { $0.fails = { $0 == number } }
                #expect(throws: BackupError.bucket(BucketError("no answer"))) { try operation(bucket) }
                #expect(bucket.requests == number)
            }
        }
    }

    @Test("a write, an entry without a majority and a minute of silence each finish a file")
    func delays() throws {
        let site = try BucketSite()
        try site.backUp(files: 1)
        func secondsUntilUpload() throws -> Int {
            var seconds = 0
            while seconds < 200, try !site.uploader.uploadLog() { (_, seconds) = (try site.copyLog(), seconds + 1) }
            return seconds
        }
        try site.write()
        #expect(try secondsUntilUpload() == 6)
        #expect(try secondsUntilUpload() == 60)
        site.member.isCurrent(false)
        try site.write()
        #expect(try secondsUntilUpload() == 6)
    }

    @Test("a spool has one member, which also uploads what it has written under an earlier ID")
    func spoolOwner() throws {
        let site = try BucketSite()
        try site.backUp(files: 0)
        try site.write()
        _ = try site.copyLog()
        let spool = BackupDirectory("spool", fileSystem: site.disk)
        let successor = BackedUpMember(
            source: BackupSource(clusterID: 7, memberID: 9), walDirectory: "wal", position: { nil }, readDatabase: { nil }, history: { nil }
        )
        let writer = BackupWriter(successor, spool, in: site.disk, snapshotsKept: 0, bucket: site.uploader)
        #expect(throws: BackupInterruption.self) { try writer.open() }
        let uploader = site.uploader
        site.restart()
        #expect(throws: BackupPostponed.self) { try writer.open() }
        while try uploader.uploadLog() {}
        #expect(try newestPlan(in: site.bucket, key: nil)?.lastIndex == site.index && spool.files().isEmpty)
    }

    @Test("the files that another cluster has left in the spool are kept, and not uploaded")
    func earlierCluster() throws {
        let site = try BucketSite()
        try site.backUp(files: 0)
        try site.write()
        _ = try site.snapshot()
        let (uploaded, spooled) = (site.bucket.objects, try BackupDirectory("spool", fileSystem: site.disk).files().map(\.name))
        site.restart()
        let restored = BackedUpMember(
            source: BackupSource(clusterID: 70, memberID: 9), walDirectory: "wal", position: site.member.backedUp(wal: "wal").position,
            readDatabase: { nil }, history: { HistoryNote() })
        let spool = BackupDirectory("spool", fileSystem: site.disk)
        let writer = BackupWriter(restored, spool, in: site.disk, snapshotsKept: 0, bucket: site.uploader)
        _ = try writer.open()
        #expect(site.uploader.waitingCount == 0 && site.bucket.objects == uploaded && writer.earlierSpool == "spool/cluster-7")
        #expect(try spooled.count > 2 && BackupDirectory("spool/cluster-7", fileSystem: site.disk).files().map(\.name) == spooled)
    }

    @Test("a full spool takes no more of the log, which goes on when the bucket has caught up")
    func fullSpool() throws {
        let site = try BucketSite()
        try site.backUp(files: 1)
        var large = try #require(try BackupDirectory(site.bucket, key: nil).files().first)
        (large.folder, large.sizeBytes) = ("spool", BucketUploader.logBytesMax)
        site.uploader.add([large])
        try site.write()
        #expect(try site.copyLog() == nil)
        _ = try site.uploader.uploadLog()
        #expect(try site.copyLog() != nil)
    }

    @Test("the figure follows the log while a later snapshot waits")
    func overtaking() throws {
        let site = try BucketSite()
        try site.backUp(files: 1)
        #expect(site.claim != nil)
        _ = try site.snapshot()
        #expect(try site.uploader.uploadSnapshot() == nil)
        while try site.uploader.uploadLog() {}
        #expect(try site.copyLog() == site.claim && site.uploader.hasSnapshot)
    }

    @Test("a file that vanishes from the spool or from the bucket is found")
    func losses() throws {
        let site = try BucketSite()
        try site.backUp(files: 30)
        try site.uploader.check()
        try site.passMinute()
        func lost() throws -> String? {
            for _ in 1...4 {
                if let file = try site.writer?.lostFile(mayBeGone: { _ in false }) { return file.name.description }
                if let name = try site.passMinute() { return name }
            }
            return nil
        }
        #expect(try lost() == nil)
        for name in site.bucket.objects.keys.sorted().suffix(2) {
            let bytes = site.bucket.state.withLock { $0.objects.removeValue(forKey: name) }
            #expect(try lost() == name)
            site.bucket.state.withLock { $0.objects[name] = bytes }
        }
        try site.write()
        let before = site.claim
        while !site.uploader.hasLogs { _ = try site.copyLog() }
        let name = try #require(try site.disk.list("spool").first { $0.hasSuffix(".entries") })
        try site.disk.remove("spool/" + name)
        _ = (try site.uploader.uploadLog(), try site.copyLog())
        #expect(try site.claim == before && lost() == name)
    }

    @Test("a refused upload counts only if the bucket has the same bytes", arguments: [BucketError.Scope.object, .setup, .passing])
    func arrival(scope: BucketError.Scope) throws {
        let site = try BucketSite()
        try site.backUp(files: 0)
        while !site.uploader.hasLogs { _ = try site.copyLog() }
        let name = try #require(try site.disk.list("spool").first { $0.hasSuffix(".entries") })
        let bytes = try site.disk.contents(of: "spool/" + name)
        site.bucket.refuse { method, _ in method == "PUT" ? scope : nil }
        site.bucket.state.withLock { $0.objects[name] = Bytes(Array(bytes.array.reversed())) }
        for _ in 1...2 { #expect(throws: BucketError.self) { try site.uploader.uploadLog() } }
        site.bucket.state.withLock { $0.objects[name] = bytes }
        #expect(try site.uploader.uploadLog() && !site.uploader.hasLogs)
    }

    @Test("a member notices that it may not read, and replaces an archived snapshot")
    func reading() throws {
        let site = try BucketSite()
        try site.backUp(files: 1)
        #expect(try site.writer?.lostFile { _ in false } == nil)
        site.bucket.refuse { _, name in name.hasPrefix("snapshot-") ? .permission : nil }
        #expect(throws: BucketError.self) { try site.uploader.check() }
        site.bucket.refuse { _, _ in nil }
        try site.uploader.check()
        site.bucket.refuse { method, _ in method == "GET" ? .permission : nil }
        #expect(throws: BucketError.self) { try site.uploader.check() }
        #expect(throws: BackupError.self) { try BackupDirectory(site.bucket, key: nil).catalog() }
        site.bucket.refuse { _, name in name.hasPrefix("snapshot-") ? .object : nil }
        try site.uploader.check()
        #expect(try site.writer?.lostFile { _ in false }?.name.isSnapshot == true)
    }

    @Test("a full bucket is pruned after a restart, as far as its locks allow", arguments: [false, true])
    func fullBucket(isLocked: Bool) throws {
        let site = try BucketSite()
        try site.backUp(files: 2)
        for _ in 1...3 { try site.backUpAgain() }
        let before = site.bucket.objects.keys.sorted()
        site.bucket.refuse { $0 == "PUT" ? .setup : $0 == "DELETE" && isLocked && before.suffix(3).contains($1) ? .object : nil }
        site.kept = 2
        site.restart()
        #expect(throws: BackupPostponed.self) { try site.writer?.open() }
        #expect(throws: BucketError.self) { try site.uploader.uploadLog() }
        #expect(((try? site.prune { _ in }) == nil) == isLocked)
        let catalog = try BackupDirectory(site.bucket, key: nil).catalog()
        let ranges = try BackupDirectory(site.bucket, key: nil).restorableRanges(of: catalog.chains[0])
        #expect(catalog.chains[0].snapshots.count == (isLocked ? 3 : 2) && site.bucket.objects[before[0]] == nil)
        #expect(ranges.map(\.last.index) == [site.index])
    }

    @Test("nothing is pruned in favour of a snapshot that is damaged or withheld", arguments: [false, true])
    func unsoundSnapshot(isWithheld: Bool) throws {
        let site = try BucketSite(kept: 1)
        try site.backUp(files: 1)
        try site.backUpAgain()
        let newest = try #require(site.bucket.objects.keys.max())
        site.bucket.refuse { $0 == "PUT" ? .setup : isWithheld && $1 == newest ? .object : nil }
        if !isWithheld {
            site.bucket.state.withLock { $0.objects[newest] = $0.objects[newest].map { Bytes(Array($0.array.reversed())) } }
            site.restart()
            #expect(throws: BackupPostponed.self) { try site.writer?.open() }
            #expect(throws: BucketError.self) { try site.uploader.uploadLog() }
        }
        let before = site.bucket.requests
        try site.prune { Issue.record("removed \($0.name)") }
        #expect(site.bucket.requests > before)
    }

    @Test("an index saves a request for each file, costs only time if it is damaged, and goes with its files", arguments: [false, true])
    func indexes(isSealed: Bool) throws {
        let site = try BucketSite(isSealed: isSealed, kept: 1)
        try site.backUp(files: BucketIndex.filesMax)
        // The next process finds the files that lack an index.
        site.restart()
        while (try? site.writer?.open()) == nil { _ = try site.uploader.uploadLog() }
        #expect(try site.uploader.uploadIndex() && !site.uploader.uploadIndex())
        func read(_ objects: [String: Bytes]) throws -> (ends: [BackupPosition], requests: Int) {
            let bucket = MemoryBucket(objects)
            return (
                try BackupDirectory(bucket, key: site.key).catalog().chains.flatMap(\.files).flatMap { [$0.start, $0.end] }, bucket.requests
            )
        }
        var objects = site.bucket.objects
        let (indexed, name) = (try read(objects), try #require(objects.keys.first { $0.hasPrefix("index-") }))
        objects[name] = objects[name].map { Bytes($0.array.enumerated().map { $0 == 5000 ? $1 ^ 1 : $1 }) }
        let direct = try read(objects)
        #expect(indexed.ends == direct.ends && indexed.requests < 10 && direct.requests > BucketIndex.filesMax)
        for _ in 1...3 {
            try site.backUpAgain()
            try site.prune { _ in }
        }
        #expect(site.bucket.objects[name] == nil)
    }

    @Test("a recorded index of version 1 is read in place of its file")
    func recordedIndex() throws {
        let name = "log-0000000000000002-0000000000000002-1b4469840b4c089d.entries"
        let index = try #require(Base64.decode(recordedIndexText))
        let bucket = MemoryBucket(["index-0000000000000001.ends": index, name: Bytes(Array(repeating: 0, count: 334))])
        let chain = try #require(try BackupDirectory(bucket, key: nil).catalog().chains.first)
        #expect(chain.source == BackupSource(clusterID: 7, memberID: 8) && chain.end.index == 2 && bucket.requests == 2)
    }
}

private let recordedIndexText =
    "ZXRjZC1pZHgK1gIKPmxvZy0wMDAwMDAwMDAwMDAwMDAyLTAwMDAwMDAwMDAwMDAwMDItMWI0NDY5ODQwYjRjMDg5ZC5lbnRyaWVzEM4CGrEBZXRjZC1sb2egAAAA"
    + "AQgCEAcYCCIgG0RphAtMCJ1E8iKOQhpUqS5sJbrmino5Bv6AQSYcXggqIBtEaYQLTAidRPIijkIaVKkubCW65op6OQb+gEEmHF4IMAE4AUIKCICo1rkHEAEYAUou"
    + "CgoIgNCs8w4QARgBEiCK0Gbo75xKAUNYiHe2z/EH0gWv9PBkh6PVR/fET3eTzVIUCJ2RsNrAsJqiGxIICAEQ58H06xLdRaFXIl1UAAAABCc6Z41/Z6qIfWpeC5V7"
    + "hRCMDmQCeFqCIQnFxImoYtUBAgAAAAAAAAABAAAAAAAAAAC8oGUBAAAAAgAAAAAAAAACAAAAAAAAAABe0LIAAAAA09Z7/eV3WM2GhrN+"
