// The system's information about this process: its threads, memory and command line.

import CEtcdProfiler
import EtcdBase

#if canImport(Glibc)
import Glibc
#elseif canImport(Musl)
import Musl
#endif

/// How much memory the process holds, and how much of it is in use.
package enum ProcessMemory {
    /// The resident bytes that belong to no file. Unlike `unused`, this does not walk the heap.
    package static func own() -> UInt64? { ProcessFacts.memory().map { $0.resident - min($0.shared, $0.resident) } }

    /// The bytes that the allocator holds without using them, and the bytes in use. Nil if the system or the allocator does not
    /// report them.
    package static func unused() -> (bytes: UInt64, used: UInt64)? {
        guard let own = own(), let heap = ProcessFacts.allocator() else { return nil }
        let used = heap.arena_used + heap.mapped
        return (own - min(used, own), used)
    }
}

enum ProcessFacts {
    struct Thread: Sendable, Equatable {
        var id: UInt64
        var name: String
        /// The state as `ps` shows it, such as R, S or D.
        var state: String
    }

    static func nanosecondsSince1970() -> Int64 {
        var time = timespec()
        clock_gettime(CLOCK_REALTIME, &time)
        return Int64(time.tv_sec) * 1_000_000_000 + Int64(time.tv_nsec)
    }

    // MARK: Threads

    static func threads() -> [Thread] {
        guard let folder = opendir("/proc/self/task") else { return [] }
        defer { closedir(folder) }
        var found: [Thread] = []
        while let entry = readdir(folder) {
            let name = withUnsafeBytes(of: entry.pointee.d_name) { raw in
                String(decoding: raw.prefix { $0 != 0 }, as: UTF8.self)
            }
            guard let id = UInt64(name), let thread = thread(id) else { continue }
            found.append(thread)
        }
        return found.sorted { $0.id < $1.id }
    }

    /// Returns nil if the thread has ended.
    static func threadName(_ id: UInt64) -> String? {
        read("/proc/self/task/\(id)/comm").map {
            String(decoding: $0.prefix { $0 != UInt8(ascii: "\n") }, as: UTF8.self)
        }
    }

    private static func thread(_ id: UInt64) -> Thread? {
        guard let name = threadName(id), let status = read("/proc/self/task/\(id)/stat") else { return nil }
        // The state follows the thread's name. The name is in parentheses and may contain parentheses itself, so the last one
        // counts.
        let rest = status.lastIndex(of: UInt8(ascii: ")")).map { status[($0 + 1)...] } ?? []
        return Thread(id: id, name: name, state: String(decoding: rest.dropFirst().prefix(1), as: UTF8.self))
    }

    // MARK: Memory

    /// The executable memory mappings, ordered by address.
    static func mappings() -> [Mapping] {
        var found = parse(maps: String(decoding: read("/proc/self/maps") ?? [], as: UTF8.self))
        for index in found.indices {
            var module = cprofiler_module()
            guard cprofiler_module_at(found[index].start, &module) != 0 else { continue }
            found[index].buildID = withUnsafeBytes(of: module.build_id) { raw in
                raw.prefix(module.build_id_length).hexDigits
            }
        }
        return found
    }

    /// Parses the executable mappings of `/proc/self/maps`. Its lines are `start-limit rights offset device number path`.
    static func parse(maps: String) -> [Mapping] {
        maps.split(separator: "\n").compactMap { line in
            let parts = line.split(separator: " ", maxSplits: 5, omittingEmptySubsequences: true)
            guard parts.count >= 5, parts[1].dropFirst(2).first == "x" else { return nil }
            let range = parts[0].split(separator: "-")
            guard range.count == 2, let start = UInt64(range[0], radix: 16), let limit = UInt64(range[1], radix: 16),
                let offset = UInt64(parts[2], radix: 16)
            else { return nil }
            let path = parts.count > 5 ? parts[5].drop { $0 == " " } : ""
            return Mapping(start: start, limit: limit, offset: offset, file: String(path))
        }
    }

    /// The resident memory of the process, and the part of it that is shared or belongs to files, in bytes. Nil if the system
    /// does not report it.
    static func memory() -> (resident: UInt64, shared: UInt64)? {
        guard let text = read("/proc/self/statm") else { return nil }
        let pages = String(decoding: text, as: UTF8.self).split(separator: " ").prefix(3).compactMap { UInt64($0) }
        guard pages.count == 3 else { return nil }
        let pageBytes = UInt64(sysconf(Int32(_SC_PAGESIZE)))
        return (pages[1] * pageBytes, pages[2] * pageBytes)
    }

    /// The statistics of the memory allocator; nil if it reports none.
    static func allocator() -> cprofiler_heap? {
        var heap = cprofiler_heap()
        return cprofiler_heap(&heap) != 0 ? heap : nil
    }

    // MARK: Files

    /// The arguments of the process, separated by zero bytes and without secrets.
    static func commandLine() -> [UInt8] {
        var line = read("/proc/self/cmdline") ?? []
        if line.last == 0 { line.removeLast() }
        let arguments = line.split(separator: 0, omittingEmptySubsequences: false).map { String(decoding: $0, as: UTF8.self) }
        return Array(withoutSecrets(arguments).joined(separator: "\0").utf8)
    }

    /// Reads a file of `/proc`. The size of such a file is unknown until all of it has been read.
    private static func read(_ path: String) -> [UInt8]? {
        let descriptor = open(path, O_RDONLY | O_CLOEXEC)
        guard descriptor >= 0 else { return nil }
        defer { close(descriptor) }
        var content: [UInt8] = []
        var piece = [UInt8](repeating: 0, count: 16 << 10)
        while true {
            let count = piece.withUnsafeMutableBytes { readOnce(descriptor, $0) }
            if count < 0, errno == EINTR { continue }
            guard count > 0 else { return count == 0 ? content : nil }
            content.append(contentsOf: piece[..<count])
        }
    }
}

private func readOnce(_ descriptor: Int32, _ space: UnsafeMutableRawBufferPointer) -> Int {
    read(descriptor, space.baseAddress, space.count)
}
