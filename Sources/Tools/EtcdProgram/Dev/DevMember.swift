// One member of `etcd dev`. It is a process of its own, so that people can kill or freeze it.

import CEtcdSystem
import EtcdBase
import EtcdCommandLineKit
import EtcdFileIO
import EtcdGoCompatibility
import EtcdThreads

#if canImport(Glibc)
import Glibc
#elseif canImport(Musl)
import Musl
#endif

final class DevMember {
    /// Enough for the last line of a log.
    private static let tailBytes: UInt64 = 16 << 10

    let place: DevLayout.Member
    private let directory: String
    private let program: String
    private let arguments: [String]
    private let environment: [String]
    private let reservation: PortReservation
    /// Nil while the member does not run.
    private(set) var process: pid_t?
    private(set) var isReady = false

    /// - Parameter reservation: that of the member's client port.
    init(
        _ place: DevLayout.Member, program: String, flags: [String], environment: [String], directory: String, reservation: PortReservation
    ) {
        self.place = place
        self.program = program
        // In the executable that contains all three programs, this name selects etcd.
        arguments = ["etcd"] + flags
        self.environment = environment + ["NOTIFY_SOCKET=" + reservation.name]
        self.directory = directory
        self.reservation = reservation
    }

    var logPath: String { "\(directory)/\(place.name).log" }
    var hasDatabase: Bool { access(layout.database, F_OK) == 0 }
    private var layout: DataDirectory { DataDirectory("\(directory)/\(place.name)") }
    var hasData: Bool { access(layout.member, F_OK) == 0 }

    /// Why the member must not start in a cluster that has run; nil if it may. Empty members would vote again under their old IDs, and
    /// could outvote the one that has the keys.
    var obstacle: String? {
        if hasData || arguments.contains(where: { $0.contains("-initial-cluster-state") }) { return nil }
        return "\(place.name) has lost its data, and stays down. To try healing, use etcd dev -- --initial-cluster-state=auto"
    }

    /// Must be called on the main thread, because the system kills the member when the calling thread ends.
    func start() throws {
        let log = open(logPath, O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0o600)
        guard log >= 0 else { throw CommandExit(1, "open \(logPath): \(systemText(errno))") }
        defer { close(log) }
        // The former process may have sent its message just before its end.
        _ = reservation.takeReadiness()
        // SAFETY: Both lists end with a null pointer. The child has its own copy of the strings when they are freed here.
        let lists = [arguments, environment].map { texts in texts.map { strdup($0.rawBytes.map { CChar(bitPattern: $0) } + [0]) } + [nil] }
        defer { for pointer in lists.joined() { free(pointer) } }
        let child = process_start_dependent(program, lists[0], lists[1], log)
        guard child > 0 else { throw CommandExit(1, "cannot start \(place.name): \(systemText(errno))") }
        process = child
    }

    func send(_ signal: Int32) { if let process { kill(process, signal) } }

    /// Whether the member has begun to serve clients since the last call.
    func takeReadiness() -> Bool {
        guard process != nil, !isReady, reservation.takeReadiness() else { return false }
        isReady = true
        return true
    }

    /// How the process has ended; nil if it still runs, or if an earlier call has reported its end.
    func takeEnd() -> ChildProcess.ExitStatus? {
        var status: Int32 = 0
        guard let id = process, waitpid(id, &status, WNOHANG) == id else { return nil }
        (process, isReady) = (nil, false)
        return status & 0x7F == 0 ? .exited((status >> 8) & 0xFF) : .signalled(status & 0x7F)
    }

    /// Says how the member has ended, with the cause from its log if it has ended by itself.
    func describe(_ end: ChildProcess.ExitStatus) -> String {
        let text = "\(place.name) has ended (\(end))"
        guard case .exited(let code) = end else { return text }
        if code == 0 { return text + ": it was removed from the cluster" }
        guard let line = try? lastLogLine() else { return text }
        let json = try? JSONValue(parsing: Bytes(line))
        return "\(text): \(json?["error"]?.string ?? json?["msg"]?.string ?? String(decoding: line, as: UTF8.self))"
    }

    private func lastLogLine() throws -> [UInt8]? {
        let file = try POSIXFileSystem().open(logPath, .read)
        defer { file.close() }
        let size = try file.size(), count = min(size, Self.tailBytes)
        return try file.read(count: Int(count), at: size - count).split(separator: UInt8(ascii: "\n")).last.map(Array.init)
    }
}
