// Reads all settings in etcd's order: flags; then either a configuration file alone or the environment; then the checks; then
// the addresses derived from the name and the host. Collects the lines that etcd logs meanwhile.
import EtcdAdmission
import EtcdBase
import EtcdGoCompatibility
import EtcdServerLog

extension ServerConfiguration {
    /// Reads a member's configuration. Accesses nothing except through its arguments.
    /// - Parameters:
    ///   - arguments: the whole command line, the program's name first.
    ///   - environment: variables by name.
    ///   - readFile: returns the content of a file; the description of an error is shown unchanged.
    ///   - defaultHost: detects the machine's address; called once the settings are known.
    package static func parse(
        arguments: [String],
        environment: [String: String],
        readFile: (String) throws -> [UInt8],
        defaultHost: () -> DefaultHost = { .unknown }
    ) -> ConfigurationOutcome {
        var reader = ConfigurationReader(arguments: arguments, environment: environment)
        do throws(ConfigurationReader.Stop) {
            return try reader.read(readFile: readFile, defaultHost: defaultHost)
        } catch {
            return reader.outcome(of: error)
        }
    }
}

/// The machine's address as other machines reach it.
package enum DefaultHost: Sendable, Equatable {
    /// The address was not detected. No other addresses are derived from it, and nothing is logged.
    case unknown
    case address(String)
    case failed(String)
}

struct ConfigurationReader {
    enum Stop: Error {
        case version
        case help
        /// A syntax error in the command line: the message is printed with the usage text.
        case usage(String)
        /// The message is printed as it is, without log lines.
        case plain(String)
        /// The message is already in the last log line, with the level fatal.
        case fatal(String)
        /// A setting is invalid or conflicts with another one.
        case rejected(ConfigurationError)
    }

    private let arguments: [String]
    private let environment: [String: String]
    private var configuration = ServerConfiguration()
    private var lines: [ConfigurationLogLine] = []
    /// Whether the log settings have passed their checks, so that lines go to the configured logger.
    private var loggingIsReady = false

    /// The exit code after a syntax error. It is that of Go's flag package, as in etcd.
    private static let usageExitCode: Int32 = 2
    private static let failureExitCode: Int32 = 1

    init(arguments: [String], environment: [String: String]) {
        self.arguments = arguments
        self.environment = environment
    }

    mutating func read(
        readFile: (String) throws -> [UInt8],
        defaultHost: () -> DefaultHost
    ) throws(Stop) -> ConfigurationOutcome {
        let flags = try readFlags()
        configuration.commandLine = arguments
        if let operand = withoutSecrets(arguments).suffix(flags.operands.count).first {
            throw .rejected(ConfigurationError("\(goQuoted(operand)) is not a valid flag"))
        }
        if flags.wantsVersion { throw .version }

        let configFile = flags.configFile.isEmpty ? environment["ETCD_CONFIG_FILE"] ?? "" : flags.configFile
        let defaultInitialCluster = ServerConfiguration().cluster.initialCluster
        if configFile.isEmpty {
            try readEnvironment(flags)
            try check()
        } else {
            try readConfigFile(configFile, flags, readFile: readFile)
        }
        try readClientLimits(readFile)
        if configuration.requests.warningUnaryRequestDuration == .zero {
            configuration.requests.warningUnaryRequestDuration = RequestConfiguration().warningUnaryRequestDuration
        }
        for flag in FlagTable.readingOrder where configuration.explicitlySet.contains(flag.name) {
            if let notice = flag.deprecationNotice(in: configuration) { log(.warn, notice) }
        }

        logRunning()
        findLimits(readFile)
        deriveAddresses(defaultHost: defaultHost(), defaultInitialCluster: defaultInitialCluster)
        configuration.secureDefaultAdvertisements()
        configuration.withholdDefaultPeerURLs()
        configuration.auth.passwordVariable = ServerConfiguration.passwordVariable(in: environment)
        warnOfLocalListener()
        if configuration.dataDirectory.isEmpty {
            configuration.dataDirectory = configuration.name + ".etcd"
            log(
                .warn,
                "'data-dir' was empty; using default",
                [.string("data-dir", configuration.dataDirectory)]
            )
        }
        return .run(configuration, warnings: lines)
    }

