// Runs look-ups that block, so that a slow one delays no other.

import Dispatch
package import NIOCore
import Synchronization

/// Each key has a thread of its own while it is looked up. All who ask for the key meanwhile share the result.
package final class SharedLookups<Value: Sendable>: Sendable {
    private let waiting = Mutex<[String: [EventLoopPromise<Value>]]>([:])

    package init() {}

    package func result(for key: String, on eventLoop: any EventLoop, find: @escaping @Sendable () -> Value) -> EventLoopFuture<Value> {
        let promise = eventLoop.makePromise(of: Value.self)
        let isUnderWay = waiting.withLock { waiting in
            waiting[key, default: []].append(promise)
            return waiting[key, default: []].count > 1
        }
        if !isUnderWay {
            DispatchQueue(label: "etcd-lookup").async {
                let found = find()
                for promise in self.waiting.withLock({ $0.removeValue(forKey: key) }) ?? [] { promise.succeed(found) }
            }
        }
        return promise.futureResult
    }
}
