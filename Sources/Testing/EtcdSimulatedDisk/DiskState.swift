// The complete state of a simulated disk as one value: nodes, names, open handles, and the count of operations.
//
// If a power failure is planned for an operation, the operation first changes the visible state, and then throws.
// `afterPowerFailure` decides at random whether this change survives, as for every change that is not synchronized.

import EtcdBase
import EtcdFileIO

struct DiskState {
    static let root = 0

    struct Handle {
        var node: Int
        var path: String
        var writable: Bool
    }

    var random: SeededRandom
    var faults: DiskFaults
    var powerIsOff = false
    var operationCount = 0
    var synchronizationCount = 0
    var writeCount = 0
    /// The names of the operations since `startTrace`; nil before it.
    var trace: [String]?
    /// The parts of mapped files that were read ahead since `startTrace`; nil before it.
    var pagesReadAhead: [(path: String, range: Range<Int>)]?
    /// The percentage of mapped pages that are reported as not in memory.
    var missingPagesPercent = 0
    /// The number of bytes that are locked in memory, for each mapping that has any.
    var lockedBytes: [Int: Int] = [:]

    var files: [Int: FileNode] = [:]
    var directories: [Int: DirectoryNode] = [DiskState.root: DirectoryNode(mode: 0o755)]
    var mounts: [String] = []
    var pendingChanges: [NameChange] = []
    var handles: [Int: Handle] = [:]
    private var lastNumber = DiskState.root

    init(random: SeededRandom, faults: DiskFaults) {
        self.random = random
        self.faults = faults
    }

    /// A number that no node, handle or view has had before.
    mutating func newNumber() -> Int {
        lastNumber += 1
        return lastNumber
    }

    // MARK: Counting

    /// Counts a changing operation. Returns true if the power fails during the operation: the caller must then change the visible
    /// state and throw.
    mutating func begin(_ operation: String, _ path: String) throws(FileError) -> Bool {
        if powerIsOff { throw .powerFailure(operation, path) }
        operationCount += 1
        trace?.append("\(operation) \(path)")
        if operationCount == faults.powerFailsAtOperation { powerIsOff = true }
        return powerIsOff
    }

    /// Counts a synchronization. Returns true if it must fail.
    mutating func beginSynchronization() -> Bool {
        synchronizationCount += 1
        return synchronizationCount == faults.failingSynchronization
    }

    func requirePower(_ operation: String, _ path: String) throws(FileError) {
        if powerIsOff { throw .powerFailure(operation, path) }
    }

    /// The free bytes; `Int.max` if the disk has no capacity limit.
    var freeBytes: Int {
        guard let capacity = faults.capacityBytes else { return Int.max }
        return max(0, Int(capacity) - files.values.reduce(0) { $0 + $1.visible.size })
    }

    /// Chooses at random which of 32 mapped pages count as being in memory. Their bits are set in the result.
    mutating func findResidentPages() -> UInt32 {
        if missingPagesPercent == 0 { return .max }
        return (0..<32).reduce(0) { found, page in random.next() % 100 < missingPagesPercent ? found : found | 1 << UInt32(page) }
    }

    // MARK: Names

    func components(_ path: String) -> [Substring] {
        path.split(separator: "/").filter { $0 != "." }
    }

    /// The node a path names, if any.
    func node(at path: String) -> Int? {
        var current = Self.root
        for component in components(path) {
            guard let next = directories[current]?.visible[String(component)] else { return nil }
            current = next
        }
        return current
    }

    /// The directory that holds the last name of `path`, and that name.
    func parent(of path: String, _ operation: String) throws(FileError) -> (directory: Int, name: String) {
        var rest = components(path)
        guard let name = rest.popLast() else { throw FileError(operation, path, .isDirectory) }
        var current = Self.root
        for component in rest {
            guard let next = directories[current]?.visible[String(component)] else {
                throw FileError(operation, path, .notFound)
            }
            guard directories[next] != nil else { throw FileError(operation, path, .notADirectory) }
            current = next
        }
        return (current, String(name))
    }

    mutating func link(_ node: Int, in directory: Int, as name: String) {
        directories[directory]?.visible[name] = node
        pendingChanges.append(.link(directory: directory, name: name, node: node))
    }

    mutating func unlink(_ name: String, in directory: Int) {
        directories[directory]?.visible[name] = nil
        pendingChanges.append(.unlink(directory: directory, name: name))
    }

    mutating func synchronizeNames(of directory: Int) {
        let covered = pendingChanges.filter { $0.touches(directory) }
        pendingChanges.removeAll { $0.touches(directory) }
        for change in covered { apply(change) }
        collectGarbage()
    }

    /// Applies a change to the durable names. Does nothing if the change's directory no longer exists.
    mutating func apply(_ change: NameChange) {
        switch change {
        case .link(let directory, let name, let node):
            directories[directory]?.durable[name] = node
        case .unlink(let directory, let name):
            directories[directory]?.durable[name] = nil
        case .rename(let source, let sourceName, let target, let targetName, let node):
            if directories[source]?.durable[sourceName] == node { directories[source]?.durable[sourceName] = nil }
            directories[target]?.durable[targetName] = node
        }
    }

    /// Removes the nodes that no name, pending change or handle refers to.
    mutating func collectGarbage() {
        var live: Set<Int> = [Self.root]
        live.formUnion(handles.values.map(\.node))
        live.formUnion(pendingChanges.compactMap(\.node))
        var unvisited = Array(live)
        while let node = unvisited.popLast() {
            guard let directory = directories[node] else { continue }
            for next in [directory.visible.values, directory.durable.values].joined() where live.insert(next).inserted {
                unvisited.append(next)
            }
        }
        files = files.filter { live.contains($0.key) }
        directories = directories.filter { live.contains($0.key) }
    }
}

/// The system errors that this disk can return, with Linux's numbers and messages.
enum Reason {
    case notFound, inputOutput, badDescriptor, exists, notADirectory, isDirectory, noSpace, notEmpty, noMemory, busy

    var number: Int32 {
        switch self {
        case .notFound: 2
        case .inputOutput: 5
        case .badDescriptor: 9
        case .exists: 17
        case .notADirectory: 20
        case .isDirectory: 21
        case .noSpace: 28
        case .notEmpty: 39
        case .noMemory: 12
        case .busy: 16
        }
    }

    var words: String {
        switch self {
        case .notFound: "no such file or directory"
        case .inputOutput: "input/output error"
        case .badDescriptor: "bad file descriptor"
        case .exists: "file exists"
        case .notADirectory: "not a directory"
        case .isDirectory: "is a directory"
        case .noSpace: "no space left on device"
        case .notEmpty: "directory not empty"
        case .noMemory: "cannot allocate memory"
        case .busy: "device or resource busy"
        }
    }
}

extension FileError {
    init(_ operation: String, _ path: String, _ reason: Reason) {
        self.init(operation: operation, path: path, number: reason.number, reason: reason.words)
    }

    static func powerFailure(_ operation: String, _ path: String) -> FileError {
        FileError(operation: operation, path: path, number: 0, reason: "the simulated power is off")
    }
}
