// Limits on waiting and running calls, so that no client can use up the member's memory or threads.

import EtcdAdmission
import EtcdBase
import EtcdMessages

/// The expected size of the response to a write.
struct ResponseSize {
    var bytes = 0
    /// Whether the response may have too many keys to determine its size in advance.
    var isLarge = false

    fileprivate var reservedBytes: Int { isLarge ? bytes + Limits.largeResponseBytes : bytes }

    mutating func add(_ other: ResponseSize) {
        bytes += other.bytes
        if other.isLarge { isLarge = true }
    }

    static func larger(_ left: ResponseSize, _ right: ResponseSize) -> ResponseSize {
        ResponseSize(bytes: max(left.bytes, right.bytes), isLarge: left.isLarge || right.isLarge)
    }
}

/// Passwords take turns by the user who is asked for. By caller, one guesser behind a proxy would block all logins.
enum PasswordOwner: Hashable {
    case user(String)
    /// Logins with names that no user has.
    case unknownUser
    /// New passwords, which only administrators may set.
    case administrator
}

/// The queues, slots and pools of a member, and the calls that wait in them.
final class AdmissionControl {
    typealias CallSlots = Slots<CallerName, any ResponseWriter>

    /// What a parked call waits for.
    enum Wait: Equatable {
        /// Its caller's turn, because the iteration has done enough.
        case turn
        /// The client has read enough large responses on its connection.
        case backlog
        /// The client has read most of this call's responses.
        case writable
        // A place within one of the limits.
        case read(ReadSize)
        case largeTxn, streamPiece, largeWrite, hash, requestCheck
    }

    private struct ParkedCall {
        let continuation: CallContinuation
        let writer: any ResponseWriter
        let wait: Wait
        /// The size of its response, if that was measured.
        let responseBytes: Int
        /// The order of arrival.
        let number: UInt64
        /// What the call counts in `parkedCalls`. Nil if it must not be refused.
        let memory: MemoryPool.Holder?
    }

    let meter = AdmissionMeter()
    let limiter = ClientLimiter()
    let continuations: ContinuationQueue

    let budget = Budget(total: Limits.iterationCost)
    /// A lower limit for an iteration's requests, so that few simulated ones already have to wait.
    var requestCostMax = Int.max { didSet { sizeBudget() } }
    let turns: WorkQueue<CallerName, Turn>
    var contention = Contention()
    /// Callers whose connections are not read at the moment, and the turns that continue reading.
    var heldBack: [CallerName: [Turn]] = [:]

    let smallReads, largeReads, largeWrites, hashes, requestChecks: CallSlots
    /// A transaction may read the whole store a hundred times, so ranges must not wait for it. A caller may have only one, because it
    /// cannot give its memory back before its end.
    private let largeTxns: CallSlots
    /// A range that has begun waits for no memory, and not behind reads that do.
    let streamPieces: CallSlots
    let passwords: Slots<PasswordOwner, PasswordWork>
    /// Watch streams that wait until their clients, or others, have read enough events.
    let watchStreams: WorkQueue<CallerName, any ResponseWriter>

    let memory: ClientMemory
    /// Parts of the memory for requests, whose ceiling holds for them. Each has its own pool, so that a flood of one kind does not
    /// block the others.
    let parkedCalls, unverifiedCalls, refusedWrites: MemoryPool
    private static let unverifiedOverhead: Int = Limits.unverifiedCallBytes / Limits.unverifiedCalls
    /// All large responses together; nil without a limit of memory.
    var responseBytesMax: Int?
    /// The mean size of a pair in the responses to large reads. The size of the next response is estimated with it.
    private var pairBytes = 1024
    /// The parked calls by their identity. The queues have only their writers, so a call that ends frees its request at once.
    private var parked: [ObjectIdentifier: ParkedCall] = [:]
    private var lastNumber: UInt64 = 0
    private(set) var isStopped = false

    init(_ settings: ServiceSettings, _ continuations: ContinuationQueue) {
        self.continuations = continuations
        turns = WorkQueue(.processor, meter)
        smallReads = Slots(.smallReads, meter, capacity: Limits.smallReads)
        largeReads = Slots(.largeReads, meter, capacity: Limits.largeCalls)
        largeWrites = Slots(.largeWrites, meter, capacity: Limits.largeCalls)
        streamPieces = Slots(.streamPieces, meter, capacity: Limits.largeCalls)
        largeTxns = Slots(.largeTransactions, meter, capacity: Limits.largeTransactions, keyMax: 1)
        hashes = Slots(.hashes, meter, capacity: Limits.longJobs)
        requestChecks = Slots(.requestChecks, meter, capacity: Limits.longJobs)
        passwords = Slots(.passwords, meter, capacity: settings.passwordChecks)
        watchStreams = WorkQueue(.eventMemory, meter)
        memory = ClientMemory(settings, meter)
        parkedCalls = MemoryPool(.parkedCalls, meter, MemoryLimit(total: 0))
        unverifiedCalls = MemoryPool(.unverifiedCalls, meter, MemoryLimit(total: 0), overhead: Self.unverifiedOverhead)
        refusedWrites = MemoryPool(.refusedWrites, meter, MemoryLimit(total: 0), overhead: Self.unverifiedOverhead)
        sizeParts(of: settings.requestMemoryBytes)
        for kind in [Budget.Kind.entries, .watches] { budget.setShare((Limits.iterationCost / 2)...Int.max, of: kind) }
        sizeBudget()
    }

