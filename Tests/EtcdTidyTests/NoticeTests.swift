// The server and the simulator each have their own functions `react`. If only one acts on a notice, the simulator tests another program.

import Foundation
import Testing

@Suite("Notices")
struct NoticeTests {
    /// The notices on which only the server acts, and why the simulator need not.
    static let serverOnly = [
        "MemberNotice.event.memberAdded": "the simulated network has no list of peers: it reads a member's membership for each message",
        "MemberNotice.event.memberUpdated": "as for memberAdded",
        "MemberNotice.snapshotInstalled": "as for memberAdded",
        "MemberNotice.leadershipSettled": "only runs with damage need a cluster version, and only these propose one",
        "MemberNotice.status": "only a log line and a metric use the times of heartbeats",
        "MemberNotice.event.malformedEntry": "only a metric",
        "MemberNotice.published": "the simulator has no ports to open, and its backups look whether the member is published",
        "MemberNotice.shrinkingFailed": "the simulator has no timer that asks for a smaller file, so there is none to pause",
        "MemberNotice.rowsConfirmed": "the simulator saves the key index at random times, so that crashes come before and after it",
        "MemberNotice.failed.state": "no simulated fault may cause it, so it fails the run",
        "MemberNotice.failed.unreadableLog": "as for failed.state",
        "KeeperNotice.startsOver": "the simulator starts every member again that has ended",
        "KeeperNotice.ready": "the simulator has no ports to open",
        "KeeperNotice.tookOrigin": "the simulated network reads a member's origin for each message",
    ]

    /// The cases in all functions `react` of a text, such as `MemberNotice.failed.log`. What it cannot read is returned as it is.
    /// A case that only some settings of the simulator reach does not count.
    static func reactions(in text: String) -> Set<String> {
        var names: Set<String> = []
        for function in text.matches(of: /(?s)func react\(to notice: (?<type>\w+)(?<body>.*?)\n    }/) {
            for label in function.body.matches(of: /(?s)\bcase\s(?<patterns>.*?)(?:\swhere\s(?<condition>.*?))?(?::\s|\s=\s)/) {
                if label.condition?.hasPrefix("settings.") == true { continue }
                let patterns = label.patterns.matches(of: /(?:^|,\s+)(?:let )?\.(\w+)(?:\(\.(\w+))?/)
                if patterns.isEmpty { names.insert(String(label.0)) }
                for pattern in patterns { names.insert([function.type, pattern.1, pattern.2].compactMap { $0 }.joined(separator: ".")) }
            }
        }
        return names
    }

    static func reactions(of module: String) throws -> Set<String> {
        let files = try LayeringTests.sources().filter { $0.module == module && $0.lines.contains { $0.contains("func react(") } }
        return reactions(in: files.flatMap(\.lines).joined(separator: "\n"))
    }

    @Test("the cases of a function react are found, and no others")
    func parsing() {
        let text = """
                func react(to notice: N) {
                    switch notice {
                    case .a(.b(let c, _)) where c != .d: run(.e)
                    case .f,
                        .g(let h)
                    where h:
                        run(h, .i)
                    case let .k(l): break
                    case .m where settings.n: break
                    case O.p: break
                    }
                    if case .q = notice { run() }
                }
                func observe(_ notice: N) {
                    case .j: break
                }
            """
        #expect(Self.reactions(in: text) == ["N.a.b", "N.f", "N.g", "N.k", "case O.p: ", "N.q"])
    }

    @Test("the simulator acts on the same notices as the server, or the reason is known")
    func sameNotices() throws {
        let server = try Self.reactions(of: "EtcdServer")
        let simulator = try Self.reactions(of: "EtcdSimulation")
        #expect(simulator.subtracting(server) == [])
        #expect(server.subtracting(simulator).symmetricDifference(Self.serverOnly.keys) == [])
    }

    @Test("the host words no log line")
    func hostWordsNothing() throws {
        let parts = try TypeLengthTests.parts(of: LayeringTests.sources()).filter { $0.type == "EtcdServer.MemberHost" }
        #expect(parts.count > 5)
        for part in parts {
            for line in part.lines where line.contains(/logger\.(?!write)/) {
                Issue.record("\(part.path): \(line)")
            }
        }
    }

    @Test("the member's log has no threads, timers or transport")
    func logOnlyWords() throws {
        let files = try LayeringTests.sources().filter { $0.path.contains("/EtcdServer/Log/") }
        #expect(files.count > 5)
        for file in files {
            for line in file.lines where line.contains(/^import (NIO|Dispatch|EtcdThreads|EtcdPeerTransport|EtcdHTTPClient)/) {
                Issue.record("\(file.path): \(line)")
            }
        }
    }
}
