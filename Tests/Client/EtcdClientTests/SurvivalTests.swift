// Tests with real processes that the client survives failures: a killed member, a new leader, changed endpoints, an expired
// token, and a compaction during a watch. `ETCD_UNDER_TEST` names the program.

import Foundation
import Synchronization
import Testing

@testable import EtcdClient

/// Writes one key after the other until it is stopped. Records which writes were acknowledged, and which have an unknown
/// result.
private final class Writer: Sendable {
    private struct State {
        var acknowledged: [String: Int64] = [:]
        var unknown: Set<String> = []
        var isOver = false
    }
    private let state = Mutex(State())
    private let task: Slot<Task<Void, Never>> = Slot()

    init(_ client: Client, prefix: String) {
        task.value = Task { [self] in
            var number = 0
            while !state.withLock({ $0.isOver }) {
                let key = "\(prefix)\(number)"
                do {
                    let revision = try await client.put(key, "value").header.revision
                    state.withLock { $0.acknowledged[key] = revision }
                } catch {
                    state.withLock { _ = $0.unknown.insert(key) }
                }
                number += 1
                try? await Task.sleep(for: .milliseconds(2))
            }
        }
    }

    var count: Int { state.withLock { $0.acknowledged.count } }

    /// Waits for `count` more acknowledged writes.
    func waitForWrites(_ count: Int) async throws {
        let goal = self.count + count
        let deadline = ContinuousClock.now + .seconds(60)
        while self.count < goal {
            try #require(ContinuousClock.now < deadline, "writes no longer get through")
            try await Task.sleep(for: .milliseconds(10))
        }
    }

    func stop() async -> (acknowledged: [String: Int64], unknown: Set<String>) {
        state.withLock { $0.isOver = true }
        await task.value?.value
        return state.withLock { ($0.acknowledged, $0.unknown) }
    }
}

/// Reads a watch and records every event.
private final class Reader: Sendable {
    private let events = Mutex<[(key: String, revision: Int64)]>([])
    private let task: Slot<Task<Void, Never>> = Slot()

    init(_ watch: WatchSequence) {
        task.value = Task { [self] in
            do {
                for try await event in watch {
                    events.withLock { $0.append((event.pair.name, event.pair.modRevision)) }
                }
            } catch { Issue.record("the watch ended: \(error)") }
        }
    }

    func waitFor(_ key: String) async throws -> [(key: String, revision: Int64)] {
        let deadline = ContinuousClock.now + .seconds(60)
        while !events.withLock({ $0.contains { $0.key == key } }) {
            try #require(ContinuousClock.now < deadline, "the watch no longer gets events")
            try await Task.sleep(for: .milliseconds(10))
        }
        task.value?.cancel()
        return events.withLock { $0 }
    }
}

@Suite("Survival with real members", .serialized, .timeLimit(.minutes(3)), .enabled(if: RealMember.program != nil))
struct SurvivalTests {
    /// Checks that the watch delivered every acknowledged write once, at its revision and in order, and no keys that were
    /// not written.
    private func check(
        _ seen: [(key: String, revision: Int64)],
        _ written: (acknowledged: [String: Int64], unknown: Set<String>)
    ) {
        let own = seen.filter { $0.key != "load/end" }
        #expect(Set(own.map(\.key)).count == own.count, "an event came twice, or a write was sent twice")
        #expect(zip(own, own.dropFirst()).allSatisfy { $0.revision < $1.revision })
        for (key, revision) in written.acknowledged {
            guard let event = own.first(where: { $0.key == key }) else {
                Issue.record("\(key) at \(revision) is missing")
                continue
            }
            #expect(event.revision == revision, "the members disagree about the revision of \(key)")
        }
        for event in own where written.acknowledged[event.key] == nil && !written.unknown.contains(event.key) {
            Issue.record("\(event.key) was never written")
        }
    }

