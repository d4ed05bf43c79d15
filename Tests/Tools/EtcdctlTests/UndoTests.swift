// The parts of undo whose limits the tests with members do not reach.

import EtcdBase
import Testing

@testable import Etcdctl

@Suite("Undo")
struct UndoTests {
    @Test("--until reads a number as every flag does, and an argument is decimal")
    func leadingZeros() throws {
        #expect(try Moment("010", flag: "--until") == .revision(8) && Moment("010", flag: "--since") == .revision(10))
    }

    @Test("deletions that exceed the memory are all found in further passes")
    func passes() {
        // 37 and 100 have no common divisor, so this is each key once, out of order.
        let events = (0..<100).map { (key: Bytes([1, UInt8($0 * 37 % 100)]), revision: Int64($0 + 2)) }
        var rest = KeyInterval.all
        var found: [Bytes: Int64] = [:]
        for _ in events {
            var deletions = Deletions(in: rest, bytesMax: 2000)
            for event in events { deletions.add(event.key, at: event.revision) }
            #expect(deletions.revisions.count < 20)
            #expect(events.allSatisfy { deletions.interval.contains($0.key) == (deletions.revisions[$0.key] != nil) })
            found.merge(deletions.revisions) { _, _ in 0 }
            guard let end = deletions.interval.end else { break }
            rest.start = end
        }
        #expect(found == Dictionary(uniqueKeysWithValues: events.map { ($0.key, $0.revision) }))
    }

    @Test("progress reports count only from releases that send them after the events")
    func progressReports() {
        let versions = ["", "3.4.30", "3.5.1", "3.5.9", "3.5.13", "3.6.0-rc.1", "3.7.1"]
        #expect(versions.filter(ClusterHistory.reportsProgressInOrder) == ["3.5.13", "3.6.0-rc.1", "3.7.1"])
    }
}
