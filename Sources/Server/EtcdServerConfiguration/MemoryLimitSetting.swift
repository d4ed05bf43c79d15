// `--memory-limit`, and the budget that follows from it and from the cgroup.

package import EtcdAdmission

enum MemoryLimitSetting: Equatable {
    case controlGroup
    case none
    /// A lower limit of the cgroup still counts.
    case bytes(Int)

    /// As in Kubernetes, and in `GOMEMLIMIT`.
    private static let units: [String: Double] = [
        "": 1, "k": 1e3, "m": 1e6, "g": 1e9, "t": 1e12, "ki": 0x1p10, "mi": 0x1p20, "gi": 0x1p30, "ti": 0x1p40,
    ]

    init?(_ text: String) {
        if text.isEmpty || text == "none" {
            self = text.isEmpty ? .controlGroup : .none
            return
        }
        let digits: Substring = text.prefix { $0.isASCII && $0.isNumber || $0 == "." }
        let unit: Substring = text.dropFirst(digits.count).lowercased().drop { $0 == " " }
        guard let number = Double(digits), let factor = Self.units[String(unit.hasSuffix("b") ? unit.dropLast() : unit)],
            let bytes = Int(exactly: (number * factor).rounded()), bytes >= Limits.memoryLimitBytesMin
        else { return nil }
        self = .bytes(bytes)
    }
}

extension ServerConfiguration {
    /// Whether a limit is that of `--memory-limit`, and not the cgroup's.
    package func namesMemoryLimit(_ bytes: Int) -> Bool { MemoryLimitSetting(requests.memoryLimitText) == .bytes(bytes) }

    /// The flag that gives each of several members in this process's cgroup its share of the limit, if there is one.
    package static func memoryFlags(sharedBy members: Int, _ readFile: (String) throws -> [UInt8]) -> [String] {
        ControlGroups.memoryBytes(readFile).map { ["--memory-limit=\(max(Limits.memoryLimitBytesMin, $0 / members))"] } ?? []
    }

    /// Reads the cgroup's files anew, because Kubernetes resizes running pods.
    package func memoryBudget(_ readFile: (String) throws -> [UInt8]) -> MemoryBudget {
        let setting: MemoryLimitSetting = MemoryLimitSetting(requests.memoryLimitText) ?? .controlGroup
        var limit: Int? = setting == .none ? nil : ControlGroups.memoryBytes(readFile)
        if case .bytes(let bytes) = setting { limit = min(bytes, limit ?? .max) }
        let budget: Int = Int(clamping: requests.readMemoryBudget)
        // The keys of a file match in any case. The defaults of an image change a value without being explicit.
        let isSet: Bool = budget != Limits.readMemoryBytes || self.isSet("read-memory-budget")
        return MemoryBudget(
            limitBytes: limit, highBytes: setting == .none ? nil : ControlGroups.highMemoryBytes(readFile),
            messageBytes: requests.messageBytesMax, readBytes: isSet ? budget : nil)
    }
}
