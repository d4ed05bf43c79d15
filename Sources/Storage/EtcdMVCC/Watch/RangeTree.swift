// The watched ranges as a search tree, which is balanced with each change (an AVL tree). So no change takes long, even with a million
// ranges. Each node has the furthest end in its subtree, so that a search can leave out ranges that end before a key.

import EtcdBase

struct RangeTree<Watcher: WatchTableMember> {
    typealias Group = WatchGroup<Watcher>

    private final class Node {
        var group: Group
        var left: Node?
        var right: Node?
        var height = 1
        /// The furthest end in the subtree; nil if a range in it has no end.
        var furthestEnd: Bytes?

        init(_ group: Group) {
            self.group = group
            update()
        }

        /// Computes `height` and `furthestEnd` from the children.
        func update() {
            height = 1 + max(left?.height ?? 0, right?.height ?? 0)
            furthestEnd = further(further(group.range.isUnbounded ? nil : group.range.end, left), right)
        }

        private func further(_ end: Bytes?, _ child: Node?) -> Bytes? {
            guard let child else { return end }
            guard let end, let other = child.furthestEnd else { return nil }
            return max(end, other)
        }
    }

    private var root: Node?

    func group(of range: KeyRange) -> Group? {
        var next = root
        while let node = next {
            if node.group.range == range { return node.group }
            next = isBefore(range, node) ? node.left : node.right
        }
        return nil
    }

    /// Adds the group of a range that is not in the tree.
    mutating func insert(_ group: Group) { root = inserting(group, into: root) }

    mutating func remove(_ range: KeyRange) { root = removing(range, from: root) }

    /// Removes and returns the first group, in constant time on average. The tree is not balanced again, so nothing else may be done with
    /// it afterwards.
    mutating func takeApart() -> Group? {
        while let node = root, let left = node.left {
            node.left = left.right
            left.right = node
            root = left
        }
        let first = root
        root = first?.right
        return first?.group
    }

    /// Calls `body` for each group whose range has keys from `first` through `last`, in the order of the ranges. Nil stands for no limit.
    /// - Parameter left: decreases with each group. The search ends when it becomes negative.
    func forEach(from first: Bytes?, through last: Bytes?, left: inout Int, _ body: (Group) -> Void) {
        visit(root, first, last, &left, body)
    }

    private func visit(_ node: Node?, _ first: Bytes?, _ last: Bytes?, _ left: inout Int, _ body: (Group) -> Void) {
        guard let node, left >= 0 else { return }
        if let first, let end = node.furthestEnd, end <= first { return }
        visit(node.left, first, last, &left, body)
        let range = node.group.range
        if let last, range.key > last { return }
        if first.map({ range.isUnbounded || range.end > $0 }) ?? true {
            left -= 1
            if left >= 0 { body(node.group) }
        }
        visit(node.right, first, last, &left, body)
    }

    private func isBefore(_ range: KeyRange, _ node: Node) -> Bool {
        (range.key, range.end) < (node.group.range.key, node.group.range.end)
    }

    // MARK: Balance

    private func inserting(_ group: Group, into node: Node?) -> Node {
        guard let node else { return Node(group) }
        if isBefore(group.range, node) {
            node.left = inserting(group, into: node.left)
        } else {
            node.right = inserting(group, into: node.right)
        }
        return balanced(node)
    }

    private func removing(_ range: KeyRange, from node: Node?) -> Node? {
        guard let node else { return nil }
        if node.group.range == range {
            guard let right = node.right else { return node.left }
            guard node.left != nil else { return right }
            var next = right
            while let left = next.left { next = left }
            node.group = next.group
            node.right = removing(next.group.range, from: right)
        } else if isBefore(range, node) {
            node.left = removing(range, from: node.left)
        } else {
            node.right = removing(range, from: node.right)
        }
        return balanced(node)
    }

    /// Returns the new root of a subtree whose children may differ in height by 2.
    private func balanced(_ node: Node) -> Node {
        let (left, right) = (node.left, node.right)
        let difference = (left?.height ?? 0) - (right?.height ?? 0)
        if difference > 1, let left {
            if (left.left?.height ?? 0) < (left.right?.height ?? 0) { node.left = rotatedLeft(left) }
            return rotatedRight(node)
        }
        if difference < -1, let right {
            if (right.right?.height ?? 0) < (right.left?.height ?? 0) { node.right = rotatedRight(right) }
            return rotatedLeft(node)
        }
        node.update()
        return node
    }

    private func rotatedLeft(_ node: Node) -> Node {
        guard let right = node.right else { return node }
        node.right = right.left
        right.left = node
        node.update()
        right.update()
        return right
    }

    private func rotatedRight(_ node: Node) -> Node {
        guard let left = node.left else { return node }
        node.left = left.right
        left.right = node
        node.update()
        left.update()
        return left
    }
}
