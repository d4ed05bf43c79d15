import EtcdBase
import Testing

@testable import EtcdLease

@Suite("Lessor")
struct LessorTests {
    let start = Instant(nanoseconds: 1_000_000_000)
    func after(_ seconds: Int) -> Instant { start + .seconds(seconds) }

    @Test("a short TTL is raised to the minimum, and a TTL that is too large or an ID in use is refused")
    func granting() throws {
        var lessor = Lessor(minimumTTL: 2)
        #expect(try lessor.grant(7, ttl: 1, now: start).grantedTTL == 2)
        #expect(try lessor.grant(8, ttl: -5, now: start).grantedTTL == 2)
        #expect(throws: LeaseError.exists) { try lessor.grant(7, ttl: 10, now: start) }
        #expect(throws: LeaseError.ttlTooLarge) { try lessor.grant(9, ttl: Lessor.ttlMax + 1, now: start) }
    }

    @Test("a primary never expires a lease early, and reports it again until it is revoked")
    func expiry() throws {
        var lessor = Lessor(minimumTTL: 2)
        lessor.promote(extension: .zero, now: start)
        _ = try lessor.grant(1, ttl: 5, now: start)
        _ = try lessor.grant(2, ttl: 3, now: start)
        #expect(lessor.expired(now: after(2), retryAfter: .seconds(7)) == [])
        #expect(lessor.expired(now: after(3), retryAfter: .seconds(7)) == [2])
        #expect(lessor.expired(now: after(4), retryAfter: .seconds(7)) == [])
        #expect(lessor.expired(now: after(10), retryAfter: .seconds(7)) == [1, 2])
        _ = try lessor.revoke(1)
        #expect(lessor.expired(now: after(30), retryAfter: .seconds(7)) == [2])
    }

    @Test("a pause extends the leases that had not expired, by its duration and up to their granted time")
    func pause() throws {
        var lessor = Lessor(minimumTTL: 2)
        lessor.promote(extension: .zero, now: start)
        for (id, ttl): (LeaseID, Int64) in [(1, 2), (2, 5), (3, 5)] { _ = try lessor.grant(id, ttl: ttl, now: start) }
        lessor.pause(since: after(3))
        lessor.pause(since: after(4))
        #expect(lessor.expired(now: after(20), retryAfter: .seconds(100)) == [1])
        #expect(throws: LeaseError.notFound) { try lessor.renew(1, now: after(20)) }
        #expect(try lessor.renew(3, now: after(20)) == 5)
        #expect(lessor.remainingTTL(2, now: after(20)) == 2)
        lessor.resume(now: after(30))
        let expired = (31...35).map { lessor.expired(now: after($0), retryAfter: .seconds(100)) }
        #expect(expired == [[], [2], [], [], [3]])
    }

    @Test("a paused lessor makes no checkpoint, for which renewals would have to wait", arguments: [false, true])
    func checkpointsInPause(isPaused: Bool) throws {
        var lessor = Lessor(minimumTTL: 2, checkpointInterval: .seconds(300))
        lessor.promote(extension: .zero, now: start)
        _ = try lessor.grant(1, ttl: 600, now: start)
        if isPaused { lessor.pause(since: after(290)) }
        #expect(lessor.dueCheckpoints(now: after(300)).isEmpty == isPaused)
    }

    /// A client can do this thousands of times a second, and choose any time to live.
    @Test("the deadlines of revoked leases don't accumulate")
    func revokedLeases() throws {
        var lessor = Lessor(minimumTTL: 2)
        lessor.promote(extension: .zero, now: start)
        _ = try lessor.grant(-1, ttl: 3, now: start)
        for number in 1...5000 {
            // One identifier is used again and again, the others only once.
            for id in [0x7fff_ffff, LeaseID(number)] {
                _ = try lessor.grant(id, ttl: 1000, now: start)
                _ = try lessor.revoke(id)
            }
        }
        #expect(lessor.deadlineCount < 1100)
        _ = try lessor.grant(1, ttl: 5, now: start)
        #expect(lessor.expired(now: after(5), retryAfter: .seconds(7)) == [-1, 1])
    }

