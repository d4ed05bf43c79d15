// The files `member/gate` and `member/flags` as their first version was written.

import EtcdBase
import EtcdCondition
import EtcdFileIO
import EtcdReplica
import EtcdSimulatedDisk
import Testing

@Suite struct CheckedNoteTests {
    private let disk = SimulatedDisk(seed: 1)
    private let directory = DataDirectory("d")

    init() throws { for path in [directory.path, directory.member] { try disk.createDirectory(path, mode: 0o700) } }

    @Test func aGateStaysReadableAndDamageDoesNotOpenIt() throws {
        let recorded: Bytes = #"{"version":1,"note":{"cause":"founded","voters":3,"root":false},"checksum":"aae6a523e4e059c5"}"#
        let (files, damaged) = (MemberFiles(directory, disk), Gate(.joined, voters: 9))
        #expect(try files.gate(otherwise: damaged) == nil)
        try disk.replaceContents(of: directory.gateNote, with: recorded)
        #expect(try files.gate(otherwise: damaged) == Gate(.founded, voters: 3))
        for offset in 0..<UInt64(recorded.count) {
            try disk.replaceContents(of: directory.gateNote, with: recorded)
            #expect(disk.flipBit(of: directory.gateNote, at: offset, bit: 0))
            #expect(try files.gate(otherwise: damaged) == damaged, "byte \(offset)")
        }
    }

    @Test func theFlagsStayReadable() throws {
        let recorded: Bytes = #"{"version":1,"note":{"peerURLs":["http://127.0.0.1:25787"],"heard":{}},"checksum":"7faa6bfe943bee5"}"#
        try disk.replaceContents(of: directory.flagsNote, with: recorded)
        #expect(MemberFiles(directory, disk).flagsNote.contents?["peerURLs"]?.array?.first?.string == "http://127.0.0.1:25787")
    }

    @Test func theGateOfAnEarlierReleaseStaysClosed() throws {
        try disk.replaceContents(of: directory.standingNote, with: #"{"version":1,"state":"founder","voters":3}"#)
        let files = MemberFiles(directory, disk)
        let settings = BootstrapSettings(
            name: "a", directory: directory, initialMembers: [], token: "", isNewCluster: false, forcesNewCluster: false, electionTicks: 10,
            preVote: true, snapshotCount: 100, catchUpEntries: 10, quotaBytes: 0, learnersMax: 1, minimumLeaseTTL: 2, seed: 1,
            unsafeNoSync: false)
        _ = try files.start(settings, didSetAside: { _ in }, bootstrap: { _ in })
        #expect(try files.gate(otherwise: .ofOpenCluster) == Gate(.founded, voters: 3) && files.note() == nil)
    }
}
