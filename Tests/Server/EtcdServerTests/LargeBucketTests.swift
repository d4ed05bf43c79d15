// What a member lists and notices in a bucket of many pages.

import EtcdBackup
import EtcdBase
import Synchronization
import Testing

@testable import EtcdBackupWriter

@Suite("A bucket of many pages")
struct LargeBucketTests {
    private static let pageSize = 24
    private let bucket = MemoryBucket()
    private let site: BucketSite
    private let other: BucketSite

    init() throws {
        site = try BucketSite(bucket, kept: 2)
        other = try BucketSite(bucket, id: 9)
        for member in [site, other] { try member.backUp(files: 0) }
        for _ in 1...100 { try write() }
        bucket.state.withLock { $0.pageSize = Self.pageSize }
        _ = try pages(inMinutes: 20)
        try #require(site.watch.verdict != nil && site.watch.verdict?.problem == nil)
    }

    private func write() throws {
        for member in [site, other] {
            try member.write()
            while !member.uploader.hasLogs { _ = try member.copyLog() }
            while try member.uploader.uploadLog() {}
        }
    }

    private func pages(inMinutes minutes: Int) throws -> Int {
        let before = bucket.state.withLock { $0.pages }
        for _ in 0..<minutes {
            try write()
            #expect(try site.passMinute() == nil)
        }
        return bucket.state.withLock { $0.pages } - before
    }

    private func snapshot(_ member: BucketSite) throws {
        _ = try member.snapshot()
        while try member.uploader.uploadLog() {}
        _ = try member.uploader.uploadSnapshot()
    }

    @Test("it lists eight pages in six minutes, also while another member adds and prunes snapshots")
    func routine() throws {
        #expect((12...16).contains(try pages(inMinutes: 12)))
        try snapshot(other)
        #expect(try pages(inMinutes: 6) <= 8)
        bucket.state.withLock { state in state.objects[state.objects.keys.max() ?? ""] = nil }
        #expect(try pages(inMinutes: 6) <= 8)
    }

    @Test("its own snapshot costs one whole listing, for the pruning and the verdict")
    func ownSnapshot() throws {
        try snapshot(site)
        let whole = bucket.objects.count / Self.pageSize + 1
        #expect((whole...whole + 9).contains(try pages(inMinutes: 6)))
    }

    @Test("the snapshot of a member that has gone its own way is noticed in a minute")
    func fork() throws {
        other.text = "another text"
        try write()
        try snapshot(other)
        try site.passMinute()
        #expect(site.watch.isForked)
    }

    @Test("so is that of another cluster, although its logs are on the first page")
    func stranger() throws {
        let stranger = try BucketSite(bucket, id: 10)
        stranger.text = "another text"
        try stranger.write()
        try stranger.backUp(files: 1)
        try site.passMinute()
        #expect(site.watch.verdict?.problem != nil)
    }

    @Test("a lost log is found at once at either end, and otherwise at a page in six minutes", arguments: [(0, 1), (60, 72), (119, 1)])
    func losses(position: Int, minutes: Int) throws {
        let needed = try #require(site.writer?.coverage.parts.map(\.file.name).filter { !$0.isSnapshot })
        let name = needed[position].description
        bucket.state.withLock { $0.objects[name] = nil }
        #expect(try (1...minutes).contains { _ in try site.passMinute() == name })
    }
}