    func resize(requestBytes: Int, readBytes: Int, lentBytes: Int) {
        memory.resize(requestBytes: requestBytes, readBytes: readBytes, lentBytes: lentBytes)
        sizeParts(of: requestBytes)
        // A piece of events counts in its pool only when it has been read.
        streamPieces.capacity = min(max(2, readBytes / (4 * Limits.pieceBytes)), Limits.largeCalls)
        if hasParkedCalls || !watchStreams.isEmpty { continuations.append(.capacityFreed) }
    }

    /// The parts shrink with the whole.
    private func sizeParts(of requestBytes: Int) {
        let divisor = max(1, Limits.requestMemoryBytes / max(1, requestBytes))
        parkedCalls.limit = MemoryLimit(total: Limits.parkedCallBytes / divisor)
        unverifiedCalls.limit = MemoryLimit(total: Self.unverifiedOverhead * Limits.unverifiedCalls / divisor)
        refusedWrites.limit = unverifiedCalls.limit
    }

    func set(_ limits: ClientLimits) {
        limiter.set(limits)
        for pool in [memory.requests, memory.responses, memory.events, parkedCalls, unverifiedCalls, refusedWrites] { pool.rules = limits }
    }

    /// Counts a refusal, and returns its error.
    func refusal(of caller: CallerName, by resource: Resource) -> EtcdError {
        meter.refuse(caller, for: resource)
        return [.clientRates, .clientWatches, .clientLeases].contains(resource) ? .limitExceeded : .requestTooManyRequests
    }

    func append(_ writer: any ResponseWriter, to queue: WorkQueue<CallerName, any ResponseWriter>, connection: ObjectIdentifier? = nil) {
        let caller = writer.caller
        queue.sweep { !$0.isOpen }
        queue.append(writer, for: caller, weight: limiter.weight(of: caller), connection: connection)
    }

    /// - Parameter bytes: the size of the data that is kept with the call while it waits.
    /// - Returns: the error if too many passwords of this owner are waiting.
    func append(_ work: PasswordWork, of owner: PasswordOwner, bytes: Int) -> EtcdError? {
        let (count, size) = passwords.queue.waiting(of: owner)
        guard count < Limits.waitingPasswords, count == 0 || size + bytes <= Limits.waitingPasswordBytes else {
            return refusal(of: work.writer.caller, by: .passwords)
        }
        passwords.queue.append(work, for: owner, size: bytes)
        return nil
    }

    /// The next password whose client still waits. It has entered `passwords`.
    func nextPassword() -> PasswordWork? {
        while let work = passwords.next() {
            if work.writer.isOpen, passwords.enter() { return work }
        }
        return nil
    }

    // MARK: Parked calls

    /// Keeps a call until it can continue, or until it ends. Refuses the call if the caller's parked calls already use too much memory.
    /// - Parameter requestBytes: the size of the request data that is kept with the call.
    func park(
        _ writer: any ResponseWriter, requestBytes: Int = 0, responseBytes: Int = 0, until wait: Wait, then continuation: CallContinuation
    ) {
        guard writer.isOpen else { return }
        if isStopped { return continuations.append(.refusedCall(continuation, writer, .stopped)) }
        let caller = writer.caller
        // A stream would lose what it has sent, and a lock or a campaign its place in the queue.
        let isCounted = wait != .writable && wait != .streamPiece && continuation.keyQueueOperation == nil
        let memory = isCounted ? parkedCalls.hold(requestBytes, for: caller) : nil
        if isCounted, memory == nil { return continuations.append(.refusedCall(continuation, writer, .requestTooManyRequests)) }
        lastNumber += 1
        parked[writer.identity] = ParkedCall(
            continuation: continuation, writer: writer, wait: wait, responseBytes: responseBytes, number: lastNumber, memory: memory)
        let slots: CallSlots
        switch wait {
        case .turn: return waitForTurn(caller, requestBytes: requestBytes, .parked(writer))
        case .backlog: return writer.waitForBacklog()
        case .writable: return
        case .read(let size): slots = size == .small ? smallReads : largeReads
        case .largeTxn: slots = largeTxns
        case .streamPiece: slots = streamPieces
        case .largeWrite: slots = largeWrites
        case .hash: slots = hashes
        case .requestCheck: slots = requestChecks
        }
        append(writer, to: slots.queue, connection: writer.connectionID)
    }

