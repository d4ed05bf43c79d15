// The contents of a simulated disk: files and directories, each with a visible and a durable state, and changes of names that
// are not durable yet.

/// A file. Reads return `visible`; a power failure leaves `durable` and a random part of the dirty sectors.
struct FileNode {
    /// Memory that `File.map` has returned, and in which later writes must appear. It is stored as an address, because the
    /// state is inside a mutex and pointers are not `Sendable`.
    struct View {
        var id: Int
        var address: UInt
        var length: Int
    }

    var mode: UInt16
    var visible = FileContents()
    var durable = FileContents()
    /// Sectors that differ, or may differ, from their durable state.
    var dirtySectors: Set<Int> = []
    /// Sectors whose synchronization failed: the system treats them as clean, but they are not durable.
    var abandonedSectors: Set<Int> = []
    /// Sectors for which `read` fails, until they are written again.
    var unreadableSectors: Set<Int> = []
    var views: [View] = []
    /// The handle that holds the exclusive lock.
    var lockHolder: Int?
    /// When the visible and the durable contents were changed. The disk has no clock, so it uses a number that only increases.
    var modificationTimes = (visible: 0, durable: 0)

    mutating func write(_ source: UnsafeRawBufferPointer, at offset: Int) {
        guard source.count > 0 else { return }
        if offset > visible.size { resize(to: offset) }
        visible.write(source, at: offset)
        for sector in offset / FileContents.sectorSize...(offset + source.count - 1) / FileContents.sectorSize {
            dirtySectors.insert(sector)
            abandonedSectors.remove(sector)
            if !unreadableSectors.isEmpty { unreadableSectors.remove(sector) }
        }
        for view in views { view.show(source, at: offset) }
    }

    mutating func resize(to size: Int) {
        let before = visible.size
        if size < before { dirtySectors.formUnion(visible.storedSectors(from: size)) }
        visible.resize(to: size)
        unreadableSectors = unreadableSectors.filter { $0 * FileContents.sectorSize < size }
        for view in views {
            // On a real system, reading mapped memory behind the end of the file stops the process. In the simulation, it returns
            // wrong bytes.
            if size < before { view.fill(size..<before, 0xDB) } else { view.fill(before..<size, 0) }
        }
    }

    /// Makes everything visible durable, except sectors whose earlier synchronization failed and that were not written since.
    mutating func synchronize() {
        modificationTimes.durable = modificationTimes.visible
        durable.resize(to: visible.size)
        let perBlock = FileContents.blockSize / FileContents.sectorSize
        for block in Set(dirtySectors.map { $0 / perBlock }) {
            let sectors = block * perBlock..<(block + 1) * perBlock
            if sectors.contains(where: { abandonedSectors.contains($0) }) {
                for sector in sectors where !abandonedSectors.contains(sector) {
                    durable.setSector(sector, visible.sector(sector))
                }
            } else {
                durable.takeBlock(block, from: visible)
            }
        }
        dirtySectors = []
    }

    mutating func failSynchronization() {
        abandonedSectors.formUnion(dirtySectors)
        dirtySectors = []
    }
}

extension FileNode.View {
    private var memory: UnsafeMutableRawBufferPointer {
        UnsafeMutableRawBufferPointer(start: UnsafeMutableRawPointer(bitPattern: address), count: length)
    }

    func show(_ source: UnsafeRawBufferPointer, at offset: Int) {
        guard offset < length else { return }
        let count = min(source.count, length - offset)
        UnsafeMutableRawBufferPointer(rebasing: memory[offset..<offset + count])
            .copyMemory(from: UnsafeRawBufferPointer(rebasing: source[0..<count]))
    }

    func fill(_ range: Range<Int>, _ byte: UInt8) {
        let inside = range.clamped(to: 0..<length)
        guard !inside.isEmpty else { return }
        UnsafeMutableRawBufferPointer(rebasing: memory[inside]).fill(with: byte)
    }
}

/// A directory: names as programs see them, and as a power failure would leave them.
struct DirectoryNode {
    var mode: UInt16
    var visible: [String: Int] = [:]
    var durable: [String: Int] = [:]
}

/// A change of file names that is not durable yet, because its directory was not synchronized since.
enum NameChange {
    case link(directory: Int, name: String, node: Int)
    case unlink(directory: Int, name: String)
    case rename(source: Int, sourceName: String, target: Int, targetName: String, node: Int)

    /// Whether synchronizing `directory` makes the change durable. For a rename, synchronizing one of its two directories is
    /// enough, because a rename is a single entry in the file system's journal.
    func touches(_ directory: Int) -> Bool {
        switch self {
        case .link(let changed, _, _), .unlink(let changed, _): changed == directory
        case .rename(let source, _, let target, _, _): source == directory || target == directory
        }
    }

    /// The directory whose pending changes include this one. After a power failure, only the first pending changes of each
    /// directory survive.
    var directory: Int {
        switch self {
        case .link(let directory, _, _), .unlink(let directory, _): directory
        case .rename(_, _, let target, _, _): target
        }
    }

    /// The node that the change refers to. It must be kept as long as the change is pending.
    var node: Int? {
        switch self {
        case .link(_, _, let node), .rename(_, _, _, _, let node): node
        case .unlink: nil
        }
    }
}
