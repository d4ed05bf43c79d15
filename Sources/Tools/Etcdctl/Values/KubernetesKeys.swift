// Where the API server of Kubernetes stores its objects: PREFIX/[GROUP/]RESOURCE/[NAMESPACE/]NAME.

import EtcdBase
import EtcdGoCompatibility

struct KubernetesKeys: Sendable {
    static let usualPrefix: String = "/registry"

    /// It begins and ends with a slash, which the API server adds to its flag, too.
    let root: Bytes

    init(prefix: String = usualPrefix) { root = Bytes(("/" + prefix.split(separator: "/").map { $0 + "/" }.joined()).rawBytes) }

    func key(ofNamespace name: Bytes) -> Bytes { Bytes(root.array + "namespaces/".utf8 + name.array) }

    func isNamespace(_ key: Bytes) -> Bool { key.starts(with: self.key(ofNamespace: "")) }

    /// The namespace of an object, or the name of a Namespace; nil for other keys.
    func namespace(of key: Bytes) -> Bytes? {
        guard key.starts(with: root) else { return nil }
        let parts = key.dropFirst(root.count).array.split(separator: UInt8(ascii: "/")).map { Bytes(Array($0)) }
        guard let first = parts.first else { return nil }
        if first == "namespaces", parts.count == 2 { return parts[1] }
        // A group always has a dot, and a resource never. Services and Endpoints are in services/specs and services/endpoints.
        let position = first == "services" || first.array.contains(UInt8(ascii: ".")) ? 2 : 1
        return parts.count == position + 2 ? parts[position] : nil
    }
}
