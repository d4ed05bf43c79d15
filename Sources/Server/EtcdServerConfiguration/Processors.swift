// How many processors this process can use at once. swift-nio's `System.coreCount` knows neither the affinity nor a service's quota.

import EtcdAdmission
import EtcdFileIO
import Glibc

package enum Processors {
    package static let usable: Int = count { try POSIXFileSystem().read($0) }

    /// Reads the limits anew, because Kubernetes resizes running pods.
    package static func count(_ readFile: (String) throws -> [UInt8]) -> Int {
        func text(_ path: String) -> String { String(decoding: (try? readFile(path)) ?? [], as: UTF8.self) }
        let label: String = "Cpus_allowed_list:"
        let affinity: Substring? = text("/proc/self/status").split(separator: "\n").first { $0.hasPrefix(label) }?.dropFirst(label.count)
        // The affinity can include processors that the machine does not have now.
        let lists: [Set<Int>] = [affinity ?? "", text("/sys/devices/system/cpu/online")[...]].map(numbers).filter { !$0.isEmpty }
        let allowed: Int? = lists.first.map { lists.reduce($0) { $0.intersection($1) }.count }
        return max(1, [allowed, ControlGroups.processors(readFile)].compactMap(\.self).min() ?? sysconf(Int32(_SC_NPROCESSORS_ONLN)))
    }

    /// How many event loops for clients fit into the limits of processors, memory and tasks. More than 64 have no benefit.
    static func loops(processors: Int, memoryBytes: Int, tasks: Int?) -> Int {
        min(processors, 64, max(2, min(memoryBytes / Limits.loopMemoryBytes, (tasks ?? .max) / Limits.loopTasks)))
    }

    /// The numbers in a list such as `0-3,8`.
    private static func numbers(in list: Substring) -> Set<Int> {
        let ranges: [[UInt16]] = list.split { $0 == "," || $0.isWhitespace }.map { $0.split(separator: "-").compactMap { UInt16($0) } }
        return Set(ranges.flatMap { ends in stride(from: Int(ends.first ?? 1), through: Int(ends.last ?? 0), by: 1) })
    }
}
