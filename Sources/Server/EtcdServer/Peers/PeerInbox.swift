// Collects the messages and events of other members for the member's next iteration, because they may arrive during an
// iteration.

import EtcdBase
import EtcdFileIO
import EtcdGoCompatibility
import EtcdMember
import EtcdMemberTasks
import EtcdMembership
import EtcdPeerTransport
import EtcdRaftMessages
import EtcdReplica
import EtcdServerConfiguration
import EtcdServerLog
import NIOCore
import NIOPosix

/// Events from the connections to other members, in order of arrival.
struct PeerEvents {
    var messages: [Message] = []
    var unreachable: [MemberID] = []
    var refusing: [MemberID] = []
    var snapshots: [(member: MemberID, succeeded: Bool)] = []

    var isEmpty: Bool { messages.isEmpty && unreachable.isEmpty && refusing.isEmpty && snapshots.isEmpty }
}

/// Confined to the member's event loop.
final class PeerInbox: PeerTransportDelegate {
    private unowned let member: MemberHost
    /// The threads that write received snapshots to the disk. On the event loop, these writes would block other work.
    private let pool: NIOThreadPool
    private var events = PeerEvents()
    private var snapshotsReceived: UInt64 = 0

    init(_ member: MemberHost, pool: NIOThreadPool) {
        self.member = member
        self.pool = pool
    }

    func takeEvents() -> PeerEvents? { events.isEmpty ? nil : exchange(&events, with: PeerEvents()) }

    func receive(_ messages: [Message]) {
        if events.messages.isEmpty { events.messages = messages } else { events.messages += messages }
        member.scheduleIteration()
    }

    func reportUnreachable(_ id: MemberID) {
        events.unreachable.append(id)
        member.scheduleIteration()
    }

    func reportRefusal(_ id: MemberID) {
        events.refusing.append(id)
        member.scheduleIteration()
    }

    func reportSnapshot(_ id: MemberID, succeeded: Bool) {
        events.snapshots.append((id, succeeded))
        if !succeeded { events.unreachable.append(id) }
        member.scheduleIteration()
    }

    func isRemoved(_ id: MemberID) -> Bool { !member.state.replica.mayExchange(with: id) }

    func localMemberWasRemoved() { member.keeper?.refusedAsRemoved() }

    func openSnapshotSink(for message: Message) throws -> any SnapshotSink {
        snapshotsReceived += 1
        let (serial, directory) = (snapshotsReceived, member.configuration.snapshotDirectory)
        let reserve = WriteReserve(layout: member.configuration.layout, meter: member.threads.diskMeter)
        let files = ReservingFileSystem(POSIXFileSystem(), reserve: reserve)
        return SnapshotFileSink(pool: pool, eventLoop: member.eventLoop, meter: member.threads.diskMeter) {
            try SnapshotReceiver(files, directory: directory, for: message, number: serial)
        }
    }

    func handle(_ request: PeerRequest, reply: PeerReply) { member.peerComponents?.routes.respond(request, reply) }

    func log(_ line: PeerLogLine) {
        let fields = line.fields.map { field in
            switch field.value {
            case .text(let text): LogField.string(field.key, text)
            case .number(let number): LogField.uint(field.key, number)
            case .bool(let flag): LogField.bool(field.key, flag)
            case .seconds(let seconds): LogField.duration(field.key, Duration.seconds(seconds))
            case .texts(let texts): LogField.strings(field.key, texts)
            }
        }
        switch line.level {
        case .debug: member.logger.debug(line.message, fields)
        case .info: member.logger.info(line.message, fields)
        case .warning: member.logger.warn(line.message, fields)
        case .error: member.logger.error(line.message, fields)
        }
    }

    func observe(_ measurement: PeerMeasurement) { member.metrics.record(measurement) }
}
