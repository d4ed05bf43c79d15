// Chooses the thread that carries out requests to the log. Requests for which no client waits are held back for a short time.

import EtcdReplica
import NIOCore

struct LogRequestQueue {
    /// What has to happen with the requests in the queue.
    enum Step {
        /// The requests may wait for further ones. `delayEnded` must be called after `delayMax`.
        case wait
        /// The log's thread carries the requests out.
        case post
        /// The member's event loop carries the requests out.
        case writeInline
    }

    /// If only the commit index has changed, no sync is needed and no client waits. The new index is then passed on with the next
    /// entries, or after one to two times this long, so that under load it does not wake the log's thread.
    static let delayMax = TimeAmount.milliseconds(2)

    private var requests: [LogRequest] = []
    var inlineWrites = InlineWALPolicy()
    /// Whether `take` was called since the last call of `delayEnded`, so that all requests in the queue are younger than that.
    private var wasTaken = false

    /// - Parameter isAloneInCluster: only a cluster of one writes inline. In a larger cluster, the leader sends entries to its
    ///   followers before they are durable on its own disk, and an inline write would delay these messages.
    mutating func add(_ new: [LogRequest], isAloneInCluster: @autoclosure () -> Bool) -> Step {
        if requests.isEmpty { requests = new } else { requests += new }
        // The log's thread lets them wait, too, and needs no timer of the event loop. But no inline write could pass them there.
        guard new.contains(where: \.isUrgent) else { return inlineWrites.hasSingleClient && isAloneInCluster() ? .wait : .post }
        return inlineWrites.mayWriteInline() && isAloneInCluster() && requests.allSatisfy(\.isPlainAppend) ? .writeInline : .post
    }

    /// Decides about the requests that may wait, each time when `delayMax` has passed.
    /// - Returns: nil if the queue is empty.
    mutating func delayEnded(isAloneInCluster: @autoclosure () -> Bool) -> Step? {
        defer { wasTaken = false }
        if requests.isEmpty { return nil }
        // While a client writes, its next put takes the commit index along. Waking the log's thread for it would delay that put.
        if wasTaken { return .wait }
        return inlineWrites.isWritingInline && isAloneInCluster() && requests.allSatisfy(\.isPlainAppend) ? .writeInline : .post
    }

    /// Removes all requests from the queue.
    mutating func take() -> [LogRequest] {
        wasTaken = true
        var taken: [LogRequest] = []
        swap(&taken, &requests)
        return taken
    }
}

extension LogRequest {
    /// Whether the request only appends to the WAL. Others write snapshot files, which takes long.
    fileprivate var isPlainAppend: Bool {
        if case .append(let append) = self { append.snapshot == nil } else { false }
    }
}
