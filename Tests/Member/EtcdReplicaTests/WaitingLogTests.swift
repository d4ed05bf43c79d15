import EtcdBase
import EtcdRaftMessages
import Testing

@testable import EtcdReplica

@Suite("The log of a member that has stopped applying")
struct WaitingLogTests {
    @Test("it takes a bounded number of entries, all that a repair needs, and all other messages")
    func bound() {
        var log = WaitingLog()
        log.bytesMax = 3000
        func takes(_ type: MessageType, after index: LogIndex, stoppedAt: LogIndex? = 5) -> Bool {
            var message = Message(type: type, to: 1)
            message.index = index
            if type != .heartbeat { message.entries = [Entry(term: 1, index: index + 1, data: Bytes([UInt8](repeating: 1, count: 1000)))] }
            return log.takes(message, stoppedAt: stoppedAt, needed: 10)
        }
        #expect((5..<12).map { takes(.append, after: $0) } == [true, true, true, true, true, false, false])
        #expect(!takes(.propose, after: 0) && takes(.heartbeat, after: 0))
        #expect(takes(.append, after: 10, stoppedAt: nil) && takes(.append, after: 11))
    }
}
