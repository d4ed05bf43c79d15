// The file `member/standing` as its first version was written.

import EtcdBase
import EtcdCondition
import Testing

@testable import EtcdServer

@Suite struct StandingNoteTests {
    @Test func version1StaysReadable() {
        let recorded: [(Bytes, StandingNote)] = [
            (#"{"version":1,"state":"founder","voters":3}"#, .founder(votersAwaited: 3)), (#"{"version":1,"state":"learner"}"#, .learner),
            (#"{"version":1,"state":"superseded"}"#, .superseded), (#"{"version":1,"state":"removed","applied":true}"#, .removed),
            (#"{"version":1,"state":"damaged","reason":"torn"}"#, .damaged(reason: "torn")),
            (#"{"version":1,"state":"evicted"}"#, .evicted),
        ]
        for (bytes, note) in recorded { #expect(StandingNote(decoding: bytes) == note && note.encoded == bytes) }
        #expect(StandingNote(decoding: #"{"version":1,"state":"removed"}"#) == .saidToBeRemoved(nil))
        let voter = RemovalClaim.Voter(name: "a", peerURLs: ["http://a"], isWitness: true)
        let claim = RemovalClaim(cluster: ClusterIdentity(id: 9, origin: ClusterOrigin(255)), member: 1, isVoter: true, voters: [voter])
        let text =
            #"{"version":1,"state":"removed","claim":{"cluster":9,"origin":"ff","member":1,"voter":true,"#
            + #""voters":[{"name":"a","peerURLs":["http://a"],"witness":true}]}}"#
        #expect(StandingNote(decoding: Bytes(text)) == .saidToBeRemoved(claim))
    }

    @Test(arguments: ["", #"{"version":2,"state":"learner"}"#, #"{"version":1,"state":"founder"}"#, #"{"version":1,"state":"x"}"#])
    func otherContentsAreRefused(text: String) { #expect(StandingNote(decoding: Bytes(text)) == nil) }
}
