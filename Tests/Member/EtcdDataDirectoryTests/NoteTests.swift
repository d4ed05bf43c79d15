// The notes as their first versions were written.

import EtcdBase
import EtcdCondition
import EtcdDataDirectory
import EtcdFileIO
import EtcdRaft
import EtcdSimulatedDisk
import Testing

@Suite struct NoteTests {
    private let disk = SimulatedDisk(seed: 1)
    private let directory = DataDirectory("d")

    init() throws {
        try disk.createDirectory(directory.member, mode: 0o700)
        try disk.syncDirectory(".")
    }

    @Test func aGateStaysReadableAndDamageDoesNotOpenIt() throws {
        let recorded: Bytes = #"{"version":1,"note":{"cause":"founded","voters":3,"root":false},"checksum":"aae6a523e4e059c5"}"#
        let files = MemberDirectory(directory, disk)
        #expect(try files.read(.gate) == nil)
        try disk.replaceContents(of: "d/member/gate", with: recorded)
        #expect(try files.read(.gate) == Gate(.founded, voters: 3))
        for offset in 0..<UInt64(recorded.count) {
            try disk.replaceContents(of: "d/member/gate", with: recorded)
            #expect(disk.flipBit(of: "d/member/gate", at: offset, bit: 0))
            #expect(try files.read(.gate(ifDamaged: Gate(.joined, voters: 9)))?.voters == 9, "byte \(offset)")
        }
    }

    @Test func everyFlippedBitOfAVoteFloorShows() throws {
        let files = MemberDirectory(directory, disk)
        let floor = VoteFloor(term: 4, logEnd: EntryPosition(term: 3, index: 77))
        let path = "d/member/vote-floor"
        try disk.replaceContents(of: path, with: #"{"version":1,"term":4,"logTerm":3,"logIndex":77}"#)
        #expect(files[.voteFloor] == floor)
        try files.write(.voteFloor, floor)
        let written = try disk.contents(of: path)
        #expect(written == #"{"version":1,"term":4,"logTerm":3,"logIndex":77,"checksum":"cc87281a1074a11"}"#)
        #expect(files[.voteFloor] == floor)
        for bit in 0..<written.count * 8 {
            try disk.replaceContents(of: path, with: written)
            #expect(disk.flipBit(of: path, at: UInt64(bit / 8), bit: bit % 8) && files[.voteFloor] == nil, "bit \(bit)")
        }
    }

    @Test func aFullDiskStillRemembersCorruption() {
        let files = MemberDirectory(directory, disk)
        disk.plan(DiskFaults(capacityBytes: 0))
        #expect(throws: FileError.self) { try files.write(.corrupt, MemberCorruption(revision: 5)) }
        for seed in 1...8 as ClosedRange<UInt64> { #expect(MemberDirectory(directory, disk.possibleCrash(seed: seed))[.corrupt] != nil) }
    }

    @Test func theFlagsStayReadable() throws {
        let recorded: Bytes = #"{"version":1,"note":{"peerURLs":["http://127.0.0.1:25787"],"heard":{}},"checksum":"7faa6bfe943bee5"}"#
        try disk.replaceContents(of: "d/member/flags", with: recorded)
        #expect(MemberDirectory(directory, disk)[.flags]?["peerURLs"]?.array?.first?.string == "http://127.0.0.1:25787")
    }

    @Test func theGateOfAnEarlierReleaseStaysClosed() throws {
        try disk.replaceContents(of: "d/member/standing", with: #"{"version":1,"state":"founder","voters":3}"#)
        let files = MemberDirectory(directory, disk)
        try files.apply(.restart(isForced: false))
        #expect(try files.read(.gate) == Gate(.founded, voters: 3) && files.read(.standing) == nil)
    }
}
