// Reads a configuration file: YAML, or JSON as its subset, with one key per setting. etcd converts YAML to JSON and decodes
// that into a Go struct. The effects are the same here: keys match in any case, lists of URLs are comma-separated
// strings, a bare number for a duration is nanoseconds, and errors about wrong types are worded as in Go. Unknown and doubled keys get
// a warning.
import EtcdGoCompatibility
import EtcdServerLog

enum ConfigurationFile {
    enum Problem: Error, Equatable {
        /// A message that is printed without log lines.
        case plain(String)
        case rejected(String)
    }

    /// A key that has no effect, or stands in the wrong place.
    struct Warning {
        let message: String
        let key: String
        let line: Int
    }

    @discardableResult
    static func apply(_ content: [UInt8], path: String = "configuration file", to configuration: inout ServerConfiguration) throws(Problem)
        -> [Warning]
    {
        let document: YAMLValue
        do throws(YAMLProblem) {
            document = try YAMLValue(parsing: content)
        } catch {
            if let line = error.line { throw .rejected("\(path): line \(line): \(error.sentence)") }
            throw .rejected("error converting YAML to JSON: yaml: \(error.sentence)")
        }
        let members: [YAMLMember]
        switch document {
        case .null: members = []
        case .object(let object): members = object
        default: throw typeMismatch(document, "Go value of type embed.configYAML")
        }

        let defaults = configuration
        // Removed settings are left out here. `Reader` adds those that take effect.
        for (key, value) in members.map({ ($0.key, $0.value) })
        where (flagsByFileKey[key.lowercased()] ?? FlagTable.byName[key])?.replacement == nil && !keepsDefault(key, value) {
            configuration.explicitlySet.insert(key)
            if key == "peer-transport-security", case .object(let section) = value {
                for entry in section { configuration.explicitlySet.insert("peer-\(entry.key)") }
            }
        }
        var reader = Reader(configuration: configuration)
        try reader.read(members, section: "")
        try reader.readMisplacedKeys(peerSection: members.first { $0.key.lowercased() == "peer-transport-security" })
        configuration = reader.configuration
        let discovery = configuration.cluster.discovery
        if !discovery.srvDomain.isEmpty || !discovery.endpoints.isEmpty || !configuration.removed.discoveryURL.isEmpty,
            configuration.cluster.initialCluster == defaults.cluster.initialCluster
        {
            configuration.cluster.initialCluster = ""
        }
        if configuration.cluster.initialClusterStateText.isEmpty {
            configuration.cluster.initialClusterStateText = InitialClusterState.new.rawValue
        }
        if configuration.security.selfSignedCertValidityYears == 0 {
            configuration.security.selfSignedCertValidityYears = 1
        }
        return reader.warnings.sorted { $0.line < $1.line }
    }

    /// Whether a known key has no value, as many in etcd's sample file.
    private static func keepsDefault(_ key: String, _ value: YAMLValue) -> Bool {
        switch (flagsByFileKey[key.lowercased()]?.target, value) {
        case (.some, .null), (.urls, .string("")): true
        default: false
        }
    }

    private static func typeMismatch(_ value: YAMLValue, _ position: String) -> Problem {
        .rejected("error unmarshaling JSON: while decoding JSON: json: cannot unmarshal \(value.kind) into \(position)")
    }

    /// Sections of the file with the name of the Go type they are read into.
    private static let sectionTypes = [
        "client-transport-security": "embed.securityConfig",
        "peer-transport-security": "embed.securityConfig",
        "socket-options": "transport.SocketOpts",
        "discovery-config": "v3discovery.DiscoveryConfig",
        "discovery-config.client": "clientv3.ConfigSpec",
        "discovery-config.client.secure": "clientv3.SecureConfig",
        "discovery-config.client.auth": "clientv3.AuthConfig",
    ]

    /// The target of a value as Go's error messages name it: the innermost struct's name and the whole path.
    private static func position(_ path: String, _ type: String) -> String {
        let section = path.split(separator: ".").dropLast().joined(separator: ".")
        let structName = sectionTypes[section]?.split(separator: ".").last ?? "configYAML"
        return "Go struct field \(structName).\(path) of type \(type)"
    }

    static let flagsByFileKey = Dictionary(
        uniqueKeysWithValues: (FlagTable.all + [FlagTable.clientCommonNames]).compactMap { flag in flag.fileKey.map { ($0, flag) } }
    )

    struct Reader {
        var configuration: ServerConfiguration
        var warnings: [Warning] = []
        var misplaced: [(flag: FlagDefinition, path: String, member: YAMLMember)] = []

        /// Reads the members of one section, in the order of their names as in JSON made from a Go map. Keys that etcd 3.7
        /// removed come last, because each takes effect only if its replacement is not set.
        mutating func read(_ members: [YAMLMember], section: String) throws(Problem) {
            let sorted = members.sorted { $0.key.utf8.lexicographicallyPrecedes($1.key.utf8) }
            let isRemoved = { (key: String) in ConfigurationFile.flagsByFileKey[key.lowercased()]?.replacement != nil }
            // The line of each key that was read. Keys that differ only in case are the same setting.
            var lines: [String: Int] = [:]
            for member in sorted.filter({ !isRemoved($0.key) }) + sorted.filter({ isRemoved($0.key) }) {
                let (key, value) = (member.key, member.value)
                let path = section.isEmpty ? key : "\(section).\(key)"
                let knownPath =
                    ConfigurationFile.flagsByFileKey[path] != nil || ConfigurationFile.sectionTypes[path] != nil
                    ? path : path.lowercased()
                if ConfigurationFile.flagsByFileKey[knownPath] == nil, ConfigurationFile.sectionTypes[knownPath] == nil {
                    if let flag = ConfigurationFile.protectingFlag(named: key, section: section) {
                        misplaced.append((flag, path, member))
                    } else {
                        warnings.append(Warning(message: "ignored unknown key in configuration file", key: path, line: member.line))
                    }
                } else if let line = lines.updateValue(member.line, forKey: knownPath) ?? member.replacedLine {
                    let protects: Bool = ConfigurationFile.flagsByFileKey[knownPath]?.group == .security
                    try noteRepetition(knownPath, member, ofLine: line, protects: protects)
                }
                if case .null = value { continue }
                if let type = ConfigurationFile.sectionTypes[knownPath] {
                    guard case .object(let object) = value else {
                        throw typeMismatch(value, ConfigurationFile.position(knownPath, type))
                    }
                    try read(object, section: knownPath)
                } else if let flag = ConfigurationFile.flagsByFileKey[knownPath],
                    !flag.isReplaced(by: configuration.explicitlySet, configuration.featureGates)
                {
                    try set(flag, path: knownPath, value)
                    if flag.replacement != nil { configuration.explicitlySet.insert(flag.name) }
                }
            }
        }

