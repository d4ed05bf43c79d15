// Lines of the access log, and the search for those that concern a key.

import CEtcdZlib
import EtcdBase
import Foundation
import Testing

@testable import EtcdServerLog

@Suite("Access log")
struct AccessLogTests {
    private static let time = "2026-11-24T00:11:35.516203Z"

    private static func line(
        _ method: String = "etcdserverpb.KV/Put", _ change: (inout AccessLogLine) -> Void = { _ in }
    ) -> AccessLogLine {
        var line = AccessLogLine(time: time, caller: "ann", address: "10.0.0.7:4321", method: method)
        line.code = "OK"
        change(&line)
        return line
    }

    private static func text(_ line: AccessLogLine) -> String {
        var buffer: [UInt8] = []
        line.append(to: &buffer)
        return String(decoding: buffer, as: UTF8.self)
    }

    @Test("a line has only the fields that have a value")
    func fields() {
        let put = Self.line {
            $0.keys = [AccessedKeys(.put, "a/\"b\"")]
            $0.revision = 7
            $0.hasChanges = true
            $0.microseconds = 12_034
        }
        let head = #"{"time":"2026-11-24T00:11:35.516203Z","caller":"ann","address":"10.0.0.7:4321","method":"#
        #expect(
            Self.text(put) == head + #""etcdserverpb.KV/Put","keys":[{"op":"put","key":"a/\"b\""}],"revision":7,"changed":true,"#
                + #""duration_ms":12.034,"code":"OK"}"# + "\n")
        let login = Self.line("etcdserverpb.Auth/Authenticate") { $0.user = "bob\n" }
        #expect(
            Self.text(login)
                == head + #""etcdserverpb.Auth/Authenticate","user":"bob\n","duration_ms":0.000,"code":"OK"}"# + "\n")
    }

    @Test("every key can be read back", arguments: 0..<200 as Range<UInt8>)
    func keys(seed: UInt8) throws {
        // Every byte occurs, alone and beside parts of characters, quotes and backslashes.
        let parts: [[UInt8]] = [
            [seed], [seed &+ 56], Array("é".utf8), [0xC3], Array("\\x41".utf8), [0x22, 0x5C], [0xF0, 0x9F], [seed],
        ]
        let key = Bytes(parts.flatMap { $0 })
        let line = Self.line {
            $0.caller = nil
            $0.keys = [AccessedKeys(.delete, key, end: [0]), AccessedKeys(.put, key, lease: 1)]
            $0.lease = -2
            $0.revision = .max
            $0.microseconds = 1
            $0.role = "r"
            $0.member = "8e9e05c52164694d"
        }
        let text = Self.text(line)
        #expect(!text.dropLast().contains("\n"))
        #expect(AccessLogLine(Bytes(text)) == line)
    }

    @Test("usual keys look as they are, and others are escaped without doubt")
    func escapes() {
        func text(_ key: Bytes) -> String { Self.text(Self.line { $0.keys = [AccessedKeys(.put, key)] }) }
        #expect(text("/registry/pods/é").contains(#""key":"/registry/pods/é""#))
        #expect(text([0xFF, 0x5C, 0]).contains(#""key":"\\xff\\\\\u0000""#))
    }

    @Test("long keys and long transactions are truncated")
    func limits() throws {
        let long = Bytes([UInt8](repeating: 0xFF, count: 1 << 20))
        let ranges = Self.line { $0.keys = [AccessedKeys(.put, long, end: long)] }
        let single = try #require(AccessLogLine(Bytes(Self.text(ranges))))
        #expect(single.keys[0].key == LoggedKey(long) && single.keys[0].end?.size == 1 << 20)
        #expect(single.keys[0].key.beginning.count == 1024)

        let text = Self.text(Self.line { $0.keys = (0..<100_000).map { AccessedKeys(.put, Bytes("key\($0)")) } })
        #expect(text.utf8.count < 20 << 10)
        let many = try #require(AccessLogLine(Bytes(text)))
        #expect(many.keys.count > 100 && many.keys.count + many.omittedKeys == 100_000)
    }

