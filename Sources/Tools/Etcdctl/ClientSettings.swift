// Converts global flags and environment variables to the client's settings: endpoints (also from DNS), TLS, credentials and
// limits.

import EtcdBase
import EtcdCertificates
import EtcdClient
import EtcdCommandLineKit
import EtcdGoCompatibility
import EtcdServiceLookup
import EtcdThreads
import FoundationEssentials

/// The global flags.
let globalFlags: [Flag] = [
    Flag("endpoints", nil, .stringList, "127.0.0.1:2379", "client URLs of members, separated by commas"),
    Flag("debug", nil, .bool, "", "print the effective settings and all failed attempts to standard error"),
    Flag(
        "write-out",
        "w",
        .string,
        "simple",
        "output format: fields, json, protobuf, simple or table",
        choices: ["fields", "json", "protobuf", "simple", "table"]
    ),
    Flag("hex", nil, .bool, "", "print byte strings as hexadecimal"),
    Flag("dial-timeout", nil, .duration, "2s", "timeout for connecting"),
    Flag("command-timeout", nil, .duration, "5s", "timeout for short commands, without the time to connect"),
    Flag("keepalive-time", nil, .duration, "2s", "time without a response after which the connection is probed"),
    Flag("keepalive-timeout", nil, .duration, "6s", "timeout for the response to a probe"),
    Flag("max-request-bytes", nil, .int, "0", "largest request in bytes (0: 2 MiB)"),
    Flag("max-recv-bytes", nil, .int, "0", "largest response in bytes (0: 2147483647)"),
    Flag("insecure-transport", nil, .bool, "true", "connect without TLS, unless a certificate or CA is given"),
    Flag("insecure-discovery", nil, .bool, "true", "accept endpoints without TLS from SRV records"),
    Flag("insecure-skip-tls-verify", nil, .bool, "", "don't verify the server's certificate (for tests only)"),
    Flag("cert", nil, .string, "", "the client's TLS certificate file"),
    Flag("key", nil, .string, "", "the client's TLS key file"),
    Flag("cacert", nil, .string, "", "verify servers' certificates with this CA bundle"),
    Flag("auth-jwt-token", nil, .string, "", "JWT to authenticate with, instead of --user and --password"),
    Flag("user", nil, .string, "", "name[:password] to authenticate with (asks for a missing password)"),
    Flag("password", nil, .string, "", "password to authenticate with (--user is then only the name)"),
    Flag("discovery-srv", "d", .string, "", "domain whose SRV records name the cluster's endpoints"),
    Flag("discovery-srv-name", nil, .string, "", "suffix of the service name in the SRV records"),
]

enum Settings {
    /// The environment variable for a global flag.
    static func variable(_ flag: String) -> String {
        "ETCDCTL_" + flag.uppercased().replacing("-", with: "_")
    }

    /// The flags that variables can replace: the global ones, and `--cluster` of the commands below `endpoint`, but not that of
    /// `defrag`, as in Go's etcdctl.
    private static func replaceable(_ call: Invocation) -> [String] {
        let sharesCluster = !call.string("cluster").isEmpty && !call.command.flags.contains { $0.name == "cluster" }
        return globalFlags.map(\.name) + (sharesCluster ? ["cluster"] : [])
    }

    /// The value of a flag: from the command line, the environment or its default, in this order. An environment variable
    /// with an invalid value is ignored.
    static func text(_ name: String, _ call: Invocation) -> String {
        environmentValue(name, call) ?? call.string(name)
    }

    private static func environmentValue(_ name: String, _ call: Invocation) -> String? {
        guard !call.changed.contains(name), replaceable(call).contains(name),
            let value = ProcessEnvironment.variables[variable(name)],
            !value.isEmpty,
            globalFlags.first(where: { $0.name == name })?.problem(with: value) == nil
        else { return nil }
        return value
    }

    /// Whether the flag is set on the command line or in the environment.
    static func isSet(_ name: String, _ call: Invocation) -> Bool {
        call.changed.contains(name) || environmentValue(name, call) != nil
    }

    static func isOn(_ name: String, _ call: Invocation) -> Bool { GoNumber.bool(text(name, call)) ?? false }

    static func duration(_ name: String, _ call: Invocation) -> Duration { Duration(goText: text(name, call)) ?? .zero }

    static func int(_ name: String, _ call: Invocation) -> Int {
        (try? GoNumber.int(text(name, call), base: 0)).flatMap { Int(exactly: $0) } ?? 0
    }

