// The key index: all keys in order, with their revisions. It is a value: a copy takes constant time and serves as a view that
// later changes don't affect. The first change after a copy copies only the few nodes on the path to the key.

package import EtcdBase
import Synchronization

package struct KeyIndex: Sendable {
    private(set) var root = IndexNode.emptyLeaf()
    private var size: Size = Size()
    /// The last change of each revision that has several, in ascending order. Without it, a scan of the file would not notice that the
    /// last rows of a revision are missing.
    var revisionEnds = RevisionList()

    private struct Size {
        var keys: Int = 0
        var bytes: Int = 0
        var retired: RetiredLeaves = RetiredLeaves()
        var views: ViewGeneration = ViewGeneration()
        var replacedListBytes: Int = 0
        var viewedRevision: Int64 = 0

        mutating func makeUnique(_ node: inout IndexNode) { bytes += IndexNode.makeUnique(&node, retired) }
    }

    package init() {}

    /// The number of keys, including deleted ones that are not compacted yet.
    package var count: Int { size.keys }
    /// What the nodes and the histories have allocated.
    var treeBytes: Int { size.bytes }
    var retiredBytes: Int { size.retired.bytes }
    package var memoryBytes: Int { size.bytes + revisionEnds.memoryBytes }

    /// All copies share the counter, also older ones that have another root.
    mutating func hasCopies() -> Bool { !isKnownUniquelyReferenced(&size.retired) }

    /// The number of keys that exist now.
    package var liveCount: Int { root.liveCount }

    func history(of key: Bytes) -> KeyHistory? { key.withUnsafeBytes { IndexNode.find(root, $0) { $0 } } }

    func latestRow(of key: Bytes) -> (isLive: Bool, bytes: UInt16)? {
        key.withUnsafeBytes { IndexNode.find(root, $0) { ($0.isLive, $0.rowBytes) } }
    }

    // MARK: Changes

    /// Calls `change` with the key's history, or with nil if the key is not in the index, and stores the result.
    mutating func update(_ key: UnsafeRawBufferPointer, _ change: (inout KeyHistory?) -> Void) {
        size.makeUnique(&root)
        let position = Self.update(root, key, &size, change).position
        if let position, let (separator, right) = Self.split(root, after: position, &size) {
            var separators = PackedKeys()
            separators.insert(separator, at: 0)
            root = IndexNode(separators: separators, children: [root, right])
            size.bytes += root.ownBytes
        }
    }

    mutating func update(_ key: Bytes, _ change: (inout KeyHistory?) -> Void) {
        key.withUnsafeBytes { update($0, change) }
    }

    /// Updates the key in the subtree of `node`, which must not be shared.
    /// - Returns: the change in the number of live keys, and the index in `node` where an element was inserted, if any.
    private static func update(
        _ node: IndexNode, _ key: UnsafeRawBufferPointer, _ size: inout Size, _ change: (inout KeyHistory?) -> Void
    ) -> (grown: Int, position: Int?) {
        if node.isLeaf {
            size.bytes -= node.ownBytes
            defer { size.bytes += node.ownBytes }
            let (index, isFound) = node.keys.search(key)
            if isFound {
                let wasLive = node.histories[index].isLive
                // Moves the history out during the change, so that its array has a single owner and is changed in place.
                var history: KeyHistory? = KeyHistory(tombstone: Revision(main: 0))
                swapHistories(&node.histories[index], &history)
                size.bytes -= history?.listBytes ?? 0
                let sharedBytes: Int = size.viewedRevision > 0 ? history?.sharedListBytes(withViewAt: size.viewedRevision) ?? 0 : 0
                change(&history)
                guard let history else { preconditionFailure("an update does not remove") }
                if history.isLive, history.latest.main > size.viewedRevision { size.replacedListBytes += sharedBytes }
                size.bytes += history.listBytes
                node.histories[index] = history
                let grown = (history.isLive ? 1 : 0) - (wasLive ? 1 : 0)
                node.liveCount += grown
                return (grown, nil)
            }
            var history: KeyHistory?
            change(&history)
            guard let history else { return (0, nil) }
            node.insert(key, history, at: index)
            size.keys += 1
            size.bytes += history.listBytes
            let grown = history.isLive ? 1 : 0
            node.liveCount += grown
            return (grown, index)
        }
        let index = node.childIndex(key)
        size.makeUnique(&node.children[index])
        let (grown, position) = update(node.children[index], key, &size, change)
        node.liveCount += grown
        guard let position, let (separator, right) = split(node.children[index], after: position, &size) else { return (grown, nil) }
        size.bytes -= node.ownBytes
        node.children.insertInNode(right, at: index + 1)
        node.keys.insert(separator, at: index)
        size.bytes += node.ownBytes
        return (grown, index + 1)
    }

    private static func split(_ node: IndexNode, after position: Int, _ size: inout Size) -> (separator: Bytes, right: IndexNode)? {
        let before = node.ownBytes
        guard let parts = node.split(after: position) else { return nil }
        size.bytes += node.ownBytes + parts.right.ownBytes - before
        return parts
    }

    private static func swapHistories(_ stored: inout KeyHistory, _ taken: inout KeyHistory?) {
        guard var other = taken else { return }
        swap(&stored, &other)
        taken = other
    }

    // MARK: Reads

    /// Calls `body` for the keys of `range` in order, until it returns false. The key's bytes are only valid during the call.
    /// - Parameter skipsDead: leaves out subtrees in which no key exists now. Other deleted keys may still appear.
    func forEach(_ range: KeyRange, skipsDead: Bool = false, _ body: (UnsafeRawBufferPointer, KeyHistory) -> Bool) {
        range.key.withUnsafeBytes { start in
            if range.isSingleKey {
                if let history = history(of: range.key) { _ = body(start, history) }
            } else if range.isUnbounded {
                _ = Self.forEach(root, from: start, below: nil, skipsDead, body)
            } else {
                range.end.withUnsafeBytes { _ = Self.forEach(root, from: start, below: $0, skipsDead, body) }
            }
        }
    }

    private static func forEach(
        _ node: IndexNode, from start: UnsafeRawBufferPointer?, below end: UnsafeRawBufferPointer?, _ skipsDead: Bool,
        _ body: (UnsafeRawBufferPointer, KeyHistory) -> Bool
    ) -> Bool {
        if skipsDead, node.liveCount == 0 { return true }
        if node.isLeaf {
            let first = start.map { node.keys.search($0).index } ?? 0
            // If the whole leaf is below `end`, its keys need no further comparisons.
            let last = end.map { node.keys.search($0).index } ?? node.histories.count
            guard first < last else { return last == node.histories.count }
            for index in first..<last {
                if !node.keys.withKey(index, { body($0, node.histories[index]) }) { return false }
            }
            return last == node.histories.count
        }
        let first = start.map { node.childIndex($0) } ?? 0
        for index in first..<node.children.count {
            if index > first, let end, node.keys.withKey(index - 1, { compareBytes($0, end) }) >= 0 { return false }
            if !forEach(node.children[index], from: index == first ? start : nil, below: end, skipsDead, body) { return false }
        }
        return true
    }

    /// The same as `forEach`, from the last key to the first.
    func forEachBackwards(_ range: KeyRange, _ body: (UnsafeRawBufferPointer, KeyHistory) -> Bool) {
        if range.isSingleKey { return forEach(range, body) }
        range.key.withUnsafeBytes { start in
            range.end.withUnsafeBytes { _ = Self.forEachBackwards(root, from: start, below: range.isUnbounded ? nil : $0, body) }
        }
    }

    private static func forEachBackwards(
        _ node: IndexNode, from start: UnsafeRawBufferPointer?, below end: UnsafeRawBufferPointer?,
        _ body: (UnsafeRawBufferPointer, KeyHistory) -> Bool
    ) -> Bool {
        if node.isLeaf {
            let first: Int = start.map { node.keys.search($0).index } ?? 0
            let last: Int = end.map { node.keys.search($0).index } ?? node.histories.count
            return (first..<max(first, last)).reversed().allSatisfy { index in node.keys.withKey(index) { body($0, node.histories[index]) }
            }
        }
        let first: Int = start.map { node.childIndex($0) } ?? 0
        let last: Int = end.map { node.childIndex($0) } ?? node.children.count - 1
        return (first..<max(first, last + 1)).reversed().allSatisfy { index in
            forEachBackwards(node.children[index], from: index == first ? start : nil, below: index == last ? end : nil, body)
        }
    }

    /// Calls `body` for all keys in order, until it returns false. This includes the empty key, which is in no range.
    func forEachKey(_ body: (UnsafeRawBufferPointer, KeyHistory) -> Bool) {
        _ = Self.forEach(root, from: nil, below: nil, false, body)
    }

    /// Calls `body` for the histories of all keys, including the empty one.
    func forEachHistory(_ body: (KeyHistory) -> Void) {
        forEachKey { _, history in
            body(history)
            return true
        }
    }

    /// The number of keys in `range` that exist now. It is computed from the counts of whole subtrees.
    package func liveCount(in range: KeyRange) -> Int {
        if range.isSingleKey { return history(of: range.key)?.isLive == true ? 1 : 0 }
        let below = range.isUnbounded ? root.liveCount : range.end.withUnsafeBytes { Self.liveCount(root, below: $0) }
        return max(0, below - range.key.withUnsafeBytes { Self.liveCount(root, below: $0) })
    }

    private static func liveCount(_ root: IndexNode, below key: UnsafeRawBufferPointer) -> Int {
        var (node, total) = (root, 0)
        while !node.isLeaf {
            let index = node.childIndex(key)
            for child in node.children[..<index] { total += child.liveCount }
            node = node.children[index]
        }
        return total + node.histories[..<node.keys.search(key).index].count { $0.isLive }
    }
}

