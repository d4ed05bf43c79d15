// The program `etcd`: reads its settings and runs a member until a signal ends it, or runs a proxy or `etcd dev`.

import CEtcdSystem
import EtcdCommandLineKit
import EtcdDataDirectory
import EtcdFileIO
import EtcdGRPCProxy
import EtcdServer
import EtcdServerConfiguration
import EtcdServerLog
import FoundationEssentials

#if canImport(Glibc)
import Glibc
#elseif canImport(Musl)
import Musl
#endif

package enum EtcdProgram {
    /// Runs the program and ends the process. Must be called on the main thread before any other thread exists: this function
    /// blocks signals, and only threads that are created afterwards inherit the blocked signals.
    /// - Parameters:
    ///   - arguments: the arguments of the process, the program's name first.
    ///   - usesPeerDefaults: whether an image's defaults may open the peer port.
    package static func main(_ arguments: [String], usesPeerDefaults: Bool = true) -> Never {
        crash_install()
        signal(SIGPIPE, SIG_IGN)
        if ProxyProgram.isRequested(by: arguments) { ProxyProgram.main(arguments) }
        if arguments.dropFirst().first == DevCommand.name { exit(DevCommand.run(Array(arguments.dropFirst()))) }
        let environment = ProcessInfo.processInfo.environment
        switch ServerConfiguration.parse(
            arguments: arguments,
            environment: usesPeerDefaults ? environment : ServerConfiguration.withoutPeerDefaults(environment),
            readFile: readFile,
            defaultHost: DefaultHost.detect
        )
        {
        case .printVersion:
            Terminal.out(HelpText.version(gitSHA: "Not provided"))
            exit(0)
        case .printHelp:
            Terminal.error(HelpText.usage)
            Terminal.out(HelpText.flags)
            exit(0)
        case .failure(let failure):
            Terminal.error(failure.standardErrorText)
            write(failure.logLines, configured: try? failure.logging?.openLogger())
            exit(failure.exitCode)
        case .run(let configuration, let lines): runMember(configuration, lines)
        }
    }

    private static func write(_ lines: [ConfigurationLogLine], configured: ServerLogger?) {
        let standard = ServerLogger.standard()
        for line in lines {
            let logger = line.logger == .configured ? configured ?? standard : standard
            line.write(to: logger)
            // Both loggers may write to standard error, where the lines must keep their order.
            logger.flush()
        }
    }

    private static func openLogger(_ settings: LoggingConfiguration) -> ServerLogger {
        do {
            return try settings.openLogger()
        } catch {
            let logger = ServerLogger.standard()
            logger.warn("failed to verify flags", [.error(error)])
            logger.close()
            exit(1)
        }
    }

    private static func runMember(_ configuration: ServerConfiguration, _ lines: [ConfigurationLogLine]) -> Never {
        crash_mark_read_failures(MemberDirectory(configuration.layout, POSIXFileSystem()).path(of: .readFailed))
        // Blocks the signals in this thread and in all threads that it creates. A separate thread waits for the signals.
        var signals = sigset_t()
        sigemptyset(&signals)
        sigaddset(&signals, SIGTERM)
        sigaddset(&signals, SIGINT)
        pthread_sigmask(SIG_BLOCK, &signals, nil)

        let termination = Termination()
        termination.watch(signals)
        let logger = openLogger(configuration.logging)
        termination.closeAtEnd(logger)
        write(lines, configured: logger)
        while true { runServer(configuration, logger, termination) }
    }

    /// Ends the process, unless the member starts over.
    private static func runServer(_ configuration: ServerConfiguration, _ logger: ServerLogger, _ termination: Termination) {
        var callbacks = ServerCallbacks(removed: { termination.end(.removed) })
        callbacks.startsOver = { termination.end(.startsOver) }
        let server = EtcdServer(configuration: configuration, logger: logger, callbacks: callbacks)
        do {
            try server.start()
        } catch {
            let known = error as? ServerStartError
            logger.fatal(known?.message ?? "discovery failed", [.error(error)] + (known?.fields ?? []))
            exit(1)
        }
        termination.memberStarted()
        switch termination.wait() {
        case .removed:
            server.stop(handsOver: false)
        case .startsOver:
            server.stop(handsOver: false, processGoesOn: true, closesLog: false)
            server.endThreads()
            return termination.memberStopped()
        case .signal(let received):
            logger.info(
                "received signal; shutting down",
                [.string("signal", received == SIGINT ? "interrupt" : "terminated")]
            )
            server.stop()
            termination.endProcess(by: received)
        }
        exit(0)
    }

    private static func readFile(_ path: String) throws -> [UInt8] {
        try POSIXFileSystem().read(path)
    }
}
