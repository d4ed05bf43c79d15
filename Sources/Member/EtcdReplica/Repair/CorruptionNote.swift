// The file `member/corrupt`, which remembers that this member's data differ from those of a majority. Without it, a restarted member
// would serve reads until a majority answers. Go etcd ignores the file.

import EtcdBase
import EtcdCondition
import EtcdFileIO

struct CorruptionNote {
    let fileSystem: any FileSystem
    let path: String

    /// Nil if there is no file. One that is empty or damaged counts, too.
    var corruption: MemberCorruption? {
        guard (try? fileSystem.exists(path)) == true else { return nil }
        return MemberCorruption(revision: (try? fileSystem.contents(of: path)).flatMap { Int64($0.description) } ?? 0)
    }

    /// Ignores errors, because the next comparison finds the same.
    func store(_ new: MemberCorruption?) {
        guard new?.revision != corruption?.revision else { return }
        if let new {
            guard let file = try? fileSystem.open(path, .createOrTruncate) else { return }
            defer { file.close() }
            try? file.write(Bytes(String(new.revision)), at: 0)
            try? file.synchronizeData()
        } else {
            try? fileSystem.remove(path)
        }
        try? fileSystem.syncDirectory(parentDirectory(of: path))
    }
}
