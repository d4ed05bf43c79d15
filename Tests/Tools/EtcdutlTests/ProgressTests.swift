// The line that shows the progress of a long step.

import EtcdCommandLineKit
import Testing

@testable import Etcdutl

@Suite("progress")
struct ProgressTests {
    @Test("the time left follows from the rate so far, once there is one")
    func lines() {
        #expect(Progress.line("a", done: 25, total: 100, elapsed: .seconds(30)) == "a: 25 %, 1 min 30 s left")
        #expect(Progress.line("a", done: 0, total: 100, elapsed: .seconds(30)) == "a: 0 %")
        #expect(Progress.line("a", done: 120, total: 100, elapsed: .seconds(30)) == "a: 99 %, 1 s left")
        #expect(Progress.line("a", done: 0, total: 0, elapsed: .seconds(7)) == "a: 7 s so far")
    }
}