    @Test("reads cannot push a write out of a line")
    func writesFirst() throws {
        let reads = (0..<100).map { _ in AccessedKeys(.get, Bytes([UInt8](repeating: 97, count: 1000))) }
        let line = try #require(AccessLogLine(Bytes(Self.text(Self.line { $0.keys = reads + [AccessedKeys(.put, "k")] }))))
        #expect(line.keys == [AccessedKeys(.put, "k")] && line.omittedKeys == 100)
    }

    @Test("a range with truncated bounds contains the keys that begin like them")
    func truncatedRanges() {
        let long = [UInt8](repeating: 97, count: 2000)
        let range = AccessedKeys(.delete, Bytes(long + [1]), end: Bytes(long + [3]))
        #expect(range.contains(Bytes(long + [2])))
        #expect(!range.contains("a") && !range.contains("b"))
    }

    @Test("a truncated line and other lines are not read")
    func malformed() {
        let text = Self.text(Self.line { $0.keys = [AccessedKeys(.put, "a")] })
        #expect(AccessLogLine(Bytes(text)) != nil)
        for size in 0..<text.utf8.count - 2 { #expect(AccessLogLine(Bytes(String(text.prefix(size)))) == nil) }
        #expect(AccessLogLine(#"{"level":"info","ts":"1","msg":"x"}"#) == nil)
    }

    @Test("numbers that no member writes don't cause an overflow, and the line can be written again")
    func impossibleNumbers() throws {
        let text = Self.text(
            Self.line {
                $0.keys = [AccessedKeys(.put, "a")]
                $0.omittedKeys = 7
                $0.microseconds = 1500
            })
        let damaged = text.replacing("\"omitted_keys\":7", with: "\"omitted_keys\":9223372036854775807").replacing("1.500", with: "-1.500")
        let line = try #require(AccessLogLine(Bytes(damaged)))
        #expect(line.omittedKeys == Int(Int32.max) && line.microseconds == 0)
        #expect(AccessLogLine(Bytes(Self.text(line))) == line)
    }

    // MARK: Search

    @Test("calls that may have changed a key are found")
    func matches() {
        func isFound(_ key: Bytes, _ method: String = "etcdserverpb.KV/Txn", _ change: (inout AccessLogLine) -> Void) -> Bool {
            let line = Self.line(method) {
                $0.hasChanges = true
                change(&$0)
            }
            return AccessLogSearch(key: key).match(Bytes(Self.text(line))) != nil
        }
        #expect(isFound("b") { $0.keys = [AccessedKeys(.get, "a"), AccessedKeys(.put, "b")] })
        #expect(isFound([0xFF, 0x22]) { $0.keys = [AccessedKeys(.put, [0xFF, 0x22])] })
        #expect(isFound("b") { $0.keys = [AccessedKeys(.delete, "a", end: "c")] })
        #expect(isFound("b") { $0.keys = [AccessedKeys(.delete, "a", end: [0])] })
        #expect(isFound("b") { $0.keys = [AccessedKeys(.delete, "b", end: "c")] })
        #expect(
            isFound("b") {
                $0.keys = [AccessedKeys(.put, "a")]
                $0.omittedKeys = 1
            })
        #expect(isFound("b", "etcdserverpb.Lease/LeaseRevoke") { $0.lease = 5 })
        // The client has not waited for the response, so the cluster may have changed the key.
        for (code, expected) in [("Canceled", true), ("PermissionDenied", false)] {
            let found = isFound("b") {
                $0.keys = [AccessedKeys(.put, "b")]
                $0.hasChanges = false
                $0.code = code
            }
            #expect(found == expected)
            let foundRevocation = isFound("b", "etcdserverpb.Lease/LeaseRevoke") {
                $0.lease = 5
                $0.hasChanges = false
                $0.code = code
            }
            #expect(foundRevocation == expected)
        }
        #expect(!isFound("b") { $0.keys = [AccessedKeys(.get, "b"), AccessedKeys(.put, "bb")] })
        #expect(!isFound("c") { $0.keys = [AccessedKeys(.delete, "a", end: "c")] })
        #expect(
            !isFound("b") {
                $0.keys = [AccessedKeys(.delete, "b")]
                $0.hasChanges = false
            })
        #expect(
            !isFound("b", "etcdserverpb.Lease/LeaseRevoke") {
                $0.lease = 5
                $0.hasChanges = false
                $0.code = "NotFound"
            })
    }

    @Test("old files are searched first, also compressed ones")
    func files() throws {
        try withFolder { folder in
            func lines(_ revisions: Range<Int64>) -> String {
                revisions.map { revision in
                    Self.text(
                        Self.line {
                            $0.keys = [AccessedKeys(.put, "k")]
                            $0.user = String(repeating: "x", count: 1000)
                            $0.revision = revision
                            $0.hasChanges = true
                        })
                }.joined()
            }
            // The second file is larger than the pieces in which files are read. The third is still being compressed.
            let packed = try #require(gzopen(folder + "/access-2026-11-01T00-00-00.000.log.gz", "wb"))
            let first = Array(lines(1..<3).utf8)
            let written = gzwrite(packed, first, UInt32(first.count))
            #expect(written > 0)
            gzclose(packed)
            for (name, text) in [
                ("access-2026-11-02T00-00-00.000.log", lines(3..<1500)), ("access-2026-11-03T00-00-00.000.log", lines(1500..<1501)),
                ("access-2026-11-03T00-00-00.000.log.gz", "incomplete"), ("access.log", lines(1501..<1502) + "{\"time\":"),
            ] {
                try text.write(toFile: folder + "/" + name, atomically: false, encoding: .utf8)
            }
            let found = try AccessLogSearch(key: "k").lines(in: folder + "/access.log")
            #expect(found.map(\.revision) == Array(1..<1502))
            #expect(throws: LogSetupError("open \(folder)/none.log: no such file or directory")) {
                try AccessLogSearch(key: "k").lines(in: folder + "/none.log")
            }
            // In the meantime, the member has compressed one file and deleted another.
            let changed = ["/access-2026-11-01T00-00-00.000.log", "/access-2026-10-01T00-00-00.000.log"].map { folder + $0 }
            #expect(try AccessLogSearch(key: "k").lines(inOld: changed).map(\.revision) == [1, 2])
        }
    }

    // MARK: Files

    @Test("a full disk is reported with the reason")
    func fullDisk() {
        var file = RotatingLogFile(path: "/dev/full", rotation: LogRotation())
        #expect(file.write([], clock: .system) == nil)
        #expect(file.write([1], clock: .system) == LogWriteFailure(writtenBytes: 0, reason: "no space left on device"))
        file.close()
    }

    @Test("a folder is not renamed like an old file")
    func folder() throws {
        try withFolder { folder in
            var file = RotatingLogFile(path: folder, rotation: LogRotation())
            #expect(file.write([1], clock: .system) == LogWriteFailure(writtenBytes: 0, reason: "open \(folder): is a directory"))
            #expect(FileManager.default.fileExists(atPath: folder))
        }
    }

    @Test("after another program has renamed the file, a new one begins")
    func movedFile() throws {
        try withFolder { folder in
            let path = folder + "/access.log"
            var file = RotatingLogFile(path: path, rotation: LogRotation())
            for byte in "abc".utf8 {
                file.closeIfMoved()
                #expect(file.write([byte], clock: .system) == nil)
                if byte == UInt8(ascii: "b") { try FileManager.default.moveItem(atPath: path, toPath: folder + "/old") }
            }
            file.close()
            #expect(try String(contentsOfFile: folder + "/old", encoding: .utf8) == "ab")
            #expect(try String(contentsOfFile: path, encoding: .utf8) == "c")
        }
    }

    private func withFolder(_ body: (String) throws -> Void) throws {
        let folder = NSTemporaryDirectory() + "/access-log-" + UUID().uuidString
        try FileManager.default.createDirectory(atPath: folder, withIntermediateDirectories: true)
        defer { try? FileManager.default.removeItem(atPath: folder) }
        try body(folder)
    }
}