    /// Warns about unknown `ETCDCTL_` variables. Throws if a flag is set both on the command line and in the environment, as
    /// Go's etcdctl does. The value of an unknown variable may be a secret.
    static func checkEnvironment(_ call: Invocation) throws(CommandExit) {
        let flags = replaceable(call)
        var known = Set(flags.map(variable))
        if call.command.name == "watch" { known.formUnion([WatchCommand.keyVariable, WatchCommand.endVariable]) }
        let contradicted = Set(flags.filter(call.changed.contains).map(variable))
        for name in ProcessEnvironment.variables.keys.sorted() where name.hasPrefix("ETCDCTL_") {
            if contradicted.contains(name) {
                Terminal.error(
                    logLine(
                        "fatal",
                        logger: nil,
                        caller: "flags/flag.go:85",
                        "conflicting environment variable is shadowed by corresponding command-line flag (either unset environment variable or disable flag))",
                        [("environment-variable", jsonText(name))]
                    )
                )
                let clash = contradicted.filter { ProcessEnvironment.variables[$0] != nil }.sorted()
                let remedy = "env" + clash.map { " -u \($0)" }.joined()
                throw CommandExit(ExitCode.error, "\(name) and its flag are both set: to use the flag, put `\(remedy)` before the command")
            }
            if !known.contains(name) {
                Terminal.error(
                    logLine(
                        "warn",
                        logger: nil,
                        caller: "flags/flag.go:93",
                        "unrecognized environment variable",
                        [("environment-variable", jsonText(name))]
                    )
                )
            }
        }
        // These are on by default. If a value such as `no` were ignored, passwords and keys would travel in plain text.
        for name in ["insecure-transport", "insecure-discovery"].map(variable) {
            guard let value = ProcessEnvironment.variables[name], !value.isEmpty, GoNumber.bool(value) == nil else { continue }
            throw badArguments("\(name) must be true or false (set to \(value.quoted))")
        }
    }

    // MARK: Endpoints

    /// The endpoints from the DNS records of `--discovery-srv`. If this flag is not set or there are no usable records, returns the
    /// endpoints of `--endpoints`.
    static func endpoints(_ call: Invocation) throws(CommandExit) -> [String] {
        let domain = text("discovery-srv", call)
        if !domain.isEmpty {
            let found = try discovered(domain, suffix: text("discovery-srv-name", call))
            let accepted =
                isOn("insecure-discovery", call)
                ? found
                : found.filter { endpoint in
                    guard endpoint.hasPrefix("http://") else { return true }
                    Terminal.error("ignoring discovered insecure endpoint \(endpoint.quoted)\n")
                    return false
                }
            if !accepted.isEmpty { return accepted }
        }
        return text("endpoints", call).split(separator: ",").map(\.trimmingWhiteSpace)
    }

    /// The endpoints for clients in the domain's SRV records, those with TLS first.
    private static func discovered(_ domain: String, suffix: String) throws(CommandExit) -> [String] {
        var found: [String] = []
        var failures: [String] = []
        for (service, scheme) in [("etcd-client-ssl", "https"), ("etcd-client", "http")] {
            let name = "_\(service)\(suffix.isEmpty ? "" : "-\(suffix)")._tcp.\(domain)"
            do {
                found += try ServiceLookup.lookUp(name).map { "\(scheme)://\($0.host):\($0.port)" }
            } catch {
                failures.append(error.description)
            }
        }
        if failures.count == 2 {
            throw CommandExit(ExitCode.error, "dns lookup errors: \(failures.joined(separator: " and "))")
        }
        return found
    }

    // MARK: Transport

    /// - Returns: the TLS settings; nil for a connection without TLS.
    /// - Throws: etcdctl's exit if a file is missing, unreadable or malformed, or if the key does not match the certificate.
    static func security(
        certificate: String,
        key: String,
        authority: String,
        isInsecure: Bool,
        skipsVerification: Bool,
        serverName: String? = nil
    ) throws(CommandExit) -> TransportSecurity? {
        if certificate.isEmpty != key.isEmpty {
            throw badArguments("KeyFile and CertFile must both be present[key: \(key), cert: \(certificate)]")
        }
        for path in [certificate, key, authority]
        where !path.isEmpty && !FileManager.default.isReadableFile(atPath: path) {
            throw badArguments(
                "open \(path): \(FileManager.default.fileExists(atPath: path) ? "permission denied" : "no such file or directory")"
            )
        }
        if !certificate.isEmpty { try checkPair(certificate, key) }
        let hasFiles = !certificate.isEmpty || !authority.isEmpty
        guard hasFiles || serverName != nil || skipsVerification || !isInsecure else { return nil }
        return TransportSecurity(
            trustedAuthorityFile: authority.isEmpty ? nil : authority,
            certificateFile: certificate.isEmpty ? nil : certificate,
            keyFile: key.isEmpty ? nil : key,
            serverName: serverName,
            skipsVerification: skipsVerification
        )
    }