    var hasParkedCalls: Bool { !parked.isEmpty }

    func waitsUntilWritable(_ writer: any ResponseWriter) -> Bool { parked[writer.identity]?.wait == .writable }

    /// Removes and returns the next call that a limit admits now; nil if there is none. The call has not entered the limit yet,
    /// and may have ended.
    func nextAdmitted() -> (any ResponseWriter)? {
        // All calls of a connection may have arrived before the first response was sent, which its client now does not read.
        func next(in slots: CallSlots, needsMemory: Bool = false) -> (any ResponseWriter)? {
            slots.next { !$0.isOpen || (!$0.isBacklogFull && (!needsMemory || mayRead($0, parked[$0.identity]?.responseBytes ?? 0))) }
        }
        func nextPiece() -> (any ResponseWriter)? { streamPieces.next { !$0.isOpen || $0.hasEventMemory } }
        if let writer = next(in: smallReads) ?? nextPiece() ?? next(in: largeReads, needsMemory: true) { return writer }
        return next(in: largeTxns, needsMemory: true) ?? next(in: largeWrites) ?? next(in: hashes) ?? next(in: requestChecks)
    }

    /// Removes and returns the next watch stream that may get events again, or has ended.
    func nextWatchStream() -> (any ResponseWriter)? {
        watchStreams.isEmpty ? nil : watchStreams.popFirst { !$1.isOpen || $1.hasEventMemory }?.element
    }

    /// Removes a parked call, and returns its continuation; nil if the call has ended.
    func unpark(_ writer: any ResponseWriter) -> CallContinuation? { parked.removeValue(forKey: writer.identity)?.continuation }

    /// Forgets a call that has ended, if it is parked.
    func drop(_ writer: any ResponseWriter) { _ = unpark(writer) }

    // MARK: Limits

    /// Reserves memory for the response to a write, from its proposal until the response is complete.
    func reserve(_ size: ResponseSize, for writer: any ResponseWriter) {
        if size.isLarge { _ = largeWrites.enter() }
        writer.recordResponse(size.reservedBytes)
    }

    func release(_ size: ResponseSize, for writer: any ResponseWriter) {
        writer.recordResponse(-size.reservedBytes)
        if size.isLarge { leave(\.largeWrites) }
    }

    /// Begins a read on another thread.
    /// - Returns: false if too many such reads are running, or if the responses for this client already need too much memory.
    func beginRead(_ size: ReadSize, for writer: any ResponseWriter, responseBytes: Int = 0) -> Bool {
        size == .small ? smallReads.enter() : mayRead(writer, responseBytes) && largeReads.enter()
    }

    private func mayRead(_ writer: any ResponseWriter, _ bytes: Int) -> Bool {
        writer.hasReadMemory && hasRoom(forResponse: bytes, of: writer)
    }

    /// Begins a large read-only transaction.
    /// - Returns: the caller, for `txnEnded`; nil if the transaction has to wait.
    func beginTxn(for writer: any ResponseWriter, responseBytes: Int) -> CallerName? {
        let caller = writer.caller
        return mayRead(writer, responseBytes) && largeTxns.enter(caller) ? caller : nil
    }

    func txnEnded(of caller: CallerName) { leave(\.largeTxns, caller) }

    /// The approximate size of a response with this many pairs.
    func expectedBytes(pairs: Int) -> Int { pairs * pairBytes }

    /// Learns from the response to a large read. The newest response counts half.
    func largeReadEnded(pairs: Int, bytes: Int) {
        if pairs > 0 { pairBytes = max(1, (pairBytes + bytes / pairs) / 2) }
    }

    /// To be called when a read ends for which `beginRead` has returned true.
    func readEnded(_ size: ReadSize) { leave(size == .small ? \.smallReads : \.largeReads) }

    /// To be called when work ends that has entered a limit.
    func leave(_ slots: KeyPath<AdmissionControl, CallSlots>, _ caller: CallerName? = nil) {
        self[keyPath: slots].leave(caller)
        continuations.append(.capacityFreed)
    }

    /// Refuses all waiting calls, and all that would have to wait later.
    func stop() {
        isStopped = true
        for work in passwords.queue.removeAll() { work.writer.finish(.stopped) }
        for call in parked.values.sorted(by: { $0.number < $1.number }) {
            drop(call.writer)
            continuations.append(.refusedCall(call.continuation, call.writer, .stopped))
        }
        for slots in [smallReads, streamPieces, largeReads, largeTxns, largeWrites, hashes, requestChecks] { slots.queue.removeAll() }
        // The streams themselves have already ended.
        watchStreams.removeAll()
    }
}
