// Starts the calls of a workload when they are due, and records how long they take. Everything runs on one thread.

import EtcdCommandLineKit
import EtcdGRPCClient
import EtcdWireFormat
import Glibc

/// The monotonic clock, in nanoseconds.
func now() -> UInt64 {
    var time = timespec()
    clock_gettime(CLOCK_MONOTONIC, &time)
    return UInt64(time.tv_sec) * 1_000_000_000 + UInt64(time.tv_nsec)
}

final class Load {
    /// If nothing arrives for this long while calls are in flight, the load ends with an error.
    private static let silenceMax: UInt64 = 30_000_000_000
    private static let bufferBytes = 256 << 10

    private struct Slot {
        var request = Request(operation: .put, key: 0)
        var due: UInt64 = 0
    }

    private let workload: Workload
    /// Nil for connections that were lost. They are not replaced.
    private var connections: [Connection?] = []
    private var poller = Poller()
    private let buffer = UnsafeMutableRawBufferPointer.allocate(byteCount: bufferBytes, alignment: 16)
    /// The calls in flight. The number of a call is its index; the numbers from `slots.count` on are those of watchers.
    private var slots: [Slot]
    private var freeSlots: [Int]
    /// The most calls in flight on one connection.
    private let callsMax: Int
    private var schedule = Schedule(start: 0, callsMax: 0)
    private var report = Report()
    private var createdWatches = 0
    /// The connection that got the last calls.
    private var turn = 0
    private var lastArrival = now()

    /// Connects, and waits until the members accept calls.
    init(_ workload: Workload, endpoints: [String], connections count: Int, inFlight: Int) throws(CommandExit) {
        self.workload = workload
        slots = Array(repeating: Slot(), count: inFlight)
        freeSlots = Array(slots.indices.reversed())
        callsMax = (inFlight + count - 1) / count
        do throws(Connection.Lost) {
            for number in 0..<count { connections.append(try Connection(to: endpoints[number % endpoints.count])) }
        } catch { throw CommandExit(1, error.reason) }
        for (number, connection) in connections.enumerated() {
            if let connection { poller.add(connection.descriptor, number: number) }
            transfer(number, canRead: false)
        }
        try serve { connections.allSatisfy { $0?.session.canStart != false } }
    }

    deinit { buffer.deallocate() }

    // MARK: Phases

    /// Makes calls as the schedule says, and waits for their ends.
    func run(_ schedule: Schedule) throws(CommandExit) -> Report {
        self.schedule = schedule
        report = Report()
        let processorTime = Self.processorTime()
        try serve { freeSlots.count == slots.count && self.schedule.isOver(at: now()) }
        report.nanoseconds = now() - schedule.start
        report.processorNanoseconds = Self.processorTime() - processorTime
        if self.schedule.missed > 0 { report.fail("due and not sent before the end", times: self.schedule.missed) }
        return report
    }

    /// Starts watchers, and waits until the members have created their watches.
    func watch(watchers: Int) throws(CommandExit) {
        let messages = workload.watchRequests
        for watcher in 0..<watchers {
            let number = watcher % connections.count
            guard let session = connections[number]?.session else { continue }
            var request = CallRequest(path: "/etcdserverpb.Watch/Watch", message: nil)
            request.responseBytesMax = .max
            let call = Call(number: slots.count + watcher, request: request, receiver: nil)
            session.start(call, timeout: nil)
            for message in messages { session.send(message, on: call, ends: false) }
            transfer(number, canRead: false)
        }
        try serve { createdWatches == watchers * messages.count }
    }

    /// The processor time that this process has used so far.
    private static func processorTime() -> UInt64 {
        var time = timespec()
        clock_gettime(CLOCK_PROCESS_CPUTIME_ID, &time)
        return UInt64(time.tv_sec) * 1_000_000_000 + UInt64(time.tv_nsec)
    }

