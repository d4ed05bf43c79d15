import EtcdBase
import EtcdMember
import EtcdServerLog
import Foundation
import Synchronization
import Testing

@testable import EtcdServer

@Suite("Reader of the limits for clients")
struct ClientLimitsReaderTests {
    @Test("changes are passed on once, and an invalid, empty or missing file keeps the old limits")
    func changes() throws {
        let path = NSTemporaryDirectory() + "limits-\(UUID().uuidString).yaml"
        defer { try? FileManager.default.removeItem(atPath: path) }
        let weights = Mutex<[Int]>([])
        let reader = ClientLimitsReader(path, try ServerLogger(destinations: [])) { limits in
            weights.withLock { $0.append(limits.rules.first?.weight ?? 0) }
        }
        let contents = [nil, "- weight: 2", "- weight: 2", "- weight: none", "- weight: 3", nil, "", "# rules\n", "- weight: 4", "[]"]
        for content in contents {
            if let content {
                try content.write(toFile: path, atomically: true, encoding: .utf8)
            } else {
                try? FileManager.default.removeItem(atPath: path)
            }
            reader.look()
        }
        #expect(weights.withLock { $0 } == [2, 3, 4, 0])
    }
}
