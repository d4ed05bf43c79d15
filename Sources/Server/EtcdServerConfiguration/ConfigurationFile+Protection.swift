// No key of a configuration file that protects a port is lost: it takes effect in the wrong place, too, and a later key cannot turn it off.

import EtcdGoCompatibility

extension ConfigurationFile {
    /// The flags for TLS and for who may connect.
    private static let protectingFlags: [String: FlagDefinition] = FlagTable.byName.filter { $0.value.group == .security }

    /// People write the name of a flag where its key belongs, such as `peer-client-cert-auth` below `peer-transport-security`.
    static func protectingFlag(named key: String, section: String) -> FlagDefinition? {
        let prefixes: [String] =
            ["": [""], "client-transport-security": ["client-", ""], "peer-transport-security": ["peer-", ""]][section] ?? []
        return prefixes.lazy.compactMap { protectingFlags[$0 + key.lowercased()] }.first
    }
}

extension ConfigurationFile.Reader {
    /// A key in its right place wins, unless it has the default value.
    mutating func readMisplacedKeys(peerSection: YAMLMember?) throws(ConfigurationFile.Problem) {
        for (flag, path, member) in misplaced {
            try refuseIfMeantForPeers(path, member, peerSection)
            if let line = member.replacedLine { try noteRepetition(path, member, ofLine: line, protects: true) }
            guard flag.text(in: configuration) == flag.text(in: ServerConfiguration()) else {
                let message: String = "ignored a misplaced key in configuration file, because another key sets --\(flag.name)"
                warnings.append(.init(message: message, key: path, line: member.line))
                continue
            }
            switch member.value {
            case .null: break
            case .string: try setThroughFlag(flag, path: path, member.value)
            default: try set(flag, path: path, member.value)
            }
            let message: String = "took a misplaced key in configuration file for \(flag.fileKey ?? flag.name); Go's etcd ignores it"
            warnings.append(.init(message: message, key: path, line: member.line))
        }
    }

    /// Both sections have the same keys, so one that has lost its indentation could protect the wrong port.
    private func refuseIfMeantForPeers(_ path: String, _ member: YAMLMember, _ peerSection: YAMLMember?) throws(ConfigurationFile.Problem) {
        guard let peerSection, peerSection.line < member.line, !member.value.isOff,
            ConfigurationFile.flagsByFileKey["peer-transport-security." + path.lowercased()] != nil
        else { return }
        throw .rejected(
            "\(path) in line \(member.line) of the configuration file could be meant for either port: indent it below "
                + "client-transport-security or peer-transport-security")
    }

    /// Warns of a key that replaces the one in `line`, and refuses it if it may turn a protection off.
    mutating func noteRepetition(_ path: String, _ member: YAMLMember, ofLine line: Int, protects: Bool) throws(ConfigurationFile.Problem) {
        if path.hasSuffix("-transport-security") || protects && member.value.isOff {
            throw .rejected("\(path) stands twice in the configuration file, in lines \(line) and \(member.line): keep one")
        }
        warnings.append(.init(message: "ignored a key in configuration file, because it stands there twice", key: path, line: line))
    }
}

extension YAMLValue {
    fileprivate var isOff: Bool {
        switch self {
        case .null, .bool(false): true
        case .string(let text): text.isEmpty || GoNumber.bool(text) == false
        case .array(let elements): elements.isEmpty
        default: false
        }
    }
}