    mutating func outcome(of stop: Stop) -> ConfigurationOutcome {
        var failure = ConfigurationFailure(
            message: "",
            exitCode: Self.failureExitCode,
            standardErrorText: "",
            logLines: [],
            logging: nil
        )
        switch stop {
        case .version: return .printVersion
        case .help: return .printHelp
        case .usage(let sentence):
            failure.message = withoutPasswords(sentence)
            failure.exitCode = Self.usageExitCode
            failure.standardErrorText = failure.message + "\n" + HelpText.usage + "\n"
            return .failure(failure)
        case .plain(let sentence):
            failure.message = withoutPasswords(sentence)
            failure.standardErrorText = failure.message + "\n"
        case .fatal(let sentence):
            failure.message = sentence
        case .rejected(let error):
            logRunning()
            failure.message = withoutPasswords(error.description)
            log(.warn, "failed to verify flags", [.error(error.description)])
            if error == .unsetAdvertiseClientURLs {
                log(.warn, "advertise client URLs are not set", [.error(error.description)])
            }
        }
        failure.logLines = lines
        failure.logging = loggingIsReady ? configuration.logging : nil
        return .failure(failure)
    }

    // MARK: Steps

    private mutating func findLimits(_ readFile: (String) throws -> [UInt8]) {
        configuration.requests.memory = configuration.memoryBudget(readFile)
        configuration.requests.tasksMax = ControlGroups.tasks(readFile)
        if let limit = configuration.requests.memory.limitBytes, limit < Limits.supportedMemoryBytesMin {
            log(
                .warn, "the memory limit is below the smallest supported one, so the member may be killed under load",
                [.int("memory-limit-bytes", limit), .int("smallest-supported-bytes", Limits.supportedMemoryBytesMin)])
        }
    }

    private mutating func readFlags() throws(Stop) -> CommandLineFlags {
        do throws(CommandLineFlags.Problem) {
            return try CommandLineFlags(Array(arguments.dropFirst()), into: &configuration)
        } catch {
            switch error {
            case .help: throw .help
            case .usage(let sentence): throw .usage(sentence)
            }
        }
    }

    private mutating func readEnvironment(_ flags: CommandLineFlags) throws(Stop) {
        var variables = environment
        if let value = variables.removeValue(forKey: "ETCD_VERSION"), !value.isEmpty {
            log(
                .warn,
                "cannot set special environment variable",
                [.string("key", "ETCD_VERSION"), .string("value", value)]
            )
        }
        for name in flags.ignoredNames { logIgnored(name) }

        var explicit = flags.names
        var used: Set<String> = []
        var shadowed: Set<String> = []
        var problem: ConfigurationError?
        for flag in FlagTable.readingOrder {
            let key = flag.environmentVariable
            if flags.values[flag.name] != nil {
                shadowed.insert(key)
                continue
            }
            guard let value = variables[key], !value.isEmpty, !flag.isReplaced(by: explicit, configuration.featureGates)
            else { continue }
            used.insert(key)
            do throws(FlagValueError) {
                try flag.set(value, in: &configuration)
                explicit.insert(flag.name)
                if case .ignored = flag.target { logIgnored(flag.name) }
                log(
                    .info,
                    "recognized and used environment variable",
                    [.string("variable-name", key), .string("variable-value", withoutSecrets(value, of: flag.name))]
                )
            } catch {
                problem = flag.invalidValue(value, of: key, error)
            }
        }
        for key in variables.keys.sorted() where !used.contains(key) {
            if shadowed.contains(key) {
                let sentence =
                    "conflicting environment variable is shadowed by corresponding command-line flag "
                    + "(either unset environment variable or disable flag))"
                log(.fatal, sentence, [.string("environment-variable", key)])
                throw .fatal(sentence)
            }
            // Its value may be a secret.
            if key.hasPrefix("ETCD_") { log(.warn, "unrecognized environment variable", [.string("environment-variable", key)]) }
        }
        for name in flags.names.sorted() where problem == nil {
            problem = FlagTable.byName[name]?.refusal(beside: explicit, in: configuration)
        }
        configuration.explicitlySet = explicit
        if problem == nil { problem = readDefaults(&explicit) }
        if let problem { throw .rejected(problem) }

        raisePeerTimeouts()
        if explicit.contains("listen-client-urls"), !explicit.contains("advertise-client-urls") {
            configuration.listen.advertiseClientURLs = []
        }
        let discovery = configuration.cluster.discovery
        if !discovery.srvDomain.isEmpty || !discovery.srvServiceName.isEmpty || !discovery.endpoints.isEmpty
            || !configuration.removed.discoveryURL.isEmpty,
            !explicit.contains("initial-cluster")
        {
            configuration.cluster.initialCluster = ""
        }
    }

