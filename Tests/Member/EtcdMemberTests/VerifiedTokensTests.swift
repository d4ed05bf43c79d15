import EtcdAuth
import EtcdBase
import EtcdMessages
import EtcdStateMachine
import Testing

@testable import EtcdMember
@testable import EtcdReplica

@Suite("Cache of signed tokens")
struct VerifiedTokensTests {
    private let subject = AuthSubject(user: "u", revision: 1)

    @Test("a token is valid from its verification until it expires")
    func lifetime() {
        var tokens = VerifiedTokens()
        let before = tokens.subject(of: "t", now: 0)
        tokens.remember("t", subject, expiry: 10)
        let users = [9, 10].map { tokens.subject(of: "t", now: $0)?.user }
        #expect(before == nil && users == ["u", nil])
    }

    /// A follower may learn only from the read index of a call that authentication is enabled.
    @Test("a token that arrives while authentication is off is valid when it is enabled")
    func enabledLater() throws {
        let host = try HostedMember(tokenKind: .signed)
        let client = RecordingClient()
        host.services?.call(.watch, WatchRequest.create(WatchCreateRequest(key: "k")).encoded(), CallMetadata(token: "root"), client)
        try host.run([])
        host.state?.replica.apply.state.auth = AuthStore(
            isEnabled: true, revision: 2, users: [User(name: "root", roles: ["root"])], roles: [])
        try host.run([.tick(connections: [:])])
        #expect(client.messages.count == 1 && host.watches?.counts.watchers == 1)
    }

    @Test("long tokens count for the memory of calls that wait for their verification")
    func longTokens() throws {
        let host = try HostedMember(tokenKind: .signed)
        host.areJobsPaused = true
        let clients = (0..<400).map { _ in RecordingClient() }
        for (number, client) in clients.enumerated() {
            let metadata = CallMetadata(token: "\(number)" + String(repeating: "x", count: 60_000))
            host.services?.call(.range, RangeRequest(key: "k").encoded(), metadata, client)
        }
        #expect(clients.first?.isOpen == true && clients.last?.error == .requestTooManyRequests)
    }

    @Test("a full cache forgets the tokens that were not used for longest, and invalid tokens displace no valid ones")
    func full() {
        var tokens = VerifiedTokens()
        for name in ["used", "unused"] { tokens.remember(name, subject, expiry: nil) }
        for round in 0..<3 {
            for number in 2..<VerifiedTokens.countMax {
                tokens.remember("valid \(round) \(number)", subject, expiry: nil)
                tokens.remember("invalid \(round) \(number)", nil, expiry: nil)
            }
            let isKnown = tokens.knows("used")
            #expect(isKnown)
        }
        let isKnown = tokens.knows("unused")
        #expect(!isKnown)
    }
}
