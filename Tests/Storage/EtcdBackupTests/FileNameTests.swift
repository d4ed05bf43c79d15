// The names of a backup's files.

import EtcdBackup
import Testing

@Suite("Names of backup files")
struct FileNameTests {
    @Test("every name is read as it was written, and others are ignored")
    func names() {
        let digest = "00000000000000ab"
        let previous: UInt64 = 0x0000_0000_0000_00ab
        for isSealed in [false, true] {
            let names: [BackupFileName] = [
                .snapshot(index: 7, digest: digest, isSealed: isSealed),
                .log(first: 8, last: .max, previous: previous, isSealed: isSealed),
                .snapshot(index: 7, digest: digest, isSealed: isSealed, tag: 5),
                .log(first: 8, last: 7, previous: previous, isSealed: isSealed, tag: .max),
                .partialLog(first: 8, member: 3, previous: previous, isSealed: isSealed),
                .partialSnapshot(index: 7, member: 3, isSealed: isSealed),
            ]
            for name in names { #expect(BackupFileName(name.description) == name) }
        }
        #expect(
            BackupFileName.log(first: 8, last: 16, previous: previous, isSealed: true).description
                == "log-0000000000000008-0000000000000010-00000000000000ab.entries.sealed")
        for name in [
            "db", "snapshot.db", "snapshot-1-2.db", "log-0000000000000008-0000000000000010.entries", "", ".sealed", "-.db",
        ] {
            #expect(BackupFileName(name) == nil)
        }
        #expect(BackupFileName("snapshot-00000000000000AB-00000000000000ab.db") == nil)
    }

    @Test(
        "no second spelling leads to a file",
        arguments: ["snapshot-N-N.db", "log-N-N-N-N.entries", "log-N-N-N.partial", "abandoned-N-N-N.note"])
    func spellings(pattern: String) throws {
        let name = pattern.replacing("N", with: "00000000000000ab")
        try #require(BackupFileName(name) != nil)
        for position in Array(name.indices) + [name.endIndex] {
            for added in ["-", ".", "+", "B", "0", "\u{301}", ".sealed"] {
                for rest in [name[position...], name[position...].dropFirst()] {
                    let other = name[..<position] + added + rest
                    if let parsed = BackupFileName(String(other)) { #expect(parsed.description == other) }
                }
            }
        }
    }
}
