// The entry that raises the revision of a restored cluster.

import EtcdBase
import EtcdMessages
import Testing

@Suite("Raising the revision")
struct RevisionRaiseTests {
    /// Half a second after the beginning of 2027, and its number.
    private let raise = RevisionRaise(requestID: 7, unixTime: 1_798_761_600_500_000_000)
    private let clock: Int64 = 3_153_600_050_000
    private let step: Int64 = 1_000_000_000

    @Test("the recorded entry is read and written, and is no other request")
    func recording() throws {
        let recorded: Bytes = [0xA2, 0x06, 0x02, 0x08, 0x07, 0xC0, 0xF3, 0x18, 0xD0, 0xE6, 0xD7, 0x89, 0xE4, 0x5B]
        #expect(raise.encoded == recorded && RevisionRaise(decoding: recorded) == raise)
        #expect(try InternalRaftRequest(decoding: recorded) == InternalRaftRequest(header: RequestHeader(id: 7)))
        for body in [.none, .clusterVersionSet(ClusterVersionSetRequest(version: "3.7.0"))] as [InternalRaftRequest.Body] {
            #expect(RevisionRaise(decoding: InternalRaftRequest(header: RequestHeader(id: 7), body: body).encoded()) == nil)
        }
    }

    @Test("data go to the clock's number, or by a fixed step if they have reached it")
    func numbers() {
        #expect([2, clock - 1, clock, .max - 1].map(raise.revision(after:)) == [clock, clock, clock + step, .max - 1])
    }

    @Test("a clock before 2026 or after 2057 gives the fixed step", arguments: [.min, 0, RevisionRaise.epoch + 1_000_000_000_000_010_000])
    func wrongClocks(time: Int64) {
        #expect(RevisionRaise(requestID: 7, unixTime: time).revision(after: 50) == 50 + step)
    }
}
