// Replaces the codes of errors from the lock and election services by `unknown`. etcd does the same: there, these services are
// clients of the KV API, and pass on only the message of an error. The error that the member has stopped keeps its code, so that
// clients try another member.

import EtcdBase
import EtcdMessages

final class PlainErrorWriter: ResponseWriter {
    private let writer: any ResponseWriter

    init(_ writer: any ResponseWriter) {
        self.writer = writer
    }

    /// Begins a call of the lock or election service.
    static func run(for writer: any ResponseWriter, _ begin: (PlainErrorWriter) throws(EtcdError) -> Void) {
        let plain = PlainErrorWriter(writer)
        do throws(EtcdError) { try begin(plain) } catch { plain.finish(error) }
    }

    var isOpen: Bool { writer.isOpen }
    var identity: ObjectIdentifier { writer.identity }
    var caller: CallerName { writer.caller }
    var connectionID: ObjectIdentifier { writer.connectionID }
    var queuedBytes: Int { writer.queuedBytes }
    var hasEventMemory: Bool { writer.hasEventMemory }
    func send(_ message: Bytes) { writer.send(message) }
    func succeed(_ message: Bytes) { writer.succeed(message) }

    func finish(_ error: EtcdError?) {
        writer.finish(error.map { $0 == .stopped ? $0 : EtcdError(code: .unknown, message: $0.message) })
    }
}
