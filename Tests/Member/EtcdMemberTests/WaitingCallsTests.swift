import EtcdBase
import Testing

@testable import EtcdMember

@Suite("Calls that wait")
struct WaitingCallsTests {
    private static let caller = CallerName(user: nil, address: "10.0.0.1")

    /// The number of calls of this size that enter before one is refused.
    private func fill(_ calls: inout WaitingCallLimit, _ caller: CallerName = caller, requestBytes: Int) -> Int {
        var entered = 0
        while calls.enter(caller, requestBytes: requestBytes) { entered += 1 }
        return entered
    }

    @Test("calls whose permission is not verified yet are limited in number and in bytes")
    func unverified() {
        var calls = WaitingCallLimit()
        let large = fill(&calls, requestBytes: 2_000_000)
        #expect(large == 8)
        #expect(calls.bytes <= 16 << 20)
        for _ in 0..<large { calls.leave(Self.caller, requestBytes: 2_000_000) }
        #expect(calls.count == 0)
        #expect(calls.bytes == 0)
        // A single call may be as large as the configuration allows.
        let (huge, beside) = (fill(&calls, requestBytes: 100 << 20), fill(&calls, requestBytes: 0))
        #expect(huge == 1 && beside == 0)
        calls.leave(Self.caller, requestBytes: 100 << 20)
        let small = fill(&calls, requestBytes: 0)
        #expect(small == 10_000)
    }

    @Test("a caller whose calls reach the limit leaves the others their share", arguments: [0, 1 << 20])
    func shares(requestBytes: Int) {
        var calls = WaitingCallLimit()
        let all = fill(&calls, requestBytes: requestBytes)
        let second = fill(&calls, CallerName(user: nil, address: "10.0.0.2"), requestBytes: requestBytes)
        let third = fill(&calls, CallerName(user: "u", address: "10.0.0.1"), requestBytes: requestBytes)
        #expect(second == all / 2 && third == all / 3)
        let again = calls.enter(Self.caller, requestBytes: requestBytes)
        #expect(!again)
    }

    /// Adds password jobs, and records the order in which they run.
    private final class Passwords {
        var queue = PasswordQueue<String>()
        var done: [String] = []

        func add(_ owner: PasswordOwner, _ name: String, bytes: Int = 10, _ client: SilentClient = SilentClient()) -> Bool {
            queue.add(owner, client, bytes: bytes, name)
        }

        /// - Returns: whether a job was started.
        func work() -> Bool {
            guard let name = queue.next() else { return false }
            done.append(name)
            return true
        }
    }

    @Test("password jobs take turns by owner, so that many for one user do not block the others")
    func passwords() {
        let passwords = Passwords()
        for number in 0..<1024 { #expect(passwords.add(.unknownUser, "stranger \(number)")) }
        #expect(!passwords.add(.unknownUser, "one too many"))
        for number in 0..<3 { #expect(passwords.add(.user("root"), "root \(number)")) }
        #expect(passwords.add(.administrator, "new"))
        let gone = SilentClient()
        #expect(passwords.add(.user("gone"), "gone", gone))
        gone.isOpen = false
        for _ in 0..<7 {
            #expect(passwords.work())
            // Only one job runs at a time.
            #expect(!passwords.work())
            passwords.queue.done()
        }
        #expect(passwords.done == ["stranger 0", "root 0", "new", "stranger 1", "root 1", "stranger 2", "root 2"])
        let left = passwords.queue.takeAll()
        #expect(left.count == 1021)
        #expect(!passwords.work())
    }

    @Test("long passwords are limited by their bytes, separately for each owner")
    func longPasswords() {
        let passwords = Passwords()
        #expect(passwords.add(.unknownUser, "longest", bytes: 2 << 20))
        #expect(!passwords.add(.unknownUser, "short"))
        #expect(passwords.add(.user("root"), "root"))
        #expect(passwords.work())
        passwords.queue.done()
        #expect(passwords.add(.unknownUser, "short"))
    }

    @Test("calls that are cancelled while they wait for their turn are removed")
    func givenUp() {
        var limiter = ConcurrencyLimiter(underWayMax: 1)
        let entered = limiter.enter()
        #expect(entered)
        let patient = SilentClient()
        limiter.wait(patient)
        for _ in 0..<10_000 {
            let client = SilentClient()
            limiter.wait(client)
            client.isOpen = false
        }
        #expect(limiter.waitingCount <= 1025)
        #expect(admitted(by: &limiter).isEmpty)
        limiter.leave()
        #expect(admitted(by: &limiter).first == patient.identity)
    }

    /// Removes the calls that may continue.
    private func admitted(by limiter: inout ConcurrencyLimiter) -> [ObjectIdentifier] {
        var calls: [ObjectIdentifier] = []
        while let next = limiter.next() { calls.append(next.identity) }
        return calls
    }

    /// A limiter whose only place is taken.
    private func fullLimiter() -> ConcurrencyLimiter {
        var limiter = ConcurrencyLimiter(underWayMax: 1)
        _ = limiter.enter()
        return limiter
    }

    @Test("connections take turns, so that many large reads of one client do not delay those of others")
    func turns() {
        var limiter = fullLimiter()
        let (greedy, modest) = (SilentClient(), SilentClient())
        for client in [greedy, greedy, greedy, modest] { limiter.wait(client) }
        limiter.leave()
        #expect(admitted(by: &limiter) == [greedy, modest, greedy, greedy].map(\.identity))
    }

    @Test("a call whose client has too many unread responses waits until the client has read them")
    func unreadResponses() {
        var limiter = fullLimiter()
        let (slow, quick) = (RecordingClient(), RecordingClient())
        for client in [slow, quick] { limiter.wait(client) }
        limiter.leave()
        slow.isBacklogFull = true
        #expect(admitted(by: &limiter) == [quick.identity])
        #expect(limiter.waitingCount == 1)
        slow.isBacklogFull = false
        #expect(admitted(by: &limiter) == [slow.identity])
    }

    @Test("connections that closed while their calls waited are removed")
    func closedConnections() {
        var limiter = fullLimiter()
        for _ in 0..<10_000 {
            let client = RecordingClient()
            limiter.wait(client)
            client.leave()
        }
        #expect(limiter.waitingCount <= 1025)
    }
}
