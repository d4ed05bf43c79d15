// The file `member/corrupt`.

import EtcdBase
import EtcdCondition
import EtcdFileIO
import EtcdServerLog
import NIOPosix

/// Remembers in a file that this member's data differ from those of a majority. Without the file, a restarted member would serve
/// reads until a majority answers. Go etcd ignores the file.
final class CorruptionNote {
    /// The revision in the file at the start; nil if there was no file.
    let revision: Int64?
    private let path: String
    private let pool: NIOThreadPool
    private var exists: Bool

    init(path: String, _ pool: NIOThreadPool) {
        self.path = path
        self.pool = pool
        let text = try? POSIXFileSystem().read(path)
        exists = text != nil
        // An empty file counts, too: the system may have failed before the revision was written.
        revision = text.map { Int64(String(decoding: $0, as: UTF8.self)) ?? 0 }
    }

    func write(_ revision: Int64) {
        if exists, revision != MemberCorruption.users.revision || self.revision == revision { return }
        exists = true
        // Errors are ignored. Without the file, the member only serves reads after a restart, until the next comparison.
        pool.submit { [path] _ in
            guard let file = try? POSIXFileSystem().open(path, .createOrTruncate) else { return }
            try? file.write([Bytes(String(revision))], at: 0)
            try? file.synchronizeData()
            file.close()
        }
    }

    func remove() {
        guard exists else { return }
        exists = false
        pool.submit { [path] _ in try? POSIXFileSystem().remove(path) }
    }
}

extension ServerLogger {
    func write(keptDatabase path: String) {
        warn("a leader's snapshot replaces the database of this outvoted member; the old one is kept", [.string("old-database", path)])
    }
}