    private func serve(until isDone: () -> Bool) throws(CommandExit) {
        while !isDone() {
            let next = startCalls()
            let time = now()
            // A call may have become due, or the load may have ended, since `startCalls` has read the clock.
            let awaitsResponses = schedule.isOver(at: time) && !isDone()
            let timeout = awaitsResponses ? Self.silenceMax : min(next - min(next, time), Self.silenceMax)
            for number in poller.wait(nanoseconds: timeout) { transfer(number, canRead: true) }
            if connections.allSatisfy({ $0 == nil }) { throw CommandExit(1, "all connections were lost") }
            if now() > lastArrival + Self.silenceMax, freeSlots.count < slots.count {
                throw CommandExit(1, "no member has responded for 30 seconds")
            }
        }
    }

    // MARK: Calls

    /// Begins the calls that are due. Those that are due together share a connection as far as its limit allows, which saves
    /// system calls.
    /// - Returns: when the next call can begin if no other ends before.
    private func startCalls() -> UInt64 {
        var fullConnections = 0
        while !freeSlots.isEmpty, fullConnections < connections.count {
            guard schedule.isDue(at: now()) else { return schedule.nextChange }
            turn = (turn + 1) % connections.count
            fullConnections = transfer(turn, canRead: false) ? 0 : fullConnections + 1
        }
        return schedule.end
    }

    /// Reads from a connection, begins the calls that are due, and writes.
    /// - Returns: whether a call began.
    @discardableResult private func transfer(_ number: Int, canRead: Bool) -> Bool {
        guard let connection = connections[number] else { return false }
        do throws(Connection.Lost) {
            if canRead {
                try connection.receive(through: buffer)
                lastArrival = now()
                takeEvents(of: connection)
            }
            let begun = beginCalls(on: connection), wasBlocked = connection.isBlocked
            try connection.flush()
            if connection.isBlocked != wasBlocked {
                poller.update(connection.descriptor, number: number, isBlocked: connection.isBlocked)
            }
            return begun > 0
        } catch {
            connection.session.close(CallFailure(.unavailable, error.reason, .interrupted))
            takeEvents(of: connection)
            poller.remove(connection.descriptor)
            connections[number] = nil
            return false
        }
    }

    private func beginCalls(on connection: Connection) -> Int {
        var begun = 0
        while connection.callCount < callsMax, connection.session.canStart, !freeSlots.isEmpty, let due = schedule.takeCall(at: now()) {
            let slot = freeSlots.removeLast()
            let request = workload.next(due: due)
            slots[slot] = Slot(request: request, due: due)
            let (path, message) = workload.encode(request)
            connection.session.start(
                Call(number: slot, request: CallRequest(path: path, message: message), receiver: nil), timeout: nil)
            connection.callCount += 1
            begun += 1
        }
        return begun
    }

    private func takeEvents(of connection: Connection) {
        for event in connection.session.takeEvents() {
            switch event {
            case .received(let call, let message):
                do throws(WireError) { try take(message, of: call, on: connection) } catch { report.fail("malformed response: \(error)") }
            case .drained: break
            case .ended(let call, let failure):
                if let failure { report.fail("\(failure.code): \(failure.message)") }
                guard slots.indices.contains(call.number) else { continue }
                let slot = slots[call.number]
                if failure == nil { report.record(slot.request.operation, lastArrival - slot.due) }
                freeSlots.append(call.number)
                connection.callCount -= 1
            }
        }
    }

    private func take(_ message: [UInt8], of call: Call, on connection: Connection) throws(WireError) {
        if slots.indices.contains(call.number) {
            if let failure = try workload.receive(message, to: slots[call.number].request) { report.fail(failure) }
            return
        }
        connection.session.take(message.count, of: call)
        let isCreated = try workload.receiveEvents(message) { due in report.record(.event, lastArrival - due) }
        if isCreated { createdWatches += 1 }
    }
}
