// Records the response to a request over HTTP.

import EtcdBase

@testable import EtcdClientListener

final class RecordingResponder: HTTPResponder {
    var isOpen = true
    var isIdle = false
    var commonFields: [(String, String)] = []
    var queuedBytes = 0
    var isBacklogFull = false
    private var readCallback: (() -> Void)?
    private(set) var status = 0
    private(set) var body = ""
    func start(status: Int, _ fields: [(String, String)]) { self.status = status }
    func write(_ bytes: Bytes) { body += String(decoding: bytes.array, as: UTF8.self) }
    func end() {}
    func abort() { isOpen = false }
    func whenWritable(bytesMax: Int, _ body: @escaping () -> Void) {}
    func whenClosed(_ body: @escaping () -> Void) {}
    func whenSent(_ body: @escaping () -> Void) { body() }
    func whenResponsesAreRead(_ body: @escaping () -> Void) { if isBacklogFull { readCallback = body } else { body() } }

    /// Imitates a client that reads its responses again.
    func read() {
        isBacklogFull = false
        readCallback.take()?()
    }
}