    private mutating func readDefaults(_ explicit: inout Set<String>) -> ConfigurationError? {
        guard let text = environment[ImageDefaults.variable] else { return nil }
        do throws(ConfigurationError) {
            for setting in try ImageDefaults(text).settings(beside: explicit) {
                do throws(FlagValueError) {
                    try setting.flag.set(setting.value, in: &configuration)
                } catch {
                    return ConfigurationError(
                        "invalid value \(goQuoted(setting.value)) for \(setting.flag.name) in "
                            + "\(ImageDefaults.variable): \(error.sentence)")
                }
                explicit.insert(setting.flag.name)
                log(
                    .info,
                    "used a default of the surroundings",
                    [
                        .string("variable-name", ImageDefaults.variable), .string("flag-name", setting.flag.name),
                        .string("value", setting.value),
                    ]
                )
            }
        } catch {
            return error
        }
        return nil
    }

    private mutating func raisePeerTimeouts() {
        let floor = RaftConfiguration.peerTimeoutFloor
        if configuration.raft.peerReadTimeout < floor {
            configuration.raft.peerReadTimeout = floor
            log(.info, "raft-read-timeout increased to minimum value: \(floor)")
        }
        if configuration.raft.peerWriteTimeout < floor {
            configuration.raft.peerWriteTimeout = floor
            log(.info, "raft-write-timeout increased to minimum value: \(floor)")
        }
    }

    private mutating func readClientLimits(_ readFile: (String) throws -> [UInt8]) throws(Stop) {
        let path = configuration.requests.clientLimitsFile
        if path.isEmpty { return }
        do throws(ClientLimits.Problem) {
            configuration.requests.clientLimits = try ClientLimits(path: path, readFile: readFile)
        } catch {
            throw .rejected(ConfigurationError("--client-limits=\(path) cannot be used: \(error.sentence)"))
        }
    }

    private mutating func readConfigFile(
        _ path: String,
        _ flags: CommandLineFlags,
        readFile: (String) throws -> [UInt8]
    ) throws(Stop) {
        // etcd's flags have no effect if there is a configuration file: start again from the defaults.
        configuration = ServerConfiguration()
        configuration.commandLine = arguments
        let content: [UInt8]
        do {
            content = try readFile(path)
        } catch {
            throw .rejected(ConfigurationError(String(describing: error)))
        }
        let warnings: [ConfigurationFile.Warning]
        do throws(ConfigurationFile.Problem) {
            warnings = try ConfigurationFile.apply(content, path: path, to: &configuration)
        } catch {
            switch error {
            case .plain(let sentence): throw .plain(sentence)
            case .rejected(let sentence):
                configuration.logging = LoggingConfiguration()
                throw .rejected(ConfigurationError(sentence))
            }
        }
        let beside: (used: [String], ignored: [String])
        do throws(ConfigurationError) {
            beside = try configuration.addOwnSettings(flags, environment, besideFile: path)
        } catch {
            throw .rejected(error)
        }
        var failure: Stop?
        do throws(Stop) {
            try check()
        } catch {
            failure = error
        }
        if loggingIsReady {
            log(
                .info,
                "loaded server configuration, other configuration command line flags and environment variables "
                    + "will be ignored if provided",
                [.string("path", path)]
            )
            if !beside.used.isEmpty {
                log(.info, "used swift-etcd's own settings beside the configuration file", [.strings("settings", beside.used)])
            }
            if !beside.ignored.isEmpty {
                log(.warn, "ignored etcd's settings beside the configuration file", [.strings("settings", beside.ignored)])
            }
        }
        for warning in warnings {
            log(.warn, warning.message, [.string("path", path), .int("line", warning.line), .string("key", warning.key)])
        }
        if let failure { throw failure }
    }

