// The definition of a flag: its name, the setting that gets its value, its heading in the help text, and its key in a
// configuration file. The command line, the environment, configuration files, the help text and the checks of removed flags all
// use one table of these (`FlagTable`), so that each flag is defined once.
import EtcdBase
import EtcdGoCompatibility
import EtcdServerLog

struct FlagDefinition: Sendable {
    typealias Field<Value> = any WritableKeyPath<ServerConfiguration, Value> & Sendable

    /// The type of the value and the setting that gets it. The cases are named after Go's types, because Go's error messages
    /// contain these names.
    enum Target: Sendable {
        case string(Field<String>)
        case bool(Field<Bool>)
        case uint(Field<UInt64>)
        case uint64(Field<UInt64>)
        case uint32(Field<UInt32>)
        case int(Field<Int64>)
        case int64(Field<Int64>)
        case duration(Field<GoDuration>)
        /// Comma-separated list of endpoint URLs.
        case urls(Field<[EndpointURL]>)
        /// `*` or a list of origins.
        case origins(Field<[String]>)
        /// Comma-separated list, kept in order.
        case strings(Field<[String]>)
        /// Comma-separated set, kept sorted.
        case uniqueStrings(Field<[String]>)
        case choice(Field<String>, [String])
        case choices(Field<[String]>, [String])
        case featureGates
        /// A feature gate that has a flag of its own.
        case gate(FeatureGate)
        /// An obsolete flag, accepted with a warning so that old command lines still work.
        case ignored
        case configFile
        case version
    }

    enum Group: String, Sendable, CaseIterable {
        case member = "Member"
        case clustering = "Clustering"
        case security = "Security"
        case auth = "Auth"
        case profiling = "Profiling and Monitoring"
        case logging = "Logging"
        case tracing = "Distributed tracing"
        case backup = "Backup"
        case features = "Features"
        case unsafe = "Unsafe feature"
        /// Not shown in the help text.
        case hidden = ""
    }

    let name: String
    let target: Target
    let group: Group
    /// The setting's dotted path in a configuration file; nil if a file cannot set it.
    let fileKey: String?
    let help: String
    /// Shown in the help text in place of the default value.
    let shownDefault: String?
    /// The replacement if etcd 3.7 removed this flag; nil for current flags.
    let replacement: Replacement?

    enum Replacement: Sendable, Equatable {
        case flag(String)
        case gate(FeatureGate)
        /// The feature was removed; the text says which, and when.
        case nothing(String)
    }

    init(
        _ name: String,
        _ target: Target,
        _ group: Group,
        file fileKey: FileKey = .sameAsName,
        shows shownDefault: String? = nil,
        replacement: Replacement? = nil,
        _ help: String
    ) {
        self.name = name
        self.target = target
        self.group = group
        self.help = help
        self.shownDefault = shownDefault
        self.replacement = replacement
        switch fileKey {
        case .sameAsName: self.fileKey = name
        case .path(let path): self.fileKey = path
        case .none: self.fileKey = nil
        }
    }

    enum FileKey: Sendable {
        case sameAsName
        case path(String)
        case none
    }

    var environmentVariable: String { "ETCD_" + name.uppercased().replacing("-", with: "_") }

    /// Whether `-name` alone, without a value, means true.
    var isBoolean: Bool {
        switch target {
        case .bool, .gate, .ignored, .version: true
        default: false
        }
    }

    /// The value as the help text shows it.
    func text(in configuration: ServerConfiguration) -> String {
        switch target {
        case .string(let field), .choice(let field, _): configuration[keyPath: field]
        case .bool(let field): String(configuration[keyPath: field])
        case .uint(let field), .uint64(let field): String(configuration[keyPath: field])
        case .uint32(let field): String(configuration[keyPath: field])
        case .int(let field), .int64(let field): String(configuration[keyPath: field])
        case .duration(let field): configuration[keyPath: field].description
        case .urls(let field): configuration[keyPath: field].map(\.description).joined(separator: ",")
        case .strings(let field), .uniqueStrings(let field), .origins(let field), .choices(let field, _):
            configuration[keyPath: field].joined(separator: ",")
        case .featureGates: configuration.featureGates.description
        case .gate(let gate): String(configuration.featureGates.isEnabled(gate))
        case .ignored, .configFile: ""
        case .version: "false"
        }
    }

    /// Parses `text` and stores the value in `configuration`, by the rules for flags and environment variables.
    func set(_ text: String, in configuration: inout ServerConfiguration) throws(FlagValueError) {
        switch target {
        case .string(let field): configuration[keyPath: field] = text
        case .bool(let field): configuration[keyPath: field] = try GoNumbers.boolean(text)
        case .uint(let field), .uint64(let field): configuration[keyPath: field] = try GoNumbers.unsigned(text)
        case .uint32(let field):
            do throws(FlagValueError) {
                configuration[keyPath: field] = UInt32(try GoNumbers.unsigned(text, maximum: UInt64(UInt32.max)))
            } catch {
                let reason = error == .range ? "value out of range" : "invalid syntax"
                throw FlagValueError(sentence: "strconv.ParseUint: parsing \(goQuoted(text)): \(reason)")
            }
        case .int(let field), .int64(let field): configuration[keyPath: field] = try GoNumbers.signed(text)
        case .duration(let field):
            guard let duration = try? GoDuration(parsing: text) else { throw .syntax }
            configuration[keyPath: field] = duration
        case .urls(let field):
            // An empty text leaves the list unchanged, which is an exception that etcd makes for URL flags.
            if text.isEmpty { return }
            configuration[keyPath: field] = try Self.uniqueURLs(text)
        case .origins(let field):
            if let wrong = text.listItems.first(where: { $0 != "*" && WebOrigin($0) == nil }) {
                throw FlagValueError(sentence: "\(goQuoted(wrong)) is neither * nor an origin such as https://app.example:8443")
            }
            configuration[keyPath: field] = Set(text.listItems).sorted()
        case .strings(let field): configuration[keyPath: field] = Self.parts(text)
        case .uniqueStrings(let field): configuration[keyPath: field] = Set(Self.parts(text)).sorted()
        case .choice(let field, let choices):
            if !choices.contains(text) { throw FlagValueError(sentence: "invalid value") }
            configuration[keyPath: field] = text
        case .choices(let field, let choices):
            let values = Self.parts(text)
            for value in values where !choices.contains(value) {
                throw FlagValueError(sentence: "invalid value \(goQuoted(value))")
            }
            configuration[keyPath: field] = (configuration[keyPath: field] + values).sorted()
        case .featureGates: try configuration.featureGates.set(text)
        case .gate(let gate): configuration.featureGates.set(gate, to: try GoNumbers.boolean(text))
        case .ignored, .configFile: break
        case .version: _ = try GoNumbers.boolean(text)
        }
    }

    private static func parts(_ text: String) -> [String] {
        text.split(separator: ",", omittingEmptySubsequences: false).map(String.init)
    }

    /// Of several spellings of a URL, only the first is kept.
    private static func uniqueURLs(_ text: String) throws(FlagValueError) -> [EndpointURL] {
        do throws(EndpointURLError) {
            var seen: Set<String> = []
            return try EndpointURL.list(text).filter { seen.insert($0.normalized.description).inserted }
        } catch {
            throw FlagValueError(sentence: error.description)
        }
    }
}

extension FlagDefinition {
    /// - Parameter source: the variable that has the value.
    func invalidValue(_ value: String, of source: String, _ error: FlagValueError) -> ConfigurationError {
        ConfigurationError("invalid value \(goQuoted(withoutSecrets(value, of: name))) for \(source): \(error.sentence)")
    }
}
