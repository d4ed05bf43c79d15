// Two machines with copies of one disk write to the same chain. Its files then form a tree, and each path becomes a chain of its own, so
// that no reader can splice them. `ChainComparison` decides whether they are different histories.

import EtcdBase
import EtcdRaftMessages

extension BackupDirectory {
    /// - Parameter files: all that name one chain.
    func branches(of files: consuming [BackupLogFile]) -> [BackupChain] {
        var sorted = files
        sorted.sort { $0.rank < $1.rank }
        if zip(sorted, sorted.dropFirst()).allSatisfy({ $1.canFollow($0) }) { return [BackupChain(files: sorted)] }
        let spare = duplicates(among: sorted)
        let duplicates = sorted.filter { spare.contains($0.file) }
        sorted.removeAll { spare.contains($0.file) }
        let paths = Self.paths(through: sorted)
        let uses = Dictionary(paths.joined().map { ($0, 1) }, uniquingKeysWith: +)
        return paths.map { path in
            var chain = BackupChain(files: path.map { sorted[$0] })
            chain.duplicates = duplicates
            guard paths.count > 1, let own = path.first(where: { uses[$0] == 1 }) else { return chain }
            let name = sorted[own].file.name
            chain.branch = name.tag ?? BackupFileName.tag(of: Bytes(name.description))
            return chain
        }
    }

    /// The files that are the beginning of another one, and that nothing else continues.
    private func duplicates(among files: [BackupLogFile]) -> Set<BackupFile> {
        let byStart = Dictionary(grouping: files, by: \.start.mark)
        var found: Set<BackupFile> = []
        // Of two equal files, the finished one stays.
        for short in files.filter({ !$0.isFinished }) + files.filter(\.isFinished) {
            for long in byStart[short.start.mark] ?? [] where long.start == short.start && long.file != short.file {
                if long.canFollow(short) || found.contains(long.file) { continue }
                if byStart[short.end.mark]?.contains(where: { $0.beginsAtEnd(of: short) && !$0.beginsAtEnd(of: long) }) == true { continue }
                guard let part = try? contents(of: short.file), let whole = try? contents(of: long.file) else { continue }
                if whole.entries.starts(with: part.entries), whole.marks.starts(with: part.marks) { found.insert(short.file) }
            }
        }
        return found
    }

    /// - Returns: the positions of the files of each branch.
    private static func paths(through files: [BackupLogFile]) -> [[Int]] {
        var paths: [[Int]] = []
        for (position, file) in files.enumerated() {
            let earlier = 0..<position
            // After a fork, nothing tells to which branch the files beyond a gap belong.
            let previous =
                earlier.last { file.beginsAtEnd(of: files[$0]) }
                ?? earlier.last { file.canFollow(files[$0]) && file.start.index == files[$0].end.index }
                ?? earlier.suffix(paths.count == 1 ? 1 : 0).first { file.canFollow(files[$0]) }
            if let path = paths.firstIndex(where: { $0.last == previous }) {
                paths[path].append(position)
            } else if let previous, let path = paths.first(where: { $0.contains(previous) }) {
                paths.append(path.prefix { $0 <= previous } + [position])
            } else {
                paths.append([position])
            }
        }
        return paths
    }
}
