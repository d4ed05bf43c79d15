// Divides the processor time of an event loop among its clients, for `etcdctl top`. Most of that time goes into system calls and
// batches that serve many connections, so it cannot be measured for each call.

import EtcdBase
import EtcdMessages

/// Each client gets a part of the time between two questions, in proportion to its messages and bytes.
struct ProcessorShares {
    /// A message takes about as long as this many bytes.
    private static let messageBytes: UInt64 = 2048
    /// A client gets at most this much time for a byte, which is 100 µs for a request with its response. More time has other causes,
    /// such as the TLS handshakes of clients that send no request.
    private static let nanosecondsPerByteMax = 25.0

    /// The thread's processor time at the last question.
    private var threadNanoseconds: UInt64
    private var clients: [CallerName: (bytes: UInt64, nanoseconds: UInt64)] = [:]

    init(threadNanoseconds: UInt64) { self.threadNanoseconds = threadNanoseconds }

    /// Sets the processor time of each client since counting began.
    /// - Parameters:
    ///   - usage: all counts since then.
    ///   - now: the thread's processor time.
    mutating func assign(_ usage: inout [CallerName: ClientUsage], threadNanoseconds now: UInt64) {
        let counted = usage.map { name, usage in
            let bytes = (usage.requests + usage.responses) * Self.messageBytes + usage.receivedBytes + usage.sentBytes
            // A count is lower than before if the client was forgotten in the meantime.
            let before = clients[name].flatMap { $0.bytes <= bytes ? $0 : nil } ?? (bytes: 0, nanoseconds: 0)
            return (name: name, bytes: bytes, added: bytes - before.bytes, nanoseconds: before.nanoseconds)
        }
        let added = counted.reduce(0) { $0 + $1.added }
        let perByte = min(Double(now - threadNanoseconds) / Double(max(1, added)), Self.nanosecondsPerByteMax)
        (threadNanoseconds, clients) = (now, [:])
        for client in counted {
            let nanoseconds = client.nanoseconds + UInt64(Double(client.added) * perByte)
            clients[client.name] = (client.bytes, nanoseconds)
            usage[client.name]?.processorNanoseconds = nanoseconds
        }
    }
}
