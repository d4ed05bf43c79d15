// The keys of the v2 API, which members of etcd 3.5 have if they run with `--enable-v2`.
//
// They are not in the database but in the v2 store, a tree that `.snap` files contain and that requests in the log change. This
// program keeps only the members of the cluster from that tree. It has to know whether there are keys, because its next
// snapshot would lose them.

package import EtcdBase
import EtcdMessages
package import EtcdRaftMessages

/// The part of the v2 store with the keys of clients, without values. If the log does not show whether a request succeeded, the key
/// is assumed to exist. This may refuse a start without need, but the opposite could lose a key for good.
package struct V2Keys: Sendable {
    private struct Node: Sendable {
        var expires = false
        /// The paths of the keys and directories in this directory; nil if the node is a key.
        var children: Set<String>?
        /// How many keys without an expiry POST requests have created in this directory since the snapshot. Their names are
        /// unknown.
        var posted = 0
        var expiringPosted = 0
    }

    /// The directory of the v2 store with the keys of clients. The cluster's own data is in `/0`, and users are in `/2`.
    private static let root = "/1"
    /// Stands for "never" in `ExpireTime`.
    private static let never = "0001-01-01T00:00:00Z"

    /// Keys and directories by their path in the v2 store.
    private var nodes: [String: Node] = [Self.root: Node(children: [])]
    /// The index of the v2 store in the snapshot. The store names a key from a POST request after its current index, so a higher
    /// name means that the key was created after the snapshot.
    private var snapshotIndex: UInt64 = 0
    private var deleted: Set<String> = []

    /// - Parameter tree: the data of a snapshot, a tree of the v2 store; empty if there is no snapshot.
    package init(tree: Bytes) {
        guard !tree.isEmpty, let json = try? JSONValue(parsing: tree) else { return }
        snapshotIndex = json["CurrentIndex"]?.unsigned ?? 0
        var directories = [(path: Self.root, content: json["Root"]?["Children"]?["1"]?["Children"])]
        while let (directory, content) = directories.popLast() {
            for child in content?.members ?? [] {
                let path = directory + "/" + child.key
                let children = child.value["Children"]
                let isDirectory = children?.members != nil
                let expires = child.value["ExpireTime"]?.string ?? Self.never != Self.never
                insert(path, Node(expires: expires, children: isDirectory ? [] : nil))
                if isDirectory { directories.append((path, children)) }
            }
        }
    }

    /// The keys that a single entry writes.
    init(writtenBy entry: Entry) {
        self.init(tree: Bytes())
        apply(entry)
    }

    /// A key that does not expire, as clients name it, or `directory/*` for one whose name is unknown; nil if there is none.
    package var lastingKey: String? {
        var first: String?
        var paths = [Self.root]
        while let path = paths.popLast() {
            guard let node = nodes[path], !node.expires else { continue }
            if let children = node.children { paths += children }
            guard node.children == nil || node.posted > 0 else { continue }
            let key = node.children == nil ? path : path + "/*"
            first = min(first ?? key, key)
        }
        return first.map { String($0.dropFirst(Self.root.count)) }
    }

    // MARK: Requests

    /// Applies a request to the v2 store; ignores every other entry.
    package mutating func apply(_ entry: Entry) {
        guard entry.type == .normal, !entry.data.isEmpty, let request = LegacyRequest(entry: entry.data) else { return }
        let path = request.path.split(separator: "/").map { "/\($0)" }.joined()
        guard path == Self.root || path.hasPrefix(Self.root + "/") else { return }
        switch request.method {
        case "PUT" where path != Self.root: put(path, request)
        case "POST": post(in: path, request)
        case "DELETE" where path != Self.root: delete(path, request)
        default: break
        }
    }

    private mutating func put(_ path: String, _ request: LegacyRequest) {
        let existing = nodes[path]
        if request.previousExists == true || request.hasComparison || request.isRefresh {
            guard let existing else { return }
            // The request's comparison may have failed. The key is then unchanged, so it counts as expiring only if it did before.
            nodes[path]?.expires = request.expires && (existing.expires || !request.hasComparison)
        } else if existing == nil || request.previousExists == nil && existing?.children == nil {
            insert(path, Node(expires: request.expires, children: request.isDirectory ? [] : nil))
        }
    }

    private mutating func post(in directory: String, _ request: LegacyRequest) {
        if nodes[directory] == nil { insert(directory, Node(children: [])) }
        guard !request.isDirectory, nodes[directory]?.children != nil else { return }
        if request.expires { nodes[directory]?.expiringPosted += 1 } else { nodes[directory]?.posted += 1 }
    }

    private mutating func delete(_ path: String, _ request: LegacyRequest) {
        if request.hasComparison { return }
        let isRepeated = !deleted.insert(path).inserted
        guard let node = nodes[path] else {
            if !isRepeated { deletePosted(path) }
            return
        }
        if let children = node.children, !request.isRecursive {
            guard request.isDirectory, children.isEmpty, node.posted + node.expiringPosted == 0 else { return }
        }
        var paths = [path]
        while let next = paths.popLast() { paths += nodes.removeValue(forKey: next)?.children ?? [] }
        nodes[Self.parent(path)]?.children?.remove(path)
    }

    /// Deletes one of the keys with unknown names, if `path` can be a key that a POST request has created since the snapshot. Call
    /// this only for the first deletion of a path.
    private mutating func deletePosted(_ path: String) {
        let directory = Self.parent(path)
        let name = path.dropFirst(directory.count + 1)
        guard name.count == 20, let index = UInt64(name), index > snapshotIndex, let node = nodes[directory] else { return }
        if node.expiringPosted > 0 {
            nodes[directory]?.expiringPosted -= 1
        } else if node.posted > 0 {
            nodes[directory]?.posted -= 1
        }
    }

    // MARK: Tree

    /// Inserts a node, and the directories above it. Does not insert the node if one of these paths is a key.
    private mutating func insert(_ path: String, _ node: Node) {
        var parent = ""
        for name in path.split(separator: "/").dropLast() {
            let directory = "\(parent)/\(name)"
            if nodes[directory] == nil {
                nodes[directory] = Node(children: [])
                nodes[parent]?.children?.insert(directory)
            }
            guard nodes[directory]?.children != nil else { return }
            parent = directory
        }
        nodes[path] = node
        nodes[parent]?.children?.insert(path)
    }

    private static func parent(_ path: String) -> String {
        path.lastIndex(of: "/").map { String(path[..<$0]) } ?? ""
    }
}
