// Sets a member's files aside, and deletes old copies. All functions can be repeated after a crash.
//
// Usually `member` becomes `member.aside.N`. But a link, a mount point or a `--wal-dir` says on which volume the operator wants the files.
// Such a directory stays, and only the member's own files move, to `.aside.N` within it.

package import EtcdFileIO

extension MemberDirectory {
    /// An empty file in a copy. No member deletes that copy, or an older one.
    private static let keepName: String = "keep"

    private var hasOtherWAL: Bool { layout.wal != layout.defaultWAL }
    /// The directories with a member's files.
    var directories: [String] { (hasOtherWAL ? [layout.wal] : []) + [layout.defaultWAL, layout.snapshots, layout.member] }
    /// Whether `member` must not be renamed.
    var isFixed: Bool { [layout.member, layout.snapshots, layout.defaultWAL].contains(where: disk.isLinkOrMountPoint) }

    private func innerCopy(_ number: UInt64, in directory: String) -> String { "\(directory)/\(DataDirectory.innerCopyPrefix)\(number)" }
    private func outerCopy(_ number: UInt64) -> String { join(layout.path, "\(DataDirectory.copyPrefix)\(number)") }

    func names(in directory: String) throws(FileError) -> [String] {
        try disk.status(directory)?.isDirectory == true ? disk.list(directory) : []
    }

    /// The files that a member has written, except for `Note.standing`. The directory may be a volume with other files, too.
    func ownNames(in directory: String) throws(FileError) -> [String] {
        try names(in: directory).filter { name in
            if directory == layout.wal || directory == layout.defaultWAL {
                if name == "0.tmp" || name == "1.tmp" || [".wal", ".wal.broken"].contains(where: name.hasSuffix) { return true }
            }
            guard directory == layout.snapshots || directory == layout.member else { return false }
            // The files of a repair lie beside the database if that has a volume of its own.
            let file = "\(layout.member)/\(name)"
            if file == layout.repairedDatabase || file.hasPrefix(layout.keptDatabasePrefix) { return true }
            if directory == layout.member { return file == layout.keyIndex || ![nil, .standing].contains(NoteFile(rawValue: name)) }
            return name == "db" || name.hasPrefix("db.tmp") || [".snap", ".snap.db", ".snap.broken"].contains(where: name.hasSuffix)
        }
    }

    private func numbers(_ prefix: String, in directory: String) throws(FileError) -> [UInt64] {
        try names(in: directory).compactMap { $0.hasPrefix(prefix) ? UInt32($0.dropFirst(prefix.count)) : nil }.map(UInt64.init)
    }

    /// The oldest first.
    private func copies() throws(FileError) -> [(number: UInt64, path: String)] {
        let outer = try numbers(DataDirectory.copyPrefix, in: layout.path).map { ($0, outerCopy($0)) }
        let inner = try numbers(DataDirectory.innerCopyPrefix, in: layout.member).map { ($0, innerCopy($0, in: layout.member)) }
        return (outer + inner).sorted { $0.0 < $1.0 }
    }

    /// The path of the newest copy; nil if there is none.
    package func newestCopy() throws(FileError) -> String? { try copies().last?.path }

    package func newestCopyLayout() throws(FileError) -> DataDirectory? { try copy(copies().last?.number ?? 0) }

    /// A number that not even a part of a copy has.
    func unusedNumber() throws(FileError) -> UInt64 {
        var used = try copies().map(\.number)
        for directory in directories { used += try numbers(DataDirectory.innerCopyPrefix, in: directory) }
        return (used.max() ?? 0) + 1
    }

    /// Where the parts of a copy lie; nil unless it is complete.
    func copy(_ number: UInt64) throws(FileError) -> DataDirectory? {
        guard let member = try copies().first(where: { $0.number == number })?.path else { return nil }
        func part(_ directory: String) throws(FileError) -> String {
            let moved = disk.names(from: layout.member, to: directory)?.reduce(member, join) ?? directory
            for path in [innerCopy(number, in: directory), innerCopy(number, in: moved)] where try disk.exists(path) { return path }
            return moved
        }
        return DataDirectory(member: member, snapshots: try part(layout.snapshots), wal: try part(layout.wal))
    }