    private mutating func check() throws(Stop) {
        configuration.secureDefaultListeners()
        var checks = ConfigurationChecks()
        var problem: ConfigurationError?
        configuration.monitoring.prefixMetrics = Set(configuration.monitoring.prefixMetrics.map(\.trimmingWhiteSpace)).sorted()
        do throws(ConfigurationError) {
            try checks.run(on: configuration)
            try configuration.applyLeaderPriorities()
        } catch {
            problem = error
        }
        loggingIsReady = checks.loggingPassed
        for warning in checks.warnings { log(warning.level, warning.message, warning.fields) }
        if let problem { throw .rejected(problem) }
    }

    /// Replaces addresses that were left at their defaults. The new ones contain the member's name and, if the member listens
    /// on all interfaces, the machine's own address.
    private mutating func deriveAddresses(defaultHost: DefaultHost, defaultInitialCluster: String) {
        var usedHost: String?
        let followsName =
            configuration.name != ServerConfiguration.defaultName && configuration.cluster.initialCluster == defaultInitialCluster
        if case .address(let host) = defaultHost {
            if let listen = configuration.listen.peerURLs.first, listen.hostname == "0.0.0.0",
                configuration.listen.advertisePeerURLs == [.localPeer], followsName || !configuration.isListedAtLocalPeer
            {
                configuration.listen.advertisePeerURLs = [EndpointURL(scheme: .http, host: "\(host):\(listen.port)")]
                usedHost = host
            }
            if let listen = configuration.listen.clientURLs.first, listen.hostname == "0.0.0.0",
                configuration.listen.advertiseClientURLs == [.localClient]
            {
                configuration.listen.advertiseClientURLs = [EndpointURL(scheme: .http, host: "\(host):\(listen.port)")]
                usedHost = host
            }
        }
        if followsName { configuration.cluster.initialCluster = configuration.initialClusterFromName }
        if let usedHost { log(.info, "detected default host for advertise", [.string("host", usedHost)]) }
        if case .failed(let reason) = defaultHost {
            log(.info, "failed to detect default host", [.error(reason)])
        }
    }

    /// An image means its member to be reached from outside. Some settings switch the image's address off without naming another one.
    private mutating func warnOfLocalListener() {
        guard !configuration.isSet("listen-client-urls"), configuration.listen.clientURLs.map(\.host) == [EndpointURL.localClient.host],
            let unused = ImageDefaults.clientListener(in: environment), unused != EndpointURL.localClient.description
        else { return }
        log(
            .warn, "listening only on localhost; for clients from outside, set listen-client-urls and advertise-client-urls",
            [.string("variable-name", ImageDefaults.variable), .string("unused-listen-client-urls", unused)])
    }

    // MARK: Log lines

    private mutating func logRunning() { log(.info, "Running: ", [.strings("args", withoutSecrets(arguments))]) }

    private mutating func logIgnored(_ name: String) {
        log(.warn, "flag is no longer supported - ignoring", [.string("flag-name", name)])
    }

    private mutating func log(
        _ level: LogLevel,
        _ message: String,
        _ fields: [LogField] = [],
        file: StaticString = #fileID,
        line: UInt = #line
    ) {
        lines.append(
            ConfigurationLogLine(
                logger: loggingIsReady ? .configured : .standard,
                level: level,
                message: message,
                fields: fields,
                caller: "\(file):\(line)"
            )
        )
    }
}
