import Foundation
import Testing

/// The outbox cannot be copied, so no mirror can list its fields.
@Suite("The outbox of a replica")
struct OutboxTests {
    @Test("no field is held back because neither hasResults nor hasReports looks at it")
    func fields() throws {
        let file = LayeringTests.root.appendingPathComponent("Sources/Member/EtcdReplica/Replica.swift")
        let text = try String(contentsOf: file, encoding: .utf8)
        let outbox = try #require(text.firstMatch(of: /(?s)struct ReplicaOutbox(?<fields>.*?)init\(\)(?<tests>.*?)\n}/))
        let fields = Set(outbox.fields.matches(of: /var (\w+)/).map(\.1))
        let tested = outbox.tests.replacing(/\/\/.*/, with: "").split { !$0.isLetter }
        // The member takes these three in every step.
        #expect(fields.subtracting(tested) == ["log", "commit", "peers"])
    }
}
