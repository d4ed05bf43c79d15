// The caller on whose behalf the proxy sends requests to the members.

import EtcdHTTP2
import NIOCore

struct Caller: Sendable {
    /// The metadata that members need. Fields that belong to the client's connection are not forwarded.
    private(set) var metadata: [(String, String)]
    /// The metadata by which members identify the user; empty for clients without a token. Calls with equal credentials always
    /// have the same permissions, even after permissions change.
    let credentials: String
    /// When the client stops waiting; nil for never.
    var deadline: NIODeadline?

    init(_ head: RequestHead) {
        let forwarded = ["token", "authorization", "hasleader", "client-api-version"]
        self.init(metadata: head.fields.filter { forwarded.contains($0.name) }.map { ($0.name, $0.value) })
    }

    init(metadata: [(String, String)]) {
        self.metadata = metadata
        credentials = metadata.filter { ["token", "authorization"].contains($0.0) }.map { "\($0.0): \($0.1)" }
            .joined(separator: "\n")
    }

    /// Creates the caller for requests that the proxy makes itself.
    init(timeout: Duration? = nil) {
        metadata = []
        credentials = ""
        deadline = timeout.map { .now() + TimeAmount($0) }
    }

    var isAnonymous: Bool { credentials.isEmpty }

    /// Whether the client wants an error while the cluster has no leader, instead of waiting.
    var requiresLeader: Bool { metadata.first { $0.0 == "hasleader" }?.1 == "true" }

    /// The time left until the client's deadline, at least zero; nil if there is no deadline.
    var remaining: Duration? {
        deadline.map { .nanoseconds(max(0, ($0 - .now()).nanoseconds)) }
    }

    /// The metadata without `hasleader`, which the client library adds to watches itself.
    var forWatching: [(String, String)] { metadata.filter { $0.0 != "hasleader" } }

    /// The same caller, who wants an error while the cluster has no leader.
    var requiringLeader: Caller {
        var caller = self
        caller.metadata = forWatching + [("hasleader", "true")]
        return caller
    }
}
