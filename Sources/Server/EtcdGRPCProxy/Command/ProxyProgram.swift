// The command line of `etcd gateway` and `etcd grpc-proxy`, the proxies in front of a cluster. The gateway forwards bytes; the
// gRPC proxy decodes requests and saves the members work by caching and sharing.

import Dispatch
import EtcdBase
import EtcdCommandLineKit
import FoundationEssentials

#if canImport(Glibc)
import Glibc
#elseif canImport(Musl)
import Musl
#endif

/// The commands of the program `etcd` that run a proxy and not a member.
package enum ProxyProgram {
    private static let root: Command = {
        var root = Command("etcd", "", "etcd server")
        root.commands = [
            Command("gateway", "<subcommand>", "gateway related command", commands: [GatewayCommand.start]),
            Command("grpc-proxy", "<subcommand>", "grpc-proxy related command", commands: [GRPCProxyCommand.start]),
        ]
        return root
    }()

    /// Whether the first argument after the program's name is a proxy command.
    package static func isRequested(by arguments: [String]) -> Bool {
        arguments.count > 1 && root.commands.contains { $0.name == arguments[1] }
    }

    /// Runs the command and ends the process.
    /// - Parameter arguments: the arguments of the process, with the program's name.
    package static func main(_ arguments: [String]) -> Never {
        ProcessSignals.install()
        Program.handleSignalsInContainer()
        Task { exit(await run(Array(arguments.dropFirst()))) }
        dispatchMain()
    }

    /// Keeps the command of a proxy from returning, because only a signal ends a proxy.
    static func waitForever() async throws -> Never {
        while true { try await Task.sleep(for: .seconds(86_400)) }
    }

    private static func run(_ words: [String]) async -> Int32 {
        switch Parser.parse(root, words) {
        case .help(let path):
            Terminal.out(Help.text(path))
            return 0
        case .failure(let message, let path):
            Terminal.error("Error: \(message)\n")
            if let path { Terminal.error(Help.usage(path) + "\n") }
            // The message is printed twice, as in etcd.
            Terminal.error(message)
            return 1
        case .run(let invocation):
            do {
                try await invocation.command.run?(invocation)
                return 0
            } catch let exit as CommandExit {
                if let message = exit.message { Terminal.error(message + "\n") }
                return exit.code
            } catch {
                Terminal.error("\(error)\n")
                return 1
            }
        }
    }
}

/// An address of the form `host:port`, as flags contain it.
struct ProxyAddress: Equatable {
    let host: String
    let port: Int

    /// Nil if the text has no valid port number, or an IPv6 address without brackets.
    init?(_ text: String) {
        guard let split = HostPort(text), let port = split.port else { return nil }
        host = split.host
        self.port = Int(port)
    }

    /// Parses an endpoint with or without a scheme. An endpoint without a port gets port 2379.
    init?(endpoint text: String) {
        var rest = text[...]
        if let scheme = text.firstRange(of: "://") { rest = rest[scheme.upperBound...] }
        rest = rest.prefix { $0 != "/" }
        self.init(HostPort(rest)?.portText != nil ? String(rest) : rest + ":2379")
    }
}