    @Test("a renewal moves the deadline; an expired lease cannot be renewed")
    func renewal() throws {
        var lessor = Lessor(minimumTTL: 2)
        #expect(throws: LeaseError.notPrimary) { try lessor.renew(1, now: start) }
        lessor.promote(extension: .zero, now: start)
        _ = try lessor.grant(1, ttl: 5, now: start)
        #expect(try lessor.renew(1, now: after(4)) == 5)
        #expect(lessor.expired(now: after(8), retryAfter: .seconds(1)) == [])
        #expect(lessor.remainingTTL(1, now: after(6)) == 3)
        #expect(throws: LeaseError.notFound) { try lessor.renew(1, now: after(9)) }
        #expect(lessor.expired(now: after(9), retryAfter: .seconds(1)) == [1])
    }

    @Test("a new primary gives every lease its full time and the extension")
    func promotion() throws {
        var lessor = Lessor(minimumTTL: 2)
        _ = try lessor.grant(1, ttl: 5, now: start)
        lessor.load(Lease(id: 2, grantedTTL: 100, checkpointedTTL: 10))
        lessor.promote(extension: .seconds(1), now: after(60))
        #expect(lessor.expired(now: after(65), retryAfter: .seconds(1)) == [])
        #expect(lessor.expired(now: after(66), retryAfter: .seconds(100)) == [1])
        #expect(lessor.expired(now: after(71), retryAfter: .seconds(100)) == [2])
        lessor.demote()
        #expect(lessor.expired(now: after(1000), retryAfter: .seconds(1)) == [])
    }

    @Test("a lease from a release of etcd without a limit can have any time to live", arguments: [Lessor.ttlMax + 300_000_000, .max])
    func unlimitedTTL(ttl: Int64) throws {
        var lessor = Lessor(minimumTTL: 2, checkpointInterval: .seconds(10))
        lessor.load(Lease(id: 1, grantedTTL: ttl))
        lessor.load(Lease(id: 2, grantedTTL: 5, checkpointedTTL: ttl))
        lessor.promote(extension: .seconds(1), now: start)
        #expect(try lessor.renew(1, now: after(1)) == ttl)
        #expect(lessor.expired(now: after(1_000_000), retryAfter: .seconds(1)) == [])
        #expect(lessor.remainingTTL(1, now: after(1)) ?? 0 > Lessor.ttlMax)
        _ = lessor.dueCheckpoints(now: after(20))
    }

    @Test("a key belongs to one lease, and a revoked lease returns its keys in order")
    func keys() throws {
        var lessor = Lessor(minimumTTL: 2)
        _ = try lessor.grant(1, ttl: 5, now: start)
        lessor.attach("b", to: 1)
        lessor.attach("a", to: 1)
        lessor.attach("c", to: 1)
        lessor.detach("c")
        #expect(lessor.lease(of: "a") == 1)
        #expect(Set(try lessor.revoke(1).keys) == ["a", "b"])
        #expect(lessor.lease(of: "a") == nil)
        #expect(throws: LeaseError.notFound) { try lessor.revoke(1) }
    }

    @Test("while an entry is unfinished, each lease has the keys from before it")
    func unfinishedEntry() throws {
        var lessor = Lessor(minimumTTL: 2)
        for id in LeaseID(1)...2 { _ = try lessor.grant(id, ttl: 5, now: start) }
        for key in ["a", "b", "c"] as [Bytes] { lessor.attach(key, to: 1) }
        lessor.beginUnfinishedEntry()
        lessor.detach("a")
        lessor.detach("b")
        lessor.attach("b", to: 2)
        lessor.attach("d", to: 1)
        #expect(lessor.keys(of: 1).sorted() == ["a", "b", "c"] && lessor.keys(of: 2).isEmpty)
        #expect(lessor.lease(of: "b") == 2)
        lessor.endUnfinishedEntry()
        #expect(lessor.keys(of: 1).sorted() == ["c", "d"] && lessor.keys(of: 2) == ["b"])
    }

    @Test("keys are sorted in runs of any length", arguments: [1, 2, 7, 100, 1000])
    func sorting(run: Int) {
        let keys = Set((0..<300).map { Bytes("\($0 * 7919 % 1000)") })
        var set = SegmentedSet<Bytes>()
        for key in keys { set.insert(key) }
        var sorter = KeySorter(set)
        while !sorter.sort(run) {}
        var sorted: [Bytes] = []
        while let key = sorter.next() { sorted.append(key) }
        #expect(sorted == keys.sorted())
    }

