// Shared by all commands: creating the client and the printer, exit codes, and errors and log lines in the format of Go's
// etcdctl.

import EtcdClient
import EtcdCommandLineKit
import EtcdMessages
import FoundationEssentials

/// Converts an error of the client to an exit. Go's text for a timeout does not say what has used up the time, so the cause follows.
func failed(_ error: ClientError, _ code: Int32 = ExitCode.error) -> CommandExit {
    CommandExit(code, text(of: error), cause: error.code == .deadlineExceeded && error.stage == .local ? error.cause : nil)
}

extension CommandExit {
    /// The message in parentheses and the cause, as the end of a line about one endpoint.
    var parenthesized: String { "(\(message ?? ""))\(causeSuffix)" }
}

/// The text of an error as Go's client prints it. Errors that Go's client defines are printed as their message alone. Other
/// errors from a member are printed with their status code.
private func text(of error: ClientError) -> String {
    if error.code == .deadlineExceeded, error.stage == .local { return "context deadline exceeded" }
    // The reason for a cancelled watch is already in Go's format.
    if error.message.hasPrefix("rpc error: ") { return error.message }
    // Errors that the client library itself creates have no gRPC status, for example the error for a lost election. Only the
    // library's error for a message that is too large has a status.
    let isStatus = error.stage == .responded || error.stage == .interrupted || error.code == .resourceExhausted
    guard isStatus, error.code != .aborted else { return error.message }
    guard let known = EtcdError.known(message: error.message), !EtcdError.unknownToClients.contains(known) else {
        return error.logDescription
    }
    return error.message
}

/// Converts any error to an exit. An error that already is an exit stays the same.
func failed(_ error: any Error, _ code: Int32 = ExitCode.error) -> CommandExit {
    if let error = error as? ClientError { return failed(error, code) }
    return error as? CommandExit ?? CommandExit(code, "\(error)")
}

/// The client and the printer of a command.
struct Context: Sendable {
    let invocation: Invocation
    let client: Client
    let printer: Printer

    func emit(_ bytes: [UInt8]) { Terminal.out(bytes: bytes) }

    /// The default timeout of requests for which a member works through its whole database.
    private static let databaseTimeout = Duration.seconds(86_400)

    /// The timeout of a request for which a member works through its whole database; nil for the timeout that the user has set. Throws
    /// if the member does not respond to another request within the usual timeout: a request waits for a connection until its own
    /// timeout, which would be a day here.
    /// - Parameter endpoint: the member that gets the request; nil for any.
    func timeoutOfDatabaseWork(at endpoint: String? = nil) async throws(ClientError) -> Duration? {
        if Settings.isSet("command-timeout", invocation) { return nil }
        if let endpoint {
            _ = try await client.call(.status, .init(), at: endpoint)
        } else {
            _ = try await client.call(.status, .init())
        }
        return Self.databaseTimeout
    }

    /// Runs `body`, and converts an error of the client to an exit.
    static func exitOnError<T>(exit code: Int32 = ExitCode.error, _ body: () async throws(ClientError) -> T)
        async throws(CommandExit) -> T
    {
        do { return try await body() } catch { throw failed(error, code) }
    }

    /// The printer for the format in `--write-out`.
    static func printer(_ call: Invocation) throws(CommandExit) -> Printer {
        guard let format = Printer.Format(rawValue: Settings.text("write-out", call)) else {
            throw CommandExit(ExitCode.badFeature, "unsupported output format")
        }
        return Printer(format: format, isHex: Settings.isOn("hex", call))
    }
}

/// Creates the client and the printer of a command.
/// - Parameters:
///   - authenticates: whether to check the credentials now, so that wrong credentials end the command at once. If false, the first
///     request reports wrong credentials.
///   - logger: the name of the logger in the log lines about failed attempts.
///   - exit: the exit code if there is no connection or the credentials are refused.
func connect(
    _ call: Invocation,
    authenticates: Bool = true,
    logger: String? = "etcd-client",
    exit: Int32 = ExitCode.badConnection
) async throws(CommandExit) -> Context {
    let configuration = try Settings.configuration(call, logger: logger)
    let printer = try Context.printer(call)
    do throws(ClientError) {
        let client = try Client(configuration)
        if authenticates, case .password = configuration.credentials { try await client.authenticate() }
        return Context(invocation: call, client: client, printer: printer)
    } catch {
        throw failed(error, exit)
    }
}

/// Formats a time as Go's logger does: in UTC, with microseconds.
private func time(_ secondsSince1970: Double) -> String {
    let microseconds = Int64((secondsSince1970 * 1_000_000).rounded(.down))
    let fraction = "\(microseconds % 1_000_000)"
    let whole = Date(timeIntervalSince1970: Double(microseconds / 1_000_000)).formatted(Date.ISO8601FormatStyle())
    return whole.dropLast() + "." + String(repeating: "0", count: 6 - fraction.count) + fraction + "Z"
}

/// A line in the format of the log of Go's client.
func logLine(_ level: String, logger: String?, caller: String, _ message: String, _ fields: [(String, String)])
    -> String
{
    let now = time(Date().timeIntervalSince1970)
    var text = "{\"level\":\"\(level)\",\"ts\":\"\(now)\""
    if let logger { text += ",\"logger\":\"\(logger)\"" }
    text += ",\"caller\":\"\(caller)\",\"msg\":\(jsonText(message))"
    for (name, value) in fields { text += ",\"\(name)\":\(value)" }
    return text + "}\n"
}
