// Limits on waiting and running calls, so that no client can use up the member's memory or threads.

import EtcdBase
import EtcdMessages

/// The expected size of the response to a write.
struct ResponseSize {
    var bytes = 0
    /// Whether the response may have too many keys to determine its size in advance.
    var isLarge = false

    fileprivate var reservedBytes: Int { isLarge ? bytes + AdmissionControl.largeResponseBytes : bytes }

    mutating func add(_ other: ResponseSize) {
        bytes += other.bytes
        if other.isLarge { isLarge = true }
    }

    static func larger(_ left: ResponseSize, _ right: ResponseSize) -> ResponseSize {
        ResponseSize(bytes: max(left.bytes, right.bytes), isLarge: left.isLarge || right.isLarge)
    }
}

/// It has more than 15 properties because each kind of expensive work has its own limit.
final class AdmissionControl {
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
        /// The order of arrival.
        let number: UInt64
        /// What the call counts in `parkedCalls`. Nil if it must not be refused.
        let memory: (caller: CallerName, requestBytes: Int)?
    }

    /// Memory that is reserved for each large response, whose size is not known in advance.
    static let largeResponseBytes = 8 << 20

    /// The most small reads that run or wait for a thread at the same time. Each may need as much memory as `ReadCost.small`
    /// permits, plus one value.
    private static let smallReadsMax = 32
    /// The most large read-only transactions that run at the same time. Each may need as much memory as the largest response.
    private static let largeTxnsMax = 4

    let turns: RequestTurns
    /// Limits the large reads on other threads.
    var largeReads = ConcurrencyLimiter(needsReadMemory: true)
    /// Limits the large read-only transactions. One may read the whole store a hundred times, so ranges must not wait for them.
    private var largeTxns = ConcurrencyLimiter(underWayMax: largeTxnsMax, needsReadMemory: true)
    /// The callers whose transaction is in `largeTxns`. Each may have only one, because a transaction cannot give its memory back
    /// before its end.
    private var txnCallers: Set<CallerName> = []
    /// Limits the pieces of streamed ranges that are read at the same time. A stream that has begun waits for no memory, and not behind
    /// reads that do.
    var streamPieces = ConcurrencyLimiter()
    /// Limits the small reads on other threads, which have to wait for the disk.
    var smallReads = ConcurrencyLimiter(underWayMax: smallReadsMax)
    /// Limits the writes with large responses.
    var largeWrites = ConcurrencyLimiter()
    /// Limits the hashes of the whole store that clients request. They run one at a time, because each uses the processor and the
    /// disk for a long time.
    var hashes = ConcurrencyLimiter(underWayMax: 1)
    /// Limits the requests that a job checks. A decoded request may be fifty times as large as the encoded one.
    var requestChecks = ConcurrencyLimiter(underWayMax: 1)
    /// Watch streams that wait until their clients, or others, have read enough events.
    var watchStreams = MemoryQueue()
    /// Calls that wait until their token is known or verified.
    var unverifiedCalls = WaitingCallLimit()
    /// Writes that this member would refuse. They wait until the newest changes of users and roles are applied here, because these
    /// may permit them. They have their own limit, so that a flood of them does not block calls that wait for their token.
    var refusedWrites = WaitingCallLimit()
    var passwords = PasswordQueue<PasswordWork>()
    /// The mean size of a pair in the responses to large reads. The size of the next response is estimated with it.
    private var pairBytes = 1024
    private(set) var parkedCalls = WaitingCallLimit(countMax: .max, bytesMax: 64 << 20)
    /// The parked calls by their identity. The queues have only their writers, so a call that ends frees its request at once.
    private var parked: [ObjectIdentifier: ParkedCall] = [:]
    private var lastNumber: UInt64 = 0
    private(set) var isStopped = false
    private let continuations: ContinuationQueue

    init(_ turns: RequestTurns, _ continuations: ContinuationQueue) {
        self.turns = turns
        self.continuations = continuations
    }

    // MARK: Parked calls

    /// Keeps a call until it can continue, or until it ends. Refuses the call if the caller's parked calls already use too much memory.
    /// - Parameter requestBytes: the size of the request data that is kept with the call.
    func park(_ writer: any ResponseWriter, requestBytes: Int = 0, until wait: Wait, then continuation: CallContinuation) {
        guard writer.isOpen else { return }
        if isStopped { return continuations.append(.refusedCall(continuation, writer, .stopped)) }
        let caller = writer.caller
        // A stream would lose what it has sent, and a lock or a campaign its place in the queue.
        let isCounted = wait != .writable && continuation.keyQueueOperation == nil
        guard !isCounted || parkedCalls.enter(caller, requestBytes: requestBytes) else {
            return continuations.append(.refusedCall(continuation, writer, .requestTooManyRequests))
        }
        lastNumber += 1
        parked[writer.identity] = ParkedCall(
            continuation: continuation, writer: writer, wait: wait, number: lastNumber, memory: isCounted ? (caller, requestBytes) : nil)
        switch wait {
        case .turn: turns.wait(caller, requestBytes: requestBytes, .parked(writer))
        case .backlog: writer.waitForBacklog()
        case .writable: break
        case .read(.small): smallReads.wait(writer)
        case .read(.large): largeReads.wait(writer)
        case .largeTxn: largeTxns.wait(writer)
        case .streamPiece: streamPieces.wait(writer)
        case .largeWrite: largeWrites.wait(writer)
        case .hash: hashes.wait(writer)
        case .requestCheck: requestChecks.wait(writer)
        }
    }

    var hasParkedCalls: Bool { !parked.isEmpty }

    func waitsUntilWritable(_ writer: any ResponseWriter) -> Bool { parked[writer.identity]?.wait == .writable }

    /// Removes and returns the next call that a limit admits now; nil if there is none. The call has not entered the limit yet,
    /// and may have ended.
    func nextAdmitted() -> (any ResponseWriter)? {
        smallReads.next() ?? streamPieces.next() ?? largeReads.next() ?? largeTxns.next(except: txnCallers) ?? largeWrites.next()
            ?? hashes.next() ?? requestChecks.next()
    }

    /// Removes a parked call, and returns its continuation; nil if the call has ended.
    func unpark(_ writer: any ResponseWriter) -> CallContinuation? {
        guard let call = parked.removeValue(forKey: writer.identity) else { return nil }
        if let (caller, requestBytes) = call.memory { parkedCalls.leave(caller, requestBytes: requestBytes) }
        return call.continuation
    }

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
    func beginRead(_ size: ReadSize, for writer: any ResponseWriter) -> Bool {
        size == .small ? smallReads.enter() : writer.hasReadMemory && largeReads.enter()
    }

    /// Begins a large read-only transaction.
    /// - Returns: the caller, for `txnEnded`; nil if the transaction has to wait.
    func beginTxn(for writer: any ResponseWriter) -> CallerName? {
        let caller = writer.caller
        guard writer.hasReadMemory, !txnCallers.contains(caller), largeTxns.enter() else { return nil }
        txnCallers.insert(caller)
        return caller
    }

    func txnEnded(of caller: CallerName) {
        txnCallers.remove(caller)
        leave(\.largeTxns)
    }

    /// The approximate size of a response with this many pairs.
    func expectedBytes(pairs: Int) -> Int { pairs * pairBytes }

    /// Learns from the response to a large read. The newest response counts half.
    func largeReadEnded(pairs: Int, bytes: Int) {
        if pairs > 0 { pairBytes = max(1, (pairBytes + bytes / pairs) / 2) }
    }

    /// To be called when a read ends for which `beginRead` has returned true.
    func readEnded(_ size: ReadSize) { leave(size == .small ? \.smallReads : \.largeReads) }

    /// To be called when work ends that has entered a limit.
    func leave(_ limit: ReferenceWritableKeyPath<AdmissionControl, ConcurrencyLimiter>) {
        self[keyPath: limit].leave()
        continuations.append(.capacityFreed)
    }

    /// Refuses all waiting calls, and all that would have to wait later.
    func stop() {
        isStopped = true
        for writer in passwords.takeAll() { writer.finish(.stopped) }
        for call in parked.values.sorted(by: { $0.number < $1.number }) {
            drop(call.writer)
            continuations.append(.refusedCall(call.continuation, call.writer, .stopped))
        }
        for limit in [\AdmissionControl.smallReads, \.streamPieces, \.largeReads, \.largeTxns, \.largeWrites, \.hashes, \.requestChecks] {
            self[keyPath: limit].removeAll()
        }
        // The streams themselves have already ended.
        watchStreams.removeAll()
    }
}
