import EtcdAdmission
import Testing

@testable import EtcdServerConfiguration

@Suite("Limits of cgroups")
struct ControlGroupsTests {
    private static let version2 = "30 20 0:26 / /groups rw shared:4 - cgroup2 cgroup2 rw\n"
    private static let version1 = "31 20 0:27 /pods/a /memory rw - cgroup cgroup rw,cpu,memory\n"

    private func files(_ groups: String, _ mounts: String, _ others: [String: String]) -> (String) throws -> [UInt8] {
        { path in
            let text = others[path] ?? ["/proc/self/cgroup": groups, "/proc/self/mountinfo": mounts][path]
            guard let text else { throw FileMissing(description: path) }
            return Array(text.utf8)
        }
    }

    @Test("the lowest limit on the way up counts", arguments: ["memory.max", "a/memory.max", "a/b:c/memory.max"])
    func nested(lowest: String) {
        var limits = ["/groups/a/memory.max": "max\n", "/groups/a/b:c/memory.max": "900\n", "/groups/other/memory.max": "1\n"]
        limits["/groups/" + lowest] = "500\n"
        #expect(ControlGroups.memoryBytes(files("0::/a/b:c\n", Self.version2, limits)) == 500)
    }

    @Test("a container of version 1 sees only its part of the groups")
    func container() {
        var limits = ["/memory/memory.limit_in_bytes": "9223372036854771712\n", "/memory/b/memory.limit_in_bytes": "700\n"]
        let (groups, mounts) = ("5:pids:/\n4:cpu,memory:/pods/a/b\n0::/\n", Self.version2 + Self.version1)
        #expect(ControlGroups.memoryBytes(files(groups, mounts, limits)) == 700)
        limits["/memory/memory.stat"] = "cache 5\nhierarchical_memory_limit 600\n"
        #expect(ControlGroups.memoryBytes(files(groups, mounts, limits)) == 600)
    }

    @Test("odd files and the limits of other groups do not count", arguments: ["", "0:", "0::/../a", "4:memory:/pods", "4:memory:/pods/a"])
    func odd(groups: String) {
        let limits = ["/groups/memory.max": "5\n", "/memory/memory.limit_in_bytes": "-1\n"]
        #expect(ControlGroups.memoryBytes(files(groups, "- cgroup2\n" + Self.version2 + Self.version1, limits)) == nil)
    }

    @Test("the processors are the fewest that affinity, machine and the quotas on the way up allow")
    func processors() {
        var others = [
            "/proc/self/status": "Cpus_allowed:\tff\nCpus_allowed_list:\t0-5,8,20-239\n", "/sys/devices/system/cpu/online": "0-15\n",
            "/groups/a/b/cpu.max": "max 100000\n", "/groups/other/cpu.max": "1 100000\n", "/memory/cpu.cfs_quota_us": "-1\n",
            "/memory/cpu.cfs_period_us": "100000\n",
        ]
        func count() -> Int { Processors.count(files("4:cpu,memory:/pods/a\n0::/a/b\n", Self.version2 + Self.version1, others)) }
        #expect(count() == 7)
        others["/groups/a/cpu.max"] = "400000 100000\n"
        #expect(count() == 4)
        others["/memory/cpu.cfs_quota_us"] = "250000\n"
        #expect(count() == 3)
        others["/groups/a/b/cpu.max"] = "5000 100000\n"
        #expect(count() == 1)
    }

    @Test("the pools shrink, but an explicit budget stays", arguments: ["none", "flag", "environment", "file"])
    func configuration(source: String) {
        let outcome = ServerConfiguration.parse(
            arguments: ["etcd"] + (["flag": ["--read-memory-budget=268435456"], "file": ["--config-file=f"]][source] ?? []),
            environment: source == "environment" ? ["ETCD_READ_MEMORY_BUDGET": "268435456"] : [:],
            readFile: files("0::/", Self.version2, ["/groups/memory.max": "\(1 << 30)", "f": "Read-Memory-Budget: 268435456"]))
        guard case .run(let configuration, _) = outcome else {
            Issue.record("not started: \(outcome)")
            return
        }
        #expect(configuration.requests.pools.requests == 64 << 20)
        #expect(configuration.requests.pools.reads == (source == "none" ? 64 : 256) << 20)
    }

    private func budget(_ flag: String, _ limits: [String: String]) -> MemoryBudget? {
        let outcome = ServerConfiguration.parse(
            arguments: ["etcd", "--memory-limit=" + flag], environment: [:], readFile: files("0::/", Self.version2, limits))
        guard case .run(let configuration, _) = outcome else { return nil }
        return configuration.requests.memory
    }

    @Test("the lower of --memory-limit and the cgroup's limit counts, and memory.high only sizes the pools")
    func memoryLimit() {
        let limits = ["/groups/memory.max": "\(1 << 30)", "/groups/memory.high": "\(1 << 29)"]
        #expect(budget("", limits)?.limitBytes == 1 << 30 && budget("", limits)?.sizingBytes == 1 << 29)
        #expect(budget("2GiB", limits)?.limitBytes == 1 << 30 && budget("256Mi", limits)?.limitBytes == 1 << 28)
        #expect(budget("none", limits)?.isLimited == false && budget("", [:])?.isLimited == false)
        #expect(["1.5G", "1500 MB", "1500000000"].allSatisfy { budget($0, [:])?.limitBytes == 1_500_000_000 })
        #expect(["512", "0", "-1Gi", "Gi", "1Xi", "1.2.3G", "99999999999Ti"].allSatisfy { budget($0, [:]) == nil })
        let unlimited = files("4:memory:/pods/a\n", Self.version1, ["/memory/memory.limit_in_bytes": "9223372036854771712\n"])
        #expect(ControlGroups.memoryBytes(unlimited) == nil)
    }

    @Test("a large host gets only the event loops that fit into the limits of memory and tasks")
    func loops() {
        #expect(Processors.loops(processors: 192, memoryBytes: .max, tasks: nil) == 64)
        #expect(Processors.loops(processors: 192, memoryBytes: 128 << 20, tasks: nil) == 2)
        #expect(Processors.loops(processors: 192, memoryBytes: .max, tasks: 100) == 3)
        #expect(Processors.loops(processors: 1, memoryBytes: 1 << 20, tasks: 100) == 1)
        #expect(ControlGroups.tasks(files("0::/a\n", Self.version2, ["/groups/pids.max": "100\n", "/groups/a/pids.max": "max\n"])) == 100)
    }

    @Test("the pools take half of the limit, never grow, and have room for the largest request")
    func sizes() {
        for limit in [512 << 20, 1 << 30, 3 << 30] {
            let pools = PoolSizes(memoryBytes: limit, messageBytes: 2 << 20)
            let sizes: [Int] = [
                pools.requests, 2 * pools.reads, pools.incompleteRequests / 4 * 5, pools.uncommitted, pools.followerEntries,
            ]
            #expect(sizes.reduce(0, +) == limit / 2)
        }
        #expect(PoolSizes(memoryBytes: .max, messageBytes: .max) == PoolSizes())
        #expect(PoolSizes(memoryBytes: 1, messageBytes: 10 << 20).requests == 40 << 20)
    }
}
