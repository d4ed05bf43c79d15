import EtcdBase
import EtcdMember
import EtcdMessages

/// A client that records the messages and the error that it receives.
final class RecordingClient: ResponseWriter {
    private(set) var isOpen = true
    var messages: [Bytes] = []
    private(set) var error: EtcdError?
    var isBacklogFull = false
    var hasReadMemory = true
    var hasEventMemory = true
    let queuedBytes = 0
    let caller: CallerName
    /// What has counted for large reads after each change.
    private(set) var readBytes = [0]

    init(address: String = "") { caller = CallerName(user: nil, address: address) }

    func send(_ message: Bytes) { messages.append(message) }

    func recordLargeRead(_ change: Int) { readBytes.append((readBytes.last ?? 0) + change) }

    func finish(_ error: EtcdError?) {
        isOpen = false
        self.error = error
    }

    /// - Parameter host: the member that learns of it.
    func leave(_ host: HostedMember? = nil) {
        isOpen = false
        host?.services?.clientLeft(self)
    }
}

extension ResponseWriter {
    /// The clients of these tests treat the last response like any other.
    func succeed(_ message: Bytes) {
        send(message)
        finish(nil)
    }
}

extension ServiceSettings {
    /// The request timeout is seven seconds, the election timeout one second.
    static let test = ServiceSettings(
        clusterID: 1, memberID: 2, requestBytesMax: 1 << 20, transactionOperationsMax: 128, requestTimeout: .seconds(7), quotaBytes: 0,
        electionTimeout: .seconds(1), watchProgressInterval: .seconds(600), startMilliseconds: 3)
}

extension Instant {
    static func seconds(_ seconds: Double) -> Instant { Instant(nanoseconds: UInt64(seconds * 1e9)) }
}
