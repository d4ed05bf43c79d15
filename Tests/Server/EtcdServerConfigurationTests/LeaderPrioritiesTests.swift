// One list of priorities for all members.
import EtcdServerConfiguration
import Testing

@Suite struct LeaderPrioritiesTests {
    @Test(arguments: [("a", 2), ("b", 0), ("ab", 5)])
    func aMemberTakesItsOwnEntry(name: String, priority: Int64) throws {
        let flags = ["--name=\(name)", "--leader-priority=5", "--leader-priorities=a=2,b=0"]
        #expect(try run(flags).configuration.cluster.leaderPriority == priority)
        let file = "name: \(name)\nleader-priority: 5\nleader-priorities: a=2,b=0\n"
        #expect(try run(["--config-file", "f"], file: file).configuration.cluster.leaderPriority == priority)
    }

    @Test(arguments: ["2", "a=", "=2", "a=-1", "a=high", "a=1,a=2"])
    func mistakesInOtherEntriesAreRefused(list: String) throws {
        #expect(try fail(["--leader-priorities=\(list)"]).message.hasPrefix("--leader-priorities "))
    }
}
