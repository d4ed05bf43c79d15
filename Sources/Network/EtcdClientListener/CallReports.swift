// Reports slow calls, so that they can be logged. For a call that is not slow, this costs only a comparison of two times.

package import EtcdBase
package import EtcdMessages

/// A finished call with one request and at most one response.
package struct CallReport: Sendable {
    package let rpc: RPC
    package let request: Bytes
    /// The response, or its outline if it was sent in parts; nil if the call had none.
    package let response: Bytes?
    package let responseBytes: Int
    package let nanoseconds: UInt64
    /// The client's address; nil if it is unknown.
    package let remote: String?
}

/// Decides which finished calls are reported. Confined to the event loop of the clients' connections.
package final class CallReports {
    /// Calls that take longer than this are reported.
    package var thresholdNanoseconds = UInt64.max
    /// Whether all calls are reported, however little time they take.
    package var includesAll = false
    package var report: (CallReport) -> Void = { _ in }
    /// The arrival time of the requests or responses that are being handled.
    var now = Instant(nanoseconds: 0)

    func shouldReport(since begun: Instant) -> Bool {
        if includesAll { return true }
        let now = now.nanoseconds
        return now > begun.nanoseconds && now - begun.nanoseconds > thresholdNanoseconds
    }

    func record(_ rpc: RPC, _ request: Bytes, _ response: Bytes?, bytes: Int? = nil, since begun: Instant, remote: String?) {
        let now = now.nanoseconds
        report(
            CallReport(
                rpc: rpc, request: request, response: response, responseBytes: bytes ?? response?.count ?? 0,
                nanoseconds: now > begun.nanoseconds ? now - begun.nanoseconds : 0, remote: remote))
    }
}
