// The file `member/standing` as its first version was written.

import EtcdBase
import EtcdCondition
import Testing

@testable import EtcdServer

@Suite struct StandingNoteTests {
    @Test func version1StaysReadable() {
        let recorded: [(Bytes, StandingNote)] = [
            (#"{"version":1,"state":"founder","voters":3}"#, .founder(votersAwaited: 3)), (#"{"version":1,"state":"learner"}"#, .learner),
            (#"{"version":1,"state":"superseded"}"#, .superseded), (#"{"version":1,"state":"removed"}"#, .removed),
            (#"{"version":1,"state":"damaged","reason":"torn"}"#, .damaged(reason: "torn")),
            (#"{"version":1,"state":"evicted"}"#, .evicted),
        ]
        for (bytes, note) in recorded { #expect(StandingNote(decoding: bytes) == note && note.encoded == bytes) }
    }

    @Test(arguments: ["", #"{"version":2,"state":"learner"}"#, #"{"version":1,"state":"founder"}"#, #"{"version":1,"state":"x"}"#])
    func otherContentsAreRefused(text: String) { #expect(StandingNote(decoding: Bytes(text)) == nil) }
}