    @Test("a lease can be restored from its row")
    func row() throws {
        let lease = Lease(id: -3, grantedTTL: 60, checkpointedTTL: 12)
        #expect(try Lease(row: lease.rowValue) == lease)
        #expect(Lease.rowKey(1) == [0, 0, 0, 0, 0, 0, 0, 1])
    }

    @Test("random grants, renewals, revocations and time steps have the same results as in a simple model")
    func model() throws {
        var random = SeededRandom(seed: 20)
        var lessor = Lessor(minimumTTL: 1)
        var deadlines: [LeaseID: Instant] = [:]
        var now = start
        lessor.promote(extension: .zero, now: now)
        for _ in 0..<5000 {
            let id = LeaseID.random(in: 1...40, using: &random)
            switch Int.random(in: 0..<4, using: &random) {
            case 0:
                let ttl = Int64.random(in: 1...20, using: &random)
                if (try? lessor.grant(id, ttl: ttl, now: now)) != nil { deadlines[id] = now + .seconds(ttl) }
            case 1:
                if let ttl = try? lessor.renew(id, now: now) { deadlines[id] = now + .seconds(ttl) }
            case 2:
                if (try? lessor.revoke(id)) != nil { deadlines[id] = nil }
            default:
                now = now + .seconds(Int.random(in: 0...3, using: &random))
                for id in lessor.expired(now: now, retryAfter: .zero) {
                    let deadline = try #require(deadlines[id])
                    #expect(deadline <= now)
                    _ = try lessor.revoke(id)
                    deadlines[id] = nil
                }
                #expect(deadlines.values.allSatisfy { $0 > now })
            }
        }
    }

    // MARK: Checkpoints

    @Test("a primary reports the remaining TTL once per interval, rounded up, and keeps its own deadline")
    func checkpoints() throws {
        var lessor = Lessor(minimumTTL: 2, checkpointInterval: .seconds(300))
        lessor.promote(extension: .zero, now: start)
        _ = try lessor.grant(1, ttl: 1000, now: start)
        _ = try lessor.grant(2, ttl: 300, now: start)
        #expect(lessor.dueCheckpoints(now: after(299)).isEmpty)
        let due = lessor.dueCheckpoints(now: after(300) + .milliseconds(1))
        #expect(due.map(\.id) == [1])
        #expect(due.map(\.remainingTTL) == [700])
        // The checkpoint is applied late. The primary's deadline does not move.
        #expect(lessor.checkpoint(1, remainingTTL: 700, now: after(310))?.checkpointedTTL == 700)
        #expect(lessor.remainingTTL(1, now: after(310)) == 690)
        #expect(lessor.dueCheckpoints(now: after(599)).isEmpty)
        #expect(lessor.dueCheckpoints(now: after(601)).map(\.remainingTTL) == [399])
        #expect(lessor.expired(now: after(999), retryAfter: .seconds(1)) == [2])
        #expect(lessor.expired(now: after(1000), retryAfter: .seconds(1)) == [1, 2])
    }

    @Test("without an interval there are no checkpoints")
    func noCheckpoints() throws {
        var lessor = Lessor(minimumTTL: 2)
        lessor.promote(extension: .zero, now: start)
        _ = try lessor.grant(1, ttl: 1000, now: start)
        #expect(lessor.dueCheckpoints(now: after(900)).isEmpty)
    }

