import EtcdAdmission
import EtcdBase
import Testing

@testable import EtcdMember

@Suite("Calls that wait")
struct WaitingCallsTests {
    private static let caller = CallerName(user: nil, address: "10.0.0.1")

    private let admission = AdmissionControl(.test, ContinuationQueue())

    /// The calls of this size that enter before one is refused.
    private func fill(_ caller: CallerName = caller, requestBytes: Int) -> [MemoryPool.Holder] {
        Array(AnyIterator { admission.unverifiedCalls.hold(requestBytes, for: caller) })
    }

    @Test("calls whose permission is not verified yet are limited in number and in bytes")
    func unverified() {
        #expect(fill(requestBytes: 2_000_000).count == 8)
        #expect(admission.unverifiedCalls.bytes == 0)
        // A single call may be as large as the configuration allows.
        #expect([fill(requestBytes: 100 << 20), fill(requestBytes: 0)].map(\.count) == [1, 0])
        #expect(fill(requestBytes: 0).count == 10_000)
    }

    @Test("a caller whose calls reach the limit leaves the others their share", arguments: [0, 1 << 20])
    func shares(requestBytes: Int) {
        let callers = [Self.caller, CallerName(user: nil, address: "10.0.0.2"), CallerName(user: "u", address: "10.0.0.1"), Self.caller]
        let counts = callers.map { fill($0, requestBytes: requestBytes) }.map(\.count)
        #expect(counts == [counts[0], counts[0] / 3, counts[0] / 4, 0])
    }

    /// Adds password jobs, and records the order in which they run.
    private final class Passwords {
        let admission = AdmissionControl(.test, ContinuationQueue())
        var done: [String] = []

        func add(_ owner: PasswordOwner, _ name: String, bytes: Int = 10, _ client: SilentClient = SilentClient()) -> Bool {
            let login = Login(name: "u", password: name, metadata: CallMetadata(), writer: client)
            return admission.append(.login(login, revision: 1, hash: nil), of: owner, bytes: bytes) == nil
        }

        /// - Returns: whether a job was started.
        func work() -> Bool {
            guard case .login(let login, _, _)? = admission.nextPassword() else { return false }
            done.append(login.password)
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
            passwords.admission.passwords.leave()
        }
        #expect(passwords.done == ["stranger 0", "root 0", "new", "stranger 1", "root 1", "stranger 2", "root 2"])
        let left = passwords.admission.passwords.queue.removeAll()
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
        passwords.admission.passwords.leave()
        #expect(passwords.add(.unknownUser, "short"))
    }

    @Test("calls that are cancelled while they wait for their turn are removed")
    func givenUp() {
        #expect(admission.hashes.enter())
        let patient = SilentClient()
        wait(patient)
        for _ in 0..<10_000 {
            let client = SilentClient()
            wait(client)
            client.isOpen = false
        }
        #expect(admission.hashes.queue.count <= 1025)
        #expect(admitted().isEmpty)
        admission.hashes.leave()
        #expect(admitted().first == patient.identity)
    }

    /// Removes the calls that may continue.
    private func admitted() -> [ObjectIdentifier] { Array(AnyIterator { admission.nextAdmitted()?.identity }) }

    private func wait(_ client: any ResponseWriter) { admission.park(client, until: .hash, then: .backendHash) }

    @Test("connections take turns, so that many large reads of one client do not delay those of others")
    func turns() {
        #expect(admission.hashes.enter())
        let (greedy, modest) = (SilentClient(), SilentClient())
        for client in [greedy, greedy, greedy, modest] { wait(client) }
        admission.hashes.leave()
        #expect(admitted() == [greedy, modest, greedy, greedy].map(\.identity))
    }

    @Test("a call whose client has too many unread responses waits until the client has read them")
    func unreadResponses() {
        #expect(admission.hashes.enter())
        let (slow, quick) = (RecordingClient(), RecordingClient())
        for client in [slow, quick] { wait(client) }
        admission.hashes.leave()
        slow.isBacklogFull = true
        #expect(admitted() == [quick.identity])
        #expect(admission.hashes.queue.count == 1)
        slow.isBacklogFull = false
        #expect(admitted() == [slow.identity])
    }

    @Test("connections that closed while their calls waited are removed")
    func closedConnections() {
        #expect(admission.hashes.enter())
        for _ in 0..<10_000 {
            let client = RecordingClient()
            wait(client)
            client.leave()
        }
        #expect(admission.hashes.queue.count <= 1025)
    }
}