    private static func checkPair(_ certificate: String, _ key: String) throws(CommandExit) {
        do {
            _ = try TLSIdentity(certificateFile: certificate, keyFile: key)
        } catch {
            // The last line is that of Go's etcdctl.
            if let cause = error.cause { Terminal.error(cause + "\n") }
            throw badArguments(error.message)
        }
    }

    // MARK: Credentials

    /// Credentials from `name:password`, or from a separate name and password. Asks for the password if it is missing. If the name
    /// or the password is still empty, the client sends no credentials.
    static func credentials(user: String, password: String, prompt: String) -> ClientConfiguration.Credentials {
        var user = user, password = password
        if password.isEmpty {
            if let colon = user.firstIndex(of: ":") {
                password = String(user[user.index(after: colon)...])
                user = String(user[..<colon])
            } else {
                password = Terminal.readSecret(prompt)
            }
        }
        return user.isEmpty || password.isEmpty ? .none : .password(user: user, password: password)
    }

    // MARK: Complete configuration

    /// Sets the timeouts, size limits and the proxy that all clients of this command share.
    static func limits(_ configuration: inout ClientConfiguration, _ call: Invocation) {
        // In Go's client 0 means no timeout. This client keeps its default then, because the time also limits the exchange of a password.
        let dialTimeout = duration("dial-timeout", call)
        if dialTimeout > .zero { configuration.dialTimeout = dialTimeout }
        configuration.keepaliveTime = duration("keepalive-time", call)
        // 0 means the default, because a connection must have some time to respond to a probe.
        let keepaliveTimeout = duration("keepalive-timeout", call)
        if keepaliveTimeout > .zero { configuration.keepaliveTimeout = keepaliveTimeout }
        let requestBytes = int("max-request-bytes", call), responseBytes = int("max-recv-bytes", call)
        if requestBytes > 0 { configuration.requestBytesMax = requestBytes }
        if responseBytes > 0 { configuration.responseBytesMax = responseBytes }
        configuration.proxyRules = ProxyRules(environment: ProcessEnvironment.variables)
    }

    /// - Parameter logger: the name of the logger in the log lines about failed attempts; nil for no such lines.
    static func configuration(_ call: Invocation, logger: String? = "etcd-client") throws(CommandExit)
        -> ClientConfiguration
    {
        try checkEnvironment(call)
        if isOn("debug", call) {
            for flag in globalFlags.sorted(by: { $0.name < $1.name }) {
                let value = withoutSecrets(text(flag.name, call), of: flag.name)
                Terminal.error("\(variable(flag.name))=\(flag.kind == .stringList ? "[\(value)]" : value)\n")
            }
        }
        var configuration = ClientConfiguration(endpoints: try endpoints(call))
        for name in ["cert", "key", "cacert"] where text(name, call).isEmpty && call.changed.contains(name) {
            throw badArguments("empty string is passed to --\(name) option")
        }
        let domain = text("discovery-srv", call)
        configuration.security = try security(
            certificate: text("cert", call),
            key: text("key", call),
            authority: text("cacert", call),
            isInsecure: isOn("insecure-transport", call),
            skipsVerification: isOn("insecure-skip-tls-verify", call),
            serverName: domain.isEmpty || isOn("insecure-discovery", call) ? nil : domain
        )
        let token = text("auth-jwt-token", call), user = text("user", call)
        if !token.isEmpty {
            configuration.credentials = .token(token)
        } else if !user.isEmpty {
            configuration.credentials = credentials(
                user: user,
                password: text("password", call),
                prompt: "Password: "
            )
        }
        configuration.requestTimeout = duration("command-timeout", call)
        limits(&configuration, call)
        // A command stays with a member that works, so that a bad one cannot fail a later write. Only checks spread their load.
        if !["perf", "datascale"].contains(call.command.name) { configuration.balancing = .sticky }
        if let logger {
            let log = AttemptLog(logger: logger, printsAll: isOn("debug", call))
            configuration.onFailedAttempt = { log.record($0) }
        }
        return configuration
    }
}
