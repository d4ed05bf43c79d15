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

    @Test("progress reports count only from releases that send them after the events")
    func progressReports() {
        let versions = ["", "3.4.30", "3.5.1", "3.5.9", "3.5.13", "3.6.0-rc.1", "3.7.1"]
        #expect(versions.filter(ClusterHistory.reportsProgressInOrder) == ["3.5.13", "3.6.0-rc.1", "3.7.1"])
    }
}
