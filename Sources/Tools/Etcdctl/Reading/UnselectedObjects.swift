// The objects of the selected namespaces that lie under other key prefixes than those of --kubernetes-prefix, as on OpenShift.

import EtcdBase
import EtcdClient
import EtcdGoCompatibility
import EtcdMessages
import FoundationEssentials

struct UnselectedObjects {
    /// Enough to recognise the objects by.
    private static let keysShown: Int = 10

    private let selection: KeySelection
    private var roots: [Bytes: (count: Int, firstKeys: [Bytes])] = [:]
    private var isDenied: Bool = false

    init(_ selection: KeySelection) { self.selection = selection }

    init(_ selection: KeySelection, in state: StoreState) async throws {
        self.init(selection)
        guard let others = selection.outsideKubernetesPrefixes else { return }
        var cursor = StoreState.Cursor(state, others, needsValues: true) { selection.unselectedRoot(of: $0) != nil }
        do {
            while let pair = try await cursor.next() { add(Bytes(pair.key), Bytes(pair.value)) }
        } catch let error as ClientError where error.matches(.permissionDenied) {
            isDenied = true
        }
    }

    /// Takes any key of the source.
    mutating func add(_ key: Bytes, _ value: Bytes) {
        guard let root = selection.unselectedRoot(of: key) else { return }
        // Another application's key may have the same name in the same place.
        guard KubernetesKeys.wellKnownRoots.contains(root) || DecodedValue(value).isOfKubernetes else { return }
        var found = roots[root] ?? (0, [])
        found.count += 1
        if found.firstKeys.count < Self.keysShown { found.firstKeys.append(key) }
        roots[root] = found
    }

    var warnings: [String] {
        let denial = "the user may not read all keys, so objects of the namespace under another --kubernetes-prefix would go unnoticed"
        let left = roots.sorted { $0.key < $1.key }.map { root, found -> String in
            let rest = found.count - found.firstKeys.count
            let keys = found.firstKeys.map { quoted($0) }.joined(separator: ", ") + (rest > 0 ? " and \(rest) more" : "")
            let flags = (selection.kubernetes.roots + [root]).map(Self.flag).joined(separator: " ")
            return "objects of the namespace under \(quoted(root)) are not selected: \(keys). "
                + "If they belong to the same Kubernetes cluster, give \(flags)"
        }
        return left + (isDenied ? [denial] : [])
    }

    private static func flag(_ root: Bytes) -> String { "--kubernetes-prefix=" + root.prefix(max(1, root.count - 1)).printable.shellWord }
}