// MARK: - Compaction, a slice at a time

extension KeyIndex {
    /// The limits of one slice of a compaction, which keep it short. Only whole leaves are examined, so a slice may exceed `keys`
    /// by a few.
    struct Slice {
        /// Copying so many bytes of revisions that stay counts like dropping a row.
        static let copiedBytesPerRow: Int = 1024

        var keys: Int
        var rows: Int

        var isUsedUp: Bool { keys <= 0 || rows <= 0 }
    }

    enum Progress: Equatable {
        case more(from: Bytes)
        case done
    }

    /// The size of all lists of revisions that compactions and puts have replaced. Views from before that still have them.
    var replacedListBytes: Int { size.replacedListBytes }

    /// The first put of a key after this main revision replaces its list, because a view has that. 0 without views.
    var viewedRevision: Int64 {
        get { size.viewedRevision }
        set { size.viewedRevision = newValue }
    }

    /// Counts bytes as retired until the views that were taken since the last call are gone.
    /// - Returns: nil if there is no such view.
    mutating func chargeViews(_ bytes: Int) -> RetiredLeaves.Share? {
        if isKnownUniquelyReferenced(&size.views) { return nil }
        return exchange(&size.views, with: ViewGeneration()).share.storeIfNil(RetiredLeaves.Share(size.retired, bytes: bytes))
    }

