import EtcdBase
import EtcdMember
import EtcdMessages

/// A client that ignores all messages.
final class SilentClient: ResponseWriter {
    var isOpen = true
    let queuedBytes = 0
    func send(_ message: Bytes) {}
    func finish(_ error: EtcdError?) { isOpen = false }
}
