// A node of the key index. The index is a copy-on-write B+tree: a node that a view shares is copied before a change, any other
// node is changed in place.
//
// Invariants:
// - Keys ascend.
// - A leaf has one history for each key.
// - An inner node has one separator fewer than children. `children[i + 1]` holds the keys from separator `i` on.
// - `liveCount` is the number of live keys in the subtree.

import EtcdBase
import Synchronization

// SAFETY of @unchecked Sendable: a node is only changed after `isKnownUniquelyReferenced` has shown that its single owner (the
// applier's tree) has the only reference. Every view that shares a node has a reference, so the nodes of a view never change.
// No other code writes to a node.
final class IndexNode: @unchecked Sendable {
    /// The maximal number of keys in a leaf, and of children in an inner node. It is so large that a million keys need only three
    /// levels, and so small that copying a node is cheap.
    static let widthMax = 64
    /// A node with more bytes of keys than this is split early, so that copying a node is cheap with long keys, too.
    static let keyBytesMax = 16 << 10
    /// A leaf that has fewer keys than this after a compaction is joined with a neighbour if both fit well into one leaf.
    static let widthMin = 16

    /// The keys of a leaf, or the separators of an inner node.
    var keys: PackedKeys
    /// The histories of a leaf, in the order of `keys`. Empty in an inner node.
    var histories: [KeyHistory]
    /// The children of an inner node, at least one. Empty in a leaf.
    var children: [IndexNode]
    /// The number of keys in this subtree that exist now.
    var liveCount: Int

    /// Set when an index has replaced this leaf.
    private let retirement: AtomicLazyReference<RetiredLeaves.Share> = AtomicLazyReference()

    /// Creates a leaf.
    init(keys: PackedKeys, histories: [KeyHistory], liveCount: Int) {
        self.keys = keys
        self.histories = histories
        children = []
        self.liveCount = liveCount
    }

    /// Creates an inner node.
    init(separators: PackedKeys, children: [IndexNode]) {
        keys = separators
        histories = []
        self.children = children
        liveCount = children.reduce(0) { $0 + $1.liveCount }
    }

    /// Copies a node. The arrays of the keys stay shared until a key is added or removed.
    private init(copying node: IndexNode) {
        keys = node.keys
        histories = Array(forNode: node.histories)
        children = Array(forNode: node.children)
        liveCount = node.liveCount
    }

    static func emptyLeaf() -> IndexNode { IndexNode(keys: PackedKeys(), histories: [], liveCount: 0) }

    /// What it has allocated, without its children and the older revisions of its keys. 0 if it is empty.
    var ownBytes: Int {
        let elementBytes: Int =
            histories.capacity * MemoryLayout<KeyHistory>.stride + children.capacity * MemoryLayout<IndexNode>.stride
        return histories.isEmpty && isLeaf ? 0 : Self.allocationBytes + elementBytes + keys.memoryBytes
    }
    /// The node itself, and the headers of its three arrays.
    private static let allocationBytes: Int = 220

    var isLeaf: Bool { children.isEmpty }

    /// - Returns: by how much `ownBytes` has grown.
    static func makeUnique(_ node: inout IndexNode, _ retired: RetiredLeaves) -> Int {
        if isKnownUniquelyReferenced(&node) { return 0 }
        let bytes: Int = node.ownBytes
        if node.isLeaf { _ = node.retirement.storeIfNil(RetiredLeaves.Share(retired, bytes: bytes)) }
        node = IndexNode(copying: node)
        return node.ownBytes - bytes
    }

    /// The index of the child that contains `key`, or would contain it. Only for inner nodes.
    func childIndex(_ key: UnsafeRawBufferPointer) -> Int {
        let (index, isEqual) = keys.search(key)
        return isEqual ? index + 1 : index
    }