    @Test("writes, a watch and a lock survive a killed member, a new leader and changed endpoints")
    func cluster() async throws {
        // The periodic commit of Go etcd 3.5.0 to 3.5.2 can store an entry's index without its write. After a kill, that member stays one
        // revision behind the others. Without such commits, it applies its log again.
        let members = try (0..<3).map { try RealMember(name: "m\($0)", arguments: ["--backend-batch-interval=1h"]) }
        defer { for member in members { member.kill() } }
        for member in members { try member.start(cluster: members) }
        // The client begins with one member, and gets the others with `sync`.
        let client = try makeClient([members[0].clientURL]) {
            $0.balancing = .roundRobin
            $0.requestTimeout = .seconds(10)
            $0.dialTimeout = .seconds(2)
        }
        defer { client.close() }
        try await waitUntilReady(client)
        try await client.sync()
        // Each member publishes its address only when it has started.
        let deadline = ContinuousClock.now + .seconds(60)
        while client.endpoints.count < members.count, ContinuousClock.now < deadline {
            try await Task.sleep(for: .milliseconds(50))
            try await client.sync()
        }
        #expect(Set(client.endpoints) == Set(members.map(\.clientURL)))

        let session = try await repeated { try await Session.start(on: client, timeToLive: 20) }
        let lock = DistributedLock(session: session, name: "lock")
        let ownership = try await repeated { try await lock.lock() }
        // With this revision, the watch gets the first write even if it starts later.
        let reader = Reader(client.watch(.prefix("load/"), WatchOptions(startRevision: ownership.revision + 1)))
        let writer = Writer(client, prefix: "load/")
        try await writer.waitForWrites(20)

        // Transfer the leadership.
        try await repeated {
            let leader = try await findLeader(of: members, client)
            let target = try #require(members.first { $0 !== leader })
            let id = try await client.status(of: target.clientURL).header.memberID
            try await client.moveLeader(to: id, at: leader.clientURL)
        }
        try await writer.waitForWrites(50)
        let leader = try await findLeader(of: members, client)

        // Kill the leader, and start it again.
        leader.kill()
        try await writer.waitForWrites(50)
        try leader.start(cluster: members)
        try await writer.waitForWrites(50)

        // Remove a member from the endpoints. It can then be killed.
        let remaining = members.dropFirst().map(\.clientURL)
        client.endpoints = remaining
        try await writer.waitForWrites(20)
        members[0].kill()
        try await writer.waitForWrites(50)

        let written = await writer.stop()
        try await repeated { try await client.put("load/end", "") }
        check(try await reader.waitFor("load/end"), written)
        // Only writes that were under way at a kill may have an unknown result.
        #expect(written.unknown.count <= 10)
        #expect(!session.isExpired)
        let stillHeld = try await client.commit(Transaction().when(ownership.isHeld))
        #expect(stillHeld.succeeded)
        try await lock.unlock(ownership)
        try await session.close()
    }

    /// Repeats a request that an election may refuse. On a busy machine, an election can begin at any time.
    @discardableResult
    private func repeated<Value>(_ request: () async throws -> Value) async throws -> Value {
        for _ in 0..<20 {
            if let value = try? await request() { return value }
            try await Task.sleep(for: .milliseconds(200))
        }
        return try await request()
    }

    private func findLeader(of members: [RealMember], _ client: Client) async throws -> RealMember {
        let deadline = ContinuousClock.now + .seconds(20)
        while ContinuousClock.now < deadline {
            for member in members {
                if let status = try? await client.status(of: member.clientURL), status.isLeader { return member }
            }
            try await Task.sleep(for: .milliseconds(100))
        }
        throw ClientError(code: .unavailable, message: "no leader")
    }