    /// Compacts the next keys at revision `main`, beginning with `start` (nil: the first key). Each call makes progress until
    /// all is done.
    /// - Parameter end: changes from this revision on stay for now.
    mutating func compact(
        from start: Bytes?, at main: Int64, before end: Revision? = nil, _ slice: Slice, _ dropped: (RevisionMark) -> Void
    ) -> Progress {
        compact(from: start, CompactionScope(main: main, end: end ?? Revision(main: .max)), slice, dropped)
    }

    /// Drops the oldest changes of each key, without a copy of the index.
    mutating func dropOldest(_ count: @escaping (KeyHistory) -> Int) {
        _ = compact(from: nil, CompactionScope(main: 0, end: Revision(main: .max), chooser: count), Slice(keys: .max, rows: .max)) { _ in }
    }

    private mutating func compact(from start: Bytes?, _ scope: CompactionScope, _ slice: Slice, _ dropped: (RevisionMark) -> Void)
        -> Progress
    {
        var (slice, start) = (slice, start)
        repeat {
            let leaf = leaf(for: start ?? Bytes())
            if leaf.node.histories.contains(where: { $0.isAffected(by: scope) }) {
                size.makeUnique(&root)
                if let rest = Self.compact(root, start ?? Bytes(), scope, &slice, &size, dropped) {
                    start = rest
                    continue
                }
                while root.children.count == 1 {
                    size.bytes -= root.ownBytes
                    root = root.children[0]
                }
            } else {
                // Leaves that need no change stay shared with the views.
                slice.keys -= leaf.node.histories.count
            }
            guard let next = leaf.next else { return .done }
            start = next
        } while !slice.isUsedUp
        return .more(from: start ?? Bytes())
    }