    @Test("when checkpoints stop, leases that have one get their full time back")
    func stoppingCheckpoints() throws {
        var lessor = Lessor(minimumTTL: 2)
        lessor.promote(extension: .zero, now: start)
        for id in LeaseID(1)...2 { _ = try lessor.grant(id, ttl: 100, now: start) }
        lessor.setCheckpointInterval(.seconds(10), now: after(5))
        #expect(lessor.dueCheckpoints(now: after(14)).isEmpty)
        #expect(lessor.dueCheckpoints(now: after(15)).map(\.remainingTTL) == [85, 85])
        // The checkpoint of lease 2 is still under way, and lease 3 has none.
        _ = lessor.checkpoint(1, remainingTTL: 85, now: after(16))
        _ = try lessor.grant(3, ttl: 100, now: after(16))
        lessor.setCheckpointInterval(nil, now: after(17))
        let due = lessor.dueCheckpoints(now: after(17))
        #expect(due.map(\.id).sorted() == [1, 2])
        #expect(due.map(\.remainingTTL) == [0, 0])
        _ = lessor.checkpoint(2, remainingTTL: 85, now: after(18))
        for checkpoint in due { _ = lessor.checkpoint(checkpoint.id, remainingTTL: 0, now: after(18)) }
        for id in LeaseID(1)...3 { #expect(!lessor.hasCheckpoint(id)) }
        #expect(lessor.dueCheckpoints(now: after(90)).isEmpty)
    }

    @Test("a new primary that proposes no checkpoints ends those of the one before it")
    func checkpointsOfEarlierPrimary() throws {
        var lessor = Lessor(minimumTTL: 2)
        for id in LeaseID(1)...2 { _ = try lessor.grant(id, ttl: 1000, now: start) }
        _ = lessor.checkpoint(1, remainingTTL: 50, now: after(1))
        lessor.promote(extension: .zero, now: after(2))
        #expect(lessor.dueCheckpoints(now: after(3)).isEmpty)
        lessor.setCheckpointInterval(nil, now: after(4))
        let due = lessor.dueCheckpoints(now: after(4))
        #expect(due.map(\.id) == [1] && due.map(\.remainingTTL) == [0])
        lessor.setCheckpointInterval(nil, now: after(5))
        #expect(lessor.dueCheckpoints(now: after(5)).isEmpty)
    }

    @Test("a checkpoint with less than the remaining TTL is corrected, even if the primary proposes no others")
    func staleCheckpointWithoutInterval() throws {
        var lessor = Lessor(minimumTTL: 2)
        lessor.promote(extension: .zero, now: start)
        _ = try lessor.grant(1, ttl: 1000, now: start)
        _ = lessor.checkpoint(1, remainingTTL: 50, now: after(100))
        #expect(lessor.dueCheckpoints(now: after(100)).map(\.remainingTTL) == [0])
    }

    @Test("checkpoints are returned in batches")
    func checkpointBatches() throws {
        var lessor = Lessor(minimumTTL: 2, checkpointInterval: .seconds(10))
        lessor.promote(extension: .zero, now: start)
        for id in LeaseID(1)...2500 { _ = try lessor.grant(id, ttl: 100, now: start) }
        let batches = (0..<3).map { _ in lessor.dueCheckpoints(now: after(11)).count }
        #expect(batches == [1000, 1000, 500])
        #expect(lessor.dueCheckpoints(now: after(11)).isEmpty)
    }

    @Test("a renewal after a checkpoint, applied or under way, needs another checkpoint")
    func renewalAfterCheckpoint() throws {
        var lessor = Lessor(minimumTTL: 2, checkpointInterval: .seconds(10))
        lessor.promote(extension: .zero, now: start)
        _ = try lessor.grant(1, ttl: 100, now: start)
        _ = try lessor.renew(1, now: after(5))
        #expect(!lessor.hasCheckpoint(1))
        #expect(lessor.dueCheckpoints(now: after(10)).map(\.remainingTTL) == [95])
        // The checkpoint is under way. A client that is promised 100 seconds now must have them on the next primary, too.
        #expect(lessor.hasCheckpoint(1))
        _ = lessor.checkpoint(1, remainingTTL: 95, now: after(11))
        #expect(try lessor.renew(1, now: after(11)) == 100)
        #expect(lessor.hasCheckpoint(1))
        _ = lessor.checkpoint(1, remainingTTL: 0, now: after(12))
        #expect(!lessor.hasCheckpoint(1))
        lessor.demote()
        lessor.promote(extension: .seconds(1), now: after(20))
        #expect(lessor.remainingTTL(1, now: after(20)) == 101)
    }

    @Test("a primary that has lost its checkpoints in a restart ends those of the others at the first renewal")
    func forgottenCheckpoint() {
        var lessor = Lessor(minimumTTL: 2, checkpointInterval: .seconds(300))
        for (id, ttl) in [(1, 1000), (2, 100)] as [(LeaseID, Int64)] {
            var lease = Lease(id: id, grantedTTL: ttl)
            lease.mayLackCheckpoint = true
            lessor.load(lease)
        }
        #expect(lessor.hasCheckpoint(1) && !lessor.hasCheckpoint(2))
        // A member is down, so this primary proposes no checkpoints. The others still have those of the last one.
        lessor.setCheckpointInterval(nil, now: start)
        #expect(lessor.hasCheckpoint(1, earlierInterval: .seconds(300)) && !lessor.hasCheckpoint(2, earlierInterval: .seconds(300)))
        _ = lessor.checkpoint(1, remainingTTL: 0, now: start)
        #expect(!lessor.hasCheckpoint(1))
    }

    @Test("a checkpoint with less than the remaining TTL is corrected by another one")
    func staleCheckpoint() throws {
        var lessor = Lessor(minimumTTL: 2, checkpointInterval: .seconds(300))
        lessor.promote(extension: .zero, now: start)
        _ = try lessor.grant(1, ttl: 1000, now: start)
        _ = lessor.checkpoint(1, remainingTTL: 50, now: after(100))
        #expect(lessor.dueCheckpoints(now: after(100)).map(\.remainingTTL) == [900])
        _ = lessor.checkpoint(1, remainingTTL: 900, now: after(101))
        _ = try lessor.renew(1, now: after(102))
        _ = lessor.checkpoint(1, remainingTTL: 50, now: after(102))
        #expect(lessor.dueCheckpoints(now: after(102)).map(\.remainingTTL) == [0])
    }

    @Test(
        "random checkpoints, renewals and changes of the primary never end a lease before the time promised to its client"
    )
    func checkpointModel() throws {
        for seed in UInt64(1)...20 {
            var random = SeededRandom(seed: seed)
            // Two members with the same log. Both apply its entries late.
            var members = [
                Lessor(minimumTTL: 1, checkpointInterval: .seconds(7)),
                Lessor(minimumTTL: 1, checkpointInterval: .seconds(7)),
            ]
            var log: [(id: LeaseID, remainingTTL: Int64, promise: Instant?)] = []
            var promised: [LeaseID: Instant] = [:]
            var (now, primary) = (start, 0)
            members[primary].promote(extension: .zero, now: now)
            func applyAll() {
                for entry in log {
                    for index in members.indices {
                        _ = members[index].checkpoint(entry.id, remainingTTL: entry.remainingTTL, now: now)
                    }
                    if let promise = entry.promise { promised[entry.id] = promise }
                }
                log = []
            }
            for id in LeaseID(1)...5 {
                let ttl = Int64.random(in: 5...60, using: &random)
                for index in members.indices { _ = try members[index].grant(id, ttl: ttl, now: now) }
                promised[id] = now + .seconds(ttl)
            }
            for _ in 0..<3000 {
                switch Int.random(in: 0..<8, using: &random) {
                case 0..<2: log += members[primary].dueCheckpoints(now: now).map { ($0.id, $0.remainingTTL, nil) }
                case 2..<4:
                    let id = LeaseID.random(in: 1...5, using: &random)
                    guard let ttl = try? members[primary].renew(id, now: now) else { break }
                    if members[primary].hasCheckpoint(id) {
                        log.append((id, 0, now + .seconds(ttl)))
                    } else {
                        promised[id] = now + .seconds(ttl)
                    }
                case 4: applyAll()
                case 6 where Int.random(in: 0..<10, using: &random) == 0:
                    members[primary].setCheckpointInterval(Bool.random(using: &random) ? .seconds(7) : nil, now: now)
                case 5 where Int.random(in: 0..<10, using: &random) == 0:
                    // Uncommitted entries are lost with their primary.
                    if Bool.random(using: &random) { applyAll() } else { log = [] }
                    members[primary].demote()
                    primary = 1 - primary
                    members[primary].promote(extension: .seconds(1), now: now)
                default:
                    now = now + .milliseconds(Int.random(in: 0...900, using: &random))
                    for id in members[primary].expired(now: now, retryAfter: .zero) {
                        #expect((promised[id] ?? start) <= now, "seed \(seed): lease \(id) ends early")
                        applyAll()
                        let ttl = Int64.random(in: 5...60, using: &random)
                        for index in members.indices {
                            _ = try members[index].revoke(id)
                            _ = try members[index].grant(id, ttl: ttl, now: now)
                        }
                        promised[id] = now + .seconds(ttl)
                    }
                }
            }
        }
    }
}
