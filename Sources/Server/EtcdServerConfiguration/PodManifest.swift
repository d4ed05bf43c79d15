// Reads how a static pod, such as kubeadm's, starts its member, and where the container's paths lie on the host.

import EtcdAdmission
import EtcdBase
import EtcdGoCompatibility

package struct PodManifest: Sendable {
    /// Without the program.
    package private(set) var arguments: [String] = []
    package private(set) var variables: [String: String] = [:]
    /// The host's path is nil for other volumes than `hostPath`.
    private var mounts: [(names: [Substring], hostPath: String?)] = []
    private let workingDirectory: String
    private var bytesLeft: Int = Limits.settingsFileBytes

    /// Nil if the file is no object of Kubernetes.
    package init?(_ content: [UInt8]) throws(ConfigurationError) {
        guard let pod = try? YAMLValue(parsing: content, bytesMax: Limits.settingsFileBytes), let kind = pod.text("kind"),
            pod.text("apiVersion") != nil
        else { return nil }
        guard kind == "Pod" else { throw ConfigurationError("it is a \(kind.quoted), and only a static Pod names the files of one member") }
        let all = pod["spec"].items("containers")
        let containers = all.filter { all.count == 1 || $0.text("name") == "etcd" || Self.isEtcd($0.words.first) }
        guard containers.count == 1, let container = containers.first else {
            throw ConfigurationError("\(containers.count) of its containers run etcd")
        }
        workingDirectory = container.text("workingDir") ?? ""
        try readSettings(container)
        let volumes: [String?: YAMLValue] = Dictionary(pod["spec"].items("volumes").map { ($0.text("name"), $0) }) { first, _ in first }
        for mount in container.items("volumeMounts") {
            let volume: YAMLValue? = volumes[mount.text("name")]
            let root = mount.text("subPathExpr") == nil ? volume?["hostPath"].text("path")?.trimmingFinalSlashes : nil
            let below = mount.text("subPath").map { "/" + $0 } ?? ""
            let inside: String = try counted(mount.text("mountPath") ?? "")
            let outside: String? = if let root { try counted(root + below) } else { nil }
            mounts.append((Self.names(inside), outside))
        }
    }

    private static func isEtcd(_ program: String?) -> Bool { program?.hasPrefix("-") == false && names(program ?? "").last == "etcd" }
    private static func names(_ path: String) -> [Substring] { path.split(separator: "/").filter { $0 != "." } }

    private mutating func readSettings(_ container: YAMLValue) throws(ConfigurationError) {
        guard container.items("envFrom").isEmpty else { throw Self.unknown("envFrom") }
        for variable in container.items("env") {
            let name = variable.text("name") ?? ""
            let value = if case .null = variable["valueFrom"] { try? expand(variable.text("value") ?? "") } else { String?.none }
            if bytesLeft < 0 { throw Self.tooLarge }
            if value == nil, name.hasPrefix("ETCD_") { throw Self.unknown(name) }
            variables[name] = value
        }
        var words = container.words[...]
        if Self.isEtcd(words.first) {
            words.removeFirst()
        } else if let program = words.first, !program.hasPrefix("-") {
            throw ConfigurationError("its container runs \(program.quoted), which may start etcd with any settings; use flags instead")
        }
        for word in words { arguments.append(try expand(word)) }
    }

    private static func unknown(_ name: String) -> ConfigurationError {
        ConfigurationError("only the kubelet knows the value of \(name); write it out in a copy of this file")
    }

    /// Replaces `$(NAME)` and `$$`, as the kubelet does.
    private mutating func expand(_ text: String) throws(ConfigurationError) -> String {
        let (dollar, opening, closing): (UInt8, UInt8, UInt8) = (UInt8(ascii: "$"), UInt8(ascii: "("), UInt8(ascii: ")"))
        var rest: ArraySlice<UInt8> = Array(try counted(text).utf8)[...]
        let lastClosing: Int = rest.lastIndex(of: closing) ?? 0
        var expanded: [UInt8] = []
        while let byte = rest.popFirst() {
            if byte == dollar, rest.first == opening, rest.startIndex < lastClosing, let end = rest.firstIndex(of: closing) {
                let name = String(decoding: rest[..<end].dropFirst(), as: UTF8.self)
                guard let value = variables[name] else { throw Self.unknown(name) }
                expanded += try counted(value).utf8
                rest = rest[end...].dropFirst()
            } else {
                if byte == dollar, rest.first == dollar { rest.removeFirst() }
                expanded.append(byte)
            }
        }
        return String(decoding: expanded, as: UTF8.self)
    }

    /// Each variable can double the one before it, and an alias can repeat any text.
    private mutating func counted(_ text: String) throws(ConfigurationError) -> String {
        bytesLeft -= text.utf8.count
        guard bytesLeft >= 0 else { throw Self.tooLarge }
        return text
    }

    private static var tooLarge: ConfigurationError {
        ConfigurationError("its variables, arguments and paths expand to more than \(Limits.settingsFileBytes) bytes")
    }

    /// - Parameter path: one in the container.
    package func hostPath(_ path: String) throws(ConfigurationError) -> String {
        let absolute = path.hasPrefix("/") || workingDirectory.isEmpty ? path : "\(workingDirectory)/\(path)"
        let names = Self.names(absolute)
        let mount = mounts.filter { names.starts(with: $0.names) }.max { $0.names.count < $1.names.count }
        guard absolute.hasPrefix("/"), !names.contains(".."), let mount, let root = mount.hostPath else {
            throw ConfigurationError("\(path.quoted) is on no hostPath volume of the pod")
        }
        return ([root[...]] + names.dropFirst(mount.names.count)).joined(separator: "/")
    }
}

extension YAMLValue {
    private func member(_ key: String) -> YAMLMember? { if case .object(let all) = self { all.first { $0.key == key } } else { nil } }

    fileprivate subscript(key: String) -> YAMLValue { member(key)?.value ?? .null }
    fileprivate func items(_ key: String) -> [YAMLValue] { if case .array(let items) = self[key] { items } else { [] } }
    fileprivate func text(_ key: String) -> String? { member(key)?.node.text }

    /// The command line of a container.
    fileprivate var words: [String] {
        ["command", "args"].flatMap { key -> [String] in
            if case .sequence(let nodes) = member(key)?.node { nodes.compactMap(\.text) } else { [] }
        }
    }
}

extension YAMLNode {
    fileprivate var text: String? { if case .scalar(let text, _) = self { text } else { nil } }
}
