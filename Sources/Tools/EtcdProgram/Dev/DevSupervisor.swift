// Starts the members of `etcd dev`, reports what happens to them, and stops them. Everything runs on the main thread.

import EtcdBase
import EtcdCommandLineKit
import EtcdThreads

#if canImport(Glibc)
import Glibc
#elseif canImport(Musl)
import Musl
#endif

struct DevSupervisor {
    /// A start that takes longer is probably stuck, for example without a majority.
    private static let slowStart = Duration.seconds(10)
    /// The longest wait for a member before the next one starts. With some flags, a member needs the others to get its database.
    private static let headStartMax = Duration.seconds(1)
    /// How long all members together may take to stop. Those that are killed afterwards lose nothing that they have acknowledged.
    private static let stopTimeout = Duration.seconds(5)

    private let members: [DevMember]
    private let signals: sigset_t

    /// - Parameter signals: the result of `blockSignals`.
    init(_ members: [DevMember], signals: sigset_t) {
        self.members = members
        self.signals = signals
    }

    /// Makes signals wait until the supervisor asks for them, so that it always cleans up.
    static func blockSignals() -> sigset_t {
        var signals = sigset_t()
        sigemptyset(&signals)
        for number in [SIGINT, SIGTERM, SIGQUIT, SIGUSR1, SIGCHLD] { sigaddset(&signals, number) }
        // A blocked signal arrives even if it is ignored, which would defeat `nohup`.
        let former = signal(SIGHUP, SIG_IGN)
        // SAFETY: Handlers are pointers. They are only compared here, because `SIG_IGN` is not a function.
        if unsafeBitCast(former, to: Int.self) != unsafeBitCast(SIG_IGN, to: Int.self) { sigaddset(&signals, SIGHUP) }
        pthread_sigmask(SIG_BLOCK, &signals, nil)
        signal(SIGHUP, former)
        // If the parent has ignored this signal, the system would not report how members end.
        signal(SIGCHLD, SIG_DFL)
        return signals
    }

    /// Runs the cluster until a signal ends it.
    /// - Parameters:
    ///   - isNew: whether all members must start. One of an older cluster may have been removed, or damaged on purpose.
    ///   - ready: called once, when all running members serve clients.
    func run(isNew: Bool, ready: () throws -> Void) throws {
        defer { stop() }
        guard try startInOrder(try startable(isNew: isNew)), try awaitStart(isNew: isNew) else { return }
        try ready()
        while true {
            let received = nextSignal(milliseconds: 100)
            if Self.isEnding(received) { return }
            for member in members {
                if member.takeReadiness() { Terminal.out("\(member.place.name) is ready.\n") }
                guard let end = member.takeEnd() else { continue }
                // A removed member cannot return.
                if case .exited(0) = end {
                    Terminal.out("\(member.describe(end)).\n")
                } else {
                    Terminal.out("\(member.describe(end)). \(Self.restartHint)\n")
                }
            }
            guard Self.takeEnter() || received == SIGUSR1 else { continue }
            for member in members where member.process == nil {
                do {
                    if let obstacle = member.obstacle { throw CommandExit(1, obstacle) }
                    try member.start()
                    Terminal.out("\(member.place.name) starts again as process \(member.process ?? 0).\n")
                } catch let exit as CommandExit {
                    Terminal.error("Error: \(exit.message ?? "")\n")
                }
            }
        }
    }

    private func startable(isNew: Bool) throws -> [DevMember] {
        if isNew { return members }
        guard members.contains(where: \.hasData) else {
            Terminal.error("No member has data, so the cluster starts empty.\n")
            return members
        }
        for obstacle in members.compactMap(\.obstacle) { Terminal.error(obstacle + "\n") }
        let rest = members.filter { $0.obstacle == nil }
        guard rest.count > members.count / 2 else {
            throw CommandExit(1, "too few members have data: save their keys with etcdutl recover, or choose another --data-dir")
        }
        return rest
    }

    /// A new member asks the others whether it was started before, and creates its database afterwards. It answers them only then, so
    /// members that start together would wait a second for each other member.
    /// - Returns: false if a signal has interrupted the start.
    private func startInOrder(_ members: [DevMember]) throws -> Bool {
        for member in members {
            try member.start()
            let deadline = HostClock.now() + Self.headStartMax
            while !member.hasDatabase, HostClock.now() < deadline {
                let received = nextSignal(milliseconds: 5)
                if Self.isEnding(received) { return false }
                if received == SIGCHLD { break }
            }
        }
        return true
    }

    /// - Returns: false if a signal has interrupted the start.
    private func awaitStart(isNew: Bool) throws -> Bool {
        var reminder = HostClock.now() + Self.slowStart
        while true {
            if Self.isEnding(nextSignal(milliseconds: 10)) { return false }
            for member in members {
                _ = member.takeReadiness()
                guard let end = member.takeEnd() else { continue }
                if isNew || members.allSatisfy({ $0.process == nil }) { throw CommandExit(1, member.describe(end)) }
                Terminal.error("\(member.describe(end)).\n")
            }
            let waiting = members.filter { $0.process != nil && !$0.isReady }
            if waiting.isEmpty { return true }
            guard HostClock.now() > reminder else { continue }
            reminder = .distantFuture
            for member in waiting { Terminal.error("Still waiting for \(member.place.name): see \(member.logPath)\n") }
        }
    }

    /// Stops one member after the other. If all stopped at once, the leader would wait for seconds for a successor.
    private func stop() {
        var deadline = HostClock.now() + Self.stopTimeout
        for member in members { member.send(SIGCONT) }
        for member in members {
            member.send(SIGTERM)
            while member.takeEnd() == nil, member.process != nil {
                if HostClock.now() >= deadline { member.send(SIGKILL) }
                // A second Ctrl-C ends the wait.
                if Self.isEnding(nextSignal(milliseconds: 10)) { deadline = HostClock.now() }
            }
        }
    }

    /// - Returns: -1 if no signal has arrived in time.
    private func nextSignal(milliseconds: Int) -> Int32 {
        var (signals, timeout) = (signals, timespec(tv_sec: 0, tv_nsec: milliseconds * 1_000_000))
        return sigtimedwait(&signals, nil, &timeout)
    }

    private static func isEnding(_ signal: Int32) -> Bool { [SIGINT, SIGTERM, SIGQUIT, SIGHUP].contains(signal) }

    // MARK: The terminal

    /// A job in the background must not read from its terminal, because the system would stop it.
    private static var ownsTerminal: Bool { tcgetpgrp(STDIN_FILENO) == getpgrp() }

    private static var restartHint: String { "To start it again, \(ownsTerminal ? "press Enter or " : "")run: kill -USR1 \(getpid())" }

    private static func takeEnter() -> Bool {
        var input = pollfd(fd: STDIN_FILENO, events: Int16(POLLIN), revents: 0)
        guard ownsTerminal, poll(&input, 1, 0) > 0 else { return false }
        var bytes = [UInt8](repeating: 0, count: 256)
        // SAFETY: `read` writes at most as many bytes as the array has.
        return read(STDIN_FILENO, &bytes, 256) > 0 && bytes.contains(UInt8(ascii: "\n"))
    }
}
