// Counts the open files of the process.

import EtcdServerLog
import FoundationEssentials

enum OpenFiles {
    /// The number of open files; nil if the system does not report it.
    static var count: Int? { try? FileManager.default.contentsOfDirectory(atPath: "/proc/self/fd").count }

    /// Warns that the limit is near, as etcd does. Further connections may soon have to wait.
    static func warnIfNearLimit(used: Int, limit: Int, _ logger: ServerLogger) {
        if used < limit / 5 * 4 { return }
        logger.warn("80% of file descriptors are used", [.uint("used", used), .uint("limit", limit)])
    }
}