    @Test("an expired token is replaced, for calls and for a watch")
    func token() async throws {
        // The shortest lifetime of tokens that etcd allows.
        let member = try RealMember(arguments: ["--auth-token-ttl", "1"])
        defer { member.kill() }
        try member.start()
        let root = try makeClient([member.clientURL]) { $0.credentials = .password(user: "root", password: "secret") }
        defer { root.close() }
        try await waitUntilReady(root)
        try await root.addUser("root", password: "secret")
        try await root.grantRole("root", to: "root")
        try await root.addUser("guest", password: "guest")
        try await root.addRole("part")
        try await root.grant(Permission(.readWrite, .prefix("part/")), to: "part")
        try await root.grantRole("part", to: "guest")
        try await root.enableAuthentication()
        #expect(try await root.authenticationStatus().isEnabled)

        let guest = try makeClient([member.clientURL]) { $0.credentials = .password(user: "guest", password: "guest") }
        defer { guest.close() }
        try await guest.put("part/a", "1")
        let denied = await #expect(throws: ClientError.self) { try await guest.put("other", "1") }
        #expect(denied?.message == "etcdserver: permission denied")

        let before = guest.state.withLock { $0.token }
        // Unused tokens expire after one or two seconds. The new stream of the watch below needs a valid token, too.
        try await Task.sleep(for: .seconds(4))
        try await guest.put("part/b", "2")
        #expect(guest.state.withLock { $0.token } != before)

        let reader = Reader(guest.watch(.prefix("part/"), WatchOptions(startRevision: 1)))
        _ = try await reader.waitFor("part/b")
        // A restarted member has lost all tokens.
        let second = Reader(guest.watch(.prefix("part/"), WatchOptions(startRevision: 1)))
        _ = try await second.waitForFirst()
        member.kill()
        try member.start()
        // A call makes at most 100 attempts, and a busy machine may need longer for the start.
        try await waitUntilReady(root)
        try await guest.put("part/c", "3")
        #expect(try await second.waitFor("part/c").map(\.key) == ["part/a", "part/b", "part/c"])
        try await root.disableAuthentication()
    }

    @Test("after a compaction, a watch fails with an error or continues at the compact revision")
    func compaction() async throws {
        let member = try RealMember()
        defer { member.kill() }
        try member.start()
        let client = try makeClient([member.clientURL])
        defer { client.close() }
        try await waitUntilReady(client)
        var revision: Int64 = 0
        for number in 0..<10 { revision = try await client.put("key", "\(number)").header.revision }
        var running = client.watch(.key("key"), WatchOptions(startRevision: 2)).makeAsyncIterator()
        #expect(try await running.next()?.pair.text == "0")
        try await client.compact(revision - 2, isPhysical: true)

        var late = client.watch(.key("key"), WatchOptions(startRevision: 2)).makeAsyncIterator()
        do {
            _ = try await late.next()
            Issue.record("the compaction was not reported")
        } catch let error as ClientError {
            #expect(error.compactRevision == revision - 2)
            #expect(error.message == "etcdserver: mvcc: required revision has been compacted")
        }
        var resumed = client.watch(.key("key"), WatchOptions(startRevision: 2, onCompaction: .resume))
            .makeAsyncIterator()
        #expect(try await resumed.next()?.pair.modRevision == revision - 2)
        member.kill()
        try member.start()
        #expect(try await resumed.next()?.pair.modRevision == revision - 1)
        #expect(try await resumed.next()?.pair.modRevision == revision)
        try await waitUntilReady(client)
        try await client.put("key", "after")
        #expect(try await resumed.next()?.pair.text == "after")
        // The watch that was running during the compaction has missed nothing.
        for number in 1..<10 { #expect(try await running.next()?.pair.text == "\(number)") }
        #expect(try await running.next()?.pair.text == "after")
    }
}

extension Reader {
    fileprivate func waitForFirst() async throws -> String {
        let deadline = ContinuousClock.now + .seconds(60)
        while true {
            if let first = first { return first }
            try #require(ContinuousClock.now < deadline)
            try await Task.sleep(for: .milliseconds(10))
        }
    }

    private var first: String? { events.withLock { $0.first?.key } }
}