    /// The leaf that contains `key`, or would contain it, and the lowest key that belongs to the next leaf.
    private func leaf(for key: Bytes) -> (node: IndexNode, next: Bytes?) {
        var (node, next): (IndexNode, Bytes?) = (root, nil)
        while !node.isLeaf {
            let index = key.withUnsafeBytes { node.childIndex($0) }
            if index < node.keys.count { next = node.keys[index] }
            node = node.children[index]
        }
        return (node, next)
    }

    /// Compacts the leaf of `key` in the subtree of `node`, which must not be shared, and removes nodes that become empty.
    /// - Returns: the key to continue with on the same leaf; nil if the whole leaf is compacted.
    private static func compact(
        _ node: IndexNode, _ key: Bytes, _ scope: CompactionScope, _ slice: inout Slice, _ size: inout Size,
        _ dropped: (RevisionMark) -> Void
    ) -> Bytes? {
        if node.isLeaf { return compactLeaf(node, scope, &slice, &size, dropped) }
        let index = key.withUnsafeBytes { node.childIndex($0) }
        size.makeUnique(&node.children[index])
        let liveBefore: Int = node.children[index].liveCount
        let rest = compact(node.children[index], key, scope, &slice, &size, dropped)
        let child = node.children[index]
        node.liveCount -= liveBefore - child.liveCount
        let (first, others) = (max(0, index - 1), max(0, node.children.count - index - 2))
        func nearBytes() -> Int { node.children.dropFirst(first).dropLast(others).reduce(node.ownBytes) { $0 + $1.ownBytes } }
        size.bytes -= nearBytes()
        defer { size.bytes += nearBytes() }
        if child.isLeaf ? child.histories.isEmpty : child.children.isEmpty {
            // This may remove the last child. The caller then removes this inner node, because it has no children left.
            // If this node is the root, it becomes an empty leaf, because a node without children is a leaf.
            node.removeChild(index)
        } else if rest == nil, child.isLeaf, !node.joinLeaves(index - 1) {
            _ = node.joinLeaves(index)
        }
        return rest
    }

    private static func compactLeaf(
        _ leaf: IndexNode, _ scope: CompactionScope, _ slice: inout Slice, _ size: inout Size, _ dropped: (RevisionMark) -> Void
    ) -> Bytes? {
        size.bytes -= leaf.ownBytes
        let count: Int = leaf.histories.count
        defer {
            if leaf.histories.count < count { leaf.fitLeaf(to: leaf.histories.count) }
            size.bytes += leaf.ownBytes
        }
        var index = 0
        while index < leaf.histories.count {
            guard leaf.histories[index].isAffected(by: scope) else {
                slice.keys -= 1
                index += 1
                continue
            }
            if slice.rows <= 0 { return leaf.keys[index] }
            let before: Int = leaf.histories[index].listBytes
            let (isLeft, isDone) = leaf.histories[index].compact(scope, limit: slice.rows) { mark in
                slice.rows -= 1
                dropped(mark)
            }
            let after: Int = isLeft ? leaf.histories[index].listBytes : 0
            let copied: Int = min(after, RevisionList.chunkBytes)
            size.bytes += after - before
            size.replacedListBytes += before - after + copied
            // Otherwise a slice that drops one revision of each key could copy thousands of long lists.
            slice.rows -= copied / Slice.copiedBytesPerRow
            if !isDone { return leaf.keys[index] }
            slice.keys -= 1
            if isLeft {
                index += 1
            } else {
                if leaf.histories.remove(at: index).isLive { leaf.liveCount -= 1 }
                leaf.keys.remove(at: index)
                size.keys -= 1
            }
        }
        return nil
    }
}
