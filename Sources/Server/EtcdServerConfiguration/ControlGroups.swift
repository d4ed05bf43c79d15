// Finds the limits of memory, processors and tasks that a container or a service has set for this process.

/// Reads Linux's cgroups of both versions. Files that are missing or make no sense set no limit.
enum ControlGroups {
    /// Version 1 has a number above this for no limit.
    private static let unlimited: Int = 1 << 62

    static func memoryBytes(_ readFile: (String) throws -> [UInt8]) -> Int? {
        lowest("memory", version1: ["memory.limit_in_bytes", "memory.stat"], version2: ["memory.max"], readFile)
    }

    /// Above this, the kernel slows the process down, but does not kill it.
    static func highMemoryBytes(_ readFile: (String) throws -> [UInt8]) -> Int? {
        lowest("memory", version1: [], version2: ["memory.high"], readFile)
    }

    static func tasks(_ readFile: (String) throws -> [UInt8]) -> Int? {
        lowest("pids", version1: ["pids.max"], version2: ["pids.max"], readFile)
    }

    /// The lowest limit of the process's group and of all visible groups above it.
    private static func lowest(
        _ controller: Substring, version1: [String], version2: [String], _ readFile: (String) throws -> [UInt8]
    ) -> Int? {
        folders(of: controller, readFile).flatMap { folder, isVersion2 in
            (isVersion2 ? version2 : version1).flatMap { lines("\(folder)/\($0)", readFile) }
        }.compactMap(limit).filter { $0 > 0 && $0 < unlimited }.min()
    }

    /// The lowest quota of the same groups in processors, rounded up.
    static func processors(_ readFile: (String) throws -> [UInt8]) -> Int? {
        folders(of: "cpu", readFile).compactMap { folder, isVersion2 -> Int? in
            let words: [Substring] = (isVersion2 ? ["cpu.max"] : ["cpu.cfs_quota_us", "cpu.cfs_period_us"])
                .flatMap { lines("\(folder)/\($0)", readFile) }.flatMap { $0.split(separator: " ") }
            guard words.count == 2, let quota = Int(words[0]), let period = Int(words[1]), quota > 0, period > 0 else { return nil }
            return (quota - 1) / period + 1
        }.min()
    }

    private static func folders(of controller: Substring, _ readFile: (String) throws -> [UInt8]) -> [(path: String, isVersion2: Bool)] {
        let mounts = lines("/proc/self/mountinfo", readFile).compactMap { Mount($0, controller) }
        var folders: [(path: String, isVersion2: Bool)] = []
        for line in lines("/proc/self/cgroup", readFile) {
            // A number, the controllers (none in version 2), and the group.
            let fields = line.split(separator: ":", maxSplits: 2, omittingEmptySubsequences: false)
            guard fields.count == 3, fields[1].isEmpty || has(controller, fields[1]) else { continue }
            let group = fields[2].split(separator: "/")
            for mount in mounts where mount.isVersion2 == fields[1].isEmpty && group.starts(with: mount.root) && !group.contains("..") {
                for end in mount.root.count...group.count {
                    folders.append((([mount.point] + group[mount.root.count..<end]).joined(separator: "/"), mount.isVersion2))
                }
            }
        }
        return folders
    }

    private static func lines(_ path: String, _ readFile: (String) throws -> [UInt8]) -> [Substring] {
        String(decoding: (try? readFile(path)) ?? [], as: UTF8.self).split(separator: "\n")
    }

    private static func limit(_ line: Substring) -> Int? {
        // Version 1 also tells the limit of groups that a container cannot see.
        let label = "hierarchical_memory_limit "
        return Int(line.hasPrefix(label) ? line.dropFirst(label.count) : line)
    }

    private static func has(_ controller: Substring, _ controllers: Substring) -> Bool {
        controllers.split(separator: ",").contains(controller)
    }

    private struct Mount {
        /// The group whose files are at `point`. In a container it is often not the topmost one.
        let root: [Substring]
        let point: Substring
        let isVersion2: Bool

        /// The line ends with the type of the file system, its source and its options.
        init?(_ line: Substring, _ controller: Substring) {
            let fields = line.split(separator: " ")
            guard fields.count >= 10 else { return nil }
            let type = fields[fields.count - 3]
            guard type == "cgroup2" || type == "cgroup" && has(controller, fields[fields.count - 1]) else { return nil }
            (root, point, isVersion2) = (fields[3].split(separator: "/"), fields[4], type == "cgroup2")
        }
    }
}