    /// The history of `key` in the tree below `root`; nil if the key is not in the index.
    /// - Parameter part: selects what is needed. A copy of the whole history fetches its older revisions into the processor's cache.
    @inline(__always)
    static func find<Part>(_ root: IndexNode, _ key: UnsafeRawBufferPointer, _ part: (KeyHistory) -> Part) -> Part? {
        // Unmanaged references avoid reference counting at each level. `root` keeps every node of its tree alive.
        withExtendedLifetime(root) {
            var node = Unmanaged.passUnretained(root)
            while true {
                let child: Unmanaged<IndexNode>? = node._withUnsafeGuaranteedRef { node in
                    if node.isLeaf { return nil }
                    let index = node.childIndex(key)
                    return node.children.withUnsafeBufferPointer { Unmanaged.passUnretained($0[index]) }
                }
                guard let child else { break }
                node = child
            }
            return node._withUnsafeGuaranteedRef { leaf in
                let (index, isEqual) = leaf.keys.search(key)
                return isEqual ? part(leaf.histories[index]) : nil
            }
        }
    }

    // MARK: Growing

    func insert(_ key: UnsafeRawBufferPointer, _ history: KeyHistory, at index: Int) {
        keys.insert(key, at: index)
        histories.insertInNode(history, at: index)
    }

    /// Splits the node if it is too full after an insertion at `position`. Returns the new right sibling, and the key at which it begins.
    func split(after position: Int) -> (separator: Bytes, right: IndexNode)? {
        let isLong = keys.byteCount > Self.keyBytesMax
        if isLeaf {
            guard histories.count > Self.widthMax || (isLong && histories.count > 1) else { return nil }
            // Keys often arrive in ascending order. A key added at the end therefore starts a new leaf, and the old leaf stays
            // full.
            let middle = position == histories.count - 1 ? position : histories.count / 2
            let right = IndexNode(
                keys: PackedKeys(copying: keys, middle..<histories.count), histories: Array(forNode: histories[middle...]),
                liveCount: histories[middle...].count { $0.isLive })
            fitLeaf(to: middle)
            liveCount -= right.liveCount
            // The new leaf begins right after the old one's last key. Otherwise each of several descending keys would be added at the
            // end of a full leaf, and get a leaf of its own.
            return (keys.withKey(middle - 1) { Bytes(Array($0) + [0]) }, right)
        }
        guard children.count > Self.widthMax || (isLong && children.count > 3) else { return nil }
        let middle = position == children.count - 1 ? children.count - 2 : children.count / 2
        let right = IndexNode(
            separators: PackedKeys(copying: keys, middle..<children.count - 1), children: Array(forNode: children[middle...]))
        let separator = keys[middle - 1]
        children = Array(forNode: children[..<middle])
        keys = PackedKeys(copying: keys, 0..<middle - 1)
        liveCount -= right.liveCount
        return (separator, right)
    }

    // MARK: Shrinking

    /// Keeps the first keys of this leaf, which must not be shared, and frees the room of all others.
    func fitLeaf(to count: Int) {
        histories = Array(forNode: histories[..<count])
        keys = PackedKeys(copying: keys, 0..<count)
    }

    /// Removes a child of this inner node, which must not be shared.
    func removeChild(_ index: Int) {
        children.remove(at: index)
        if keys.count > 0 { keys.remove(at: index == 0 ? 0 : index - 1) }
    }

    /// Joins the leaf at `index` with its right neighbour if one of them is small and both fit into one leaf with capacity to
    /// spare. The result is a new leaf, because the old ones may be shared. This node must be an inner node that is not shared.
    func joinLeaves(_ index: Int) -> Bool {
        guard index >= 0, index + 1 < children.count else { return false }
        let (left, right) = (children[index], children[index + 1])
        guard left.isLeaf, right.isLeaf, min(left.histories.count, right.histories.count) < Self.widthMin,
            left.histories.count + right.histories.count <= Self.widthMax * 3 / 4,
            left.keys.byteCount + right.keys.byteCount <= Self.keyBytesMax / 2
        else { return false }
        var joined = PackedKeys(copying: left.keys, 0..<left.keys.count)
        for position in 0..<right.keys.count { joined.insert(right.keys[position], at: joined.count) }
        children[index] = IndexNode(
            keys: joined, histories: Array(forNode: left.histories + right.histories), liveCount: left.liveCount + right.liveCount)
        removeChild(index + 1)
        return true
    }
}
