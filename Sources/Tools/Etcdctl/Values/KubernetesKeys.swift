// Where the API server of Kubernetes stores its objects: PREFIX/[GROUP/]RESOURCE/[NAMESPACE/]NAME.

import EtcdBase
import EtcdGoCompatibility

struct KubernetesKeys: Sendable {
    static let usualPrefix: String = "/registry"

    /// OpenShift uses the last two together.
    static let wellKnownRoots: [Bytes] = ["/registry/", "/kubernetes.io/", "/openshift.io/"]

    /// Each begins and ends with a slash, which the API server adds to its flag, too.
    let roots: [Bytes]

    /// - Parameter prefixes: none for the usual one.
    init(prefixes: [String] = []) {
        let all: [String] = prefixes.isEmpty ? [Self.usualPrefix] : prefixes
        roots = Set(all.map { Bytes(("/" + $0.split(separator: "/").map { $0 + "/" }.joined()).rawBytes) }).sorted()
    }

    /// Where the Namespace may be. Only one of the API servers stores it.
    func keys(ofNamespace name: Bytes) -> [Bytes] { roots.map { Bytes($0.array + "namespaces/".utf8 + name.array) } }

    func isNamespace(_ key: Bytes) -> Bool { keys(ofNamespace: "").contains(where: key.starts) }

    /// The innermost of the roots that the key has.
    func root(of key: Bytes) -> Bytes? { roots.last(where: key.starts) }

    /// Whether the key or the beginning of the value shows that an API server has stored them.
    func isObject(_ key: Bytes, _ value: Bytes) -> Bool {
        (roots + Self.wellKnownRoots).contains(where: key.starts)
            || [DecodedValue.protobufMagic, DecodedValue.encryptedMagic].contains(where: value.starts)
    }

    /// The root under which a key would be one of these Namespaces, or an object in one.
    static func possibleRoot(of key: Bytes, in namespaces: [Bytes]) -> Bytes? {
        guard key.starts(with: "/") else { return nil }
        var parts = key.array.split(separator: UInt8(ascii: "/")).map { Bytes(Array($0)) }
        guard parts.count >= 3, let name = parts.popLast(), let parent = parts.popLast() else { return nil }
        if parent != "namespaces" || !namespaces.contains(name) {
            guard namespaces.contains(parent) else { return nil }
            parts.removeLast()
            // A root such as /openshift.io has a dot, too.
            if parts.count > 1, parts.last.map(precedesResource) == true { parts.removeLast() }
        }
        return Bytes([UInt8(ascii: "/")] + parts.flatMap { $0.array + [UInt8(ascii: "/")] })
    }

    /// A group always has a dot, and a resource never. Services and Endpoints are in services/specs and services/endpoints.
    private static func precedesResource(_ part: Bytes) -> Bool { part == "services" || part.array.contains(UInt8(ascii: ".")) }

    /// The namespace of an object, or the name of a Namespace; nil for other keys.
    func namespace(of key: Bytes) -> Bytes? {
        guard let root = root(of: key) else { return nil }
        let parts = key.dropFirst(root.count).array.split(separator: UInt8(ascii: "/")).map { Bytes(Array($0)) }
        guard let first = parts.first else { return nil }
        if first == "namespaces", parts.count == 2 { return parts[1] }
        let position = Self.precedesResource(first) ? 2 : 1
        return parts.count == position + 2 ? parts[position] : nil
    }
}
