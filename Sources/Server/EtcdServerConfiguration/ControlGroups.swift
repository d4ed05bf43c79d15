// Finds the memory limit that a container or a service has set for this process.

/// Reads Linux's cgroups of both versions. Files that are missing or make no sense set no limit.
enum ControlGroups {
    /// The lowest limit of the process's group and of all visible groups above it. Version 1 has a huge number for no limit.
    static func memoryBytes(_ readFile: (String) throws -> [UInt8]) -> Int? {
        func lines(_ path: String) -> [Substring] { String(decoding: (try? readFile(path)) ?? [], as: UTF8.self).split(separator: "\n") }
        let mounts = lines("/proc/self/mountinfo").compactMap(Mount.init)
        var limits: [Int] = []
        for line in lines("/proc/self/cgroup") {
            // A number, the controllers (none in version 2), and the group.
            let fields = line.split(separator: ":", maxSplits: 2, omittingEmptySubsequences: false)
            guard fields.count == 3, fields[1].isEmpty || hasMemory(fields[1]) else { continue }
            let group = fields[2].split(separator: "/")
            for mount in mounts where mount.isVersion2 == fields[1].isEmpty && group.starts(with: mount.root) && !group.contains("..") {
                for end in mount.root.count...group.count {
                    let folder = ([mount.point] + group[mount.root.count..<end]).joined(separator: "/")
                    limits += mount.files.flatMap { lines("\(folder)/\($0)") }.compactMap(limit)
                }
            }
        }
        return limits.filter { $0 > 0 }.min()
    }

    private static func limit(_ line: Substring) -> Int? {
        // Version 1 also tells the limit of groups that a container cannot see.
        let label = "hierarchical_memory_limit "
        return Int(line.hasPrefix(label) ? line.dropFirst(label.count) : line)
    }

    private static func hasMemory(_ controllers: Substring) -> Bool { controllers.split(separator: ",").contains("memory") }

    private struct Mount {
        /// The group whose files are at `point`. In a container it is often not the topmost one.
        let root: [Substring]
        let point: Substring
        let isVersion2: Bool

        var files: [String] { isVersion2 ? ["memory.max", "memory.high"] : ["memory.limit_in_bytes", "memory.stat"] }

        /// The line ends with the type of the file system, its source and its options.
        init?(_ line: Substring) {
            let fields = line.split(separator: " ")
            guard fields.count >= 10 else { return nil }
            let type = fields[fields.count - 3]
            guard type == "cgroup2" || type == "cgroup" && hasMemory(fields[fields.count - 1]) else { return nil }
            (root, point, isVersion2) = (fields[3].split(separator: "/"), fields[4], type == "cgroup2")
        }
    }
}