        mutating func set(_ flag: FlagDefinition, path: String, _ value: YAMLValue) throws(Problem) {
            switch flag.target {
            case .string(let field), .choice(let field, _):
                configuration[keyPath: field] = try string(value, path)
            case .bool(let field): configuration[keyPath: field] = try bool(value, path)
            case .gate(let gate): configuration.featureGates.set(gate, to: try bool(value, path))
            case .uint(let field): configuration[keyPath: field] = try integer(value, path, "uint")
            case .uint64(let field): configuration[keyPath: field] = try integer(value, path, "uint64")
            case .uint32(let field): configuration[keyPath: field] = try integer(value, path, "uint32")
            case .int(let field): configuration[keyPath: field] = try integer(value, path, "int")
            case .int64(let field): configuration[keyPath: field] = try integer(value, path, "int64")
            case .duration(let field): configuration[keyPath: field] = try duration(value, path)
            case .urls(let field): try setURLs(field, path: path, value)
            case .strings(let field): configuration[keyPath: field] = try strings(value, path)
            case .uniqueStrings(let field):
                // In a file, `host-whitelist` is a single string as on the command line. The other settings of this type are lists.
                if flag.name == "host-whitelist" {
                    try setThroughFlag(flag, path: path, value)
                } else {
                    configuration[keyPath: field] = try strings(value, path)
                }
            case .choices(let field, _): configuration[keyPath: field] = [try string(value, path)]
            case .origins, .featureGates: try setThroughFlag(flag, path: path, value)
            case .ignored, .configFile, .version: break
            }
        }

        /// Sets a flag whose value has the same syntax in a file as on the command line.
        mutating func setThroughFlag(
            _ flag: FlagDefinition,
            path: String,
            _ value: YAMLValue
        ) throws(Problem) {
            let text = try string(value, path)
            if text.isEmpty { return }
            do throws(FlagValueError) {
                try flag.set(text, in: &configuration)
            } catch {
                throw .rejected(error.sentence)
            }
        }

        private mutating func setURLs(
            _ field: FlagDefinition.Field<[EndpointURL]>,
            path: String,
            _ value: YAMLValue
        ) throws(Problem) {
            let text = try string(value, path)
            if text.isEmpty { return }
            do throws(EndpointURLError) {
                configuration[keyPath: field] = try EndpointURL.list(text)
            } catch {
                // For `advertise-client-urls`, the message of Go's etcd names the wrong setting.
                let name = path == "advertise-client-urls" ? "advertise-peer-urls" : path
                throw .plain("unexpected error setting up \(name): \(error.description)")
            }
        }

        /// Go's etcd takes only nanoseconds.
        private func duration(_ value: YAMLValue, _ path: String) throws(Problem) -> GoDuration {
            guard case .string(let text) = value else { return GoDuration(nanoseconds: try integer(value, path, "time.Duration")) }
            guard let duration = try? GoDuration(parsing: text) else {
                throw .rejected("\(path) must be a duration such as 12h, 10m or 30s (set to \(goQuoted(text)))")
            }
            return duration
        }

        private func bool(_ value: YAMLValue, _ path: String) throws(Problem) -> Bool {
            guard case .bool(let isOn) = value else { throw mismatch(value, path, "bool") }
            return isOn
        }

        private func string(_ value: YAMLValue, _ path: String) throws(Problem) -> String {
            guard case .string(let text) = value else { throw mismatch(value, path, "string") }
            return text
        }

        private func strings(_ value: YAMLValue, _ path: String) throws(Problem) -> [String] {
            guard case .array(let elements) = value else { throw mismatch(value, path, "[]string") }
            var texts: [String] = []
            for element in elements {
                if case .null = element {
                    texts.append("")
                } else {
                    texts.append(try string(element, path))
                }
            }
            return texts
        }

        private func integer<Integer: FixedWidthInteger>(
            _ value: YAMLValue,
            _ path: String,
            _ type: String
        ) throws(Problem) -> Integer {
            guard case .number(let text) = value else { throw mismatch(value, path, type) }
            guard let number = Integer(text) else {
                throw ConfigurationFile.typeMismatch(value, detail: text, ConfigurationFile.position(path, type))
            }
            return number
        }

        private func mismatch(_ value: YAMLValue, _ path: String, _ type: String) -> Problem {
            ConfigurationFile.typeMismatch(value, ConfigurationFile.position(path, type))
        }
    }

    private static func typeMismatch(_ value: YAMLValue, detail: String, _ position: String) -> Problem {
        .rejected(
            "error unmarshaling JSON: while decoding JSON: json: cannot unmarshal \(value.kind) \(detail) into \(position)"
        )
    }
}