    /// Renames the member's files. `Note.standing` goes last, because the segments that a crash leaves could pass for a whole log.
    /// - Returns: the path of the copy.
    func setAside(number chosen: UInt64? = nil) throws(FileError) -> String {
        let next = (try copies().last?.number ?? 0) + 1
        let number = chosen ?? next
        if isFixed { return try setAsideInParts(number) }
        if hasOtherWAL { try moveOwnFiles(in: layout.wal, to: innerCopy(number, in: layout.wal)) }
        try disk.rename(layout.member, to: outerCopy(number))
        try disk.syncDirectory(layout.path)
        return outerCopy(number)
    }

    private func setAsideInParts(_ number: UInt64) throws(FileError) -> String {
        let member = layout.member
        // A copy gets its number last. So a repetition completes it, and makes no newer one for which this one would be deleted.
        let unfinished = "\(member)/\(DataDirectory.innerCopyPrefix)tmp"
        var hasWork = try disk.exists(unfinished)
        for directory in directories where try !ownNames(in: directory).isEmpty { hasWork = true }
        if !hasWork, let copy = try newestCopy() {
            try remove(.standing)
            return copy
        }
        try disk.createDirectory(unfinished, mode: 0o700)
        try disk.syncDirectory(member)
        for directory in directories {
            let isElsewhere = directory != member && (disk.isLinkOrMountPoint(directory) || directory == layout.wal && hasOtherWAL)
            try moveOwnFiles(
                in: directory, to: isElsewhere ? innerCopy(number, in: directory) : unfinished + directory.dropFirst(member.count))
        }
        let copy = disk.isLinkOrMountPoint(member) ? innerCopy(number, in: member) : outerCopy(number)
        try disk.rename(unfinished, to: copy)
        try disk.syncDirectory(parentDirectory(of: copy))
        try remove(.standing)
        return copy
    }

    private func moveOwnFiles(in directory: String, to target: String) throws(FileError) {
        guard try disk.exists(directory) else { return }
        try disk.createDirectory(target, mode: 0o700)
        try disk.syncDirectory(parentDirectory(of: target))
        for name in try ownNames(in: directory) {
            // A number is used again if the operator has deleted only a part of its copy.
            var moved = "\(target)/\(name)"
            while try disk.exists(moved) { moved += "-again" }
            try disk.rename("\(directory)/\(name)", to: moved)
        }
        try disk.syncDirectory(target)
        try disk.syncDirectory(directory)
    }

    /// Exempts the present copies from `removeOlderCopies`. A restore needs that, because its cluster lacks their writes.
    /// - Returns: the path of the mark; nil if there is no copy.
    func keepCopies() throws(FileError) -> String? {
        guard let copy = try newestCopy(), try disk.status(copy)?.isDirectory == true else { return nil }
        let mark = join(copy, Self.keepName)
        if try !disk.exists(mark) { try disk.open(mark, .createNew).close() }
        try disk.syncDirectory(copy)
        // An interrupted process may have named the copy without making that durable.
        try disk.syncDirectory(parentDirectory(of: copy))
        return mark
    }

    /// Deletes the copies since the last restore, except for the newest.
    /// - Returns: their paths.
    package func removeOlderCopies() throws(FileError) -> [String] {
        var older: [(number: UInt64, path: String)] = []
        for copy in try copies().dropLast() { older = try names(in: copy.path).contains(Self.keepName) ? [] : older + [copy] }
        for copy in older {
            for directory in directories where directory != layout.member { try disk.removeTree(innerCopy(copy.number, in: directory)) }
            try disk.removeTree(copy.path)
        }
        return older.map(\.path)
    }
}

extension FileSystem {
    /// The names that lead from `directory` down to `path`, however both are spelled; nil if `path` is not inside.
    package func names(from directory: String, to path: String) -> [String]? {
        if directory == path || isSameFile(directory, path) { return [] }
        let parent = parentDirectory(of: path)
        guard parent != path, let name = path.split(separator: "/").last, name != ".." else { return nil }
        return names(from: directory, to: parent).map { $0 + [String(name)] }
    }
}
