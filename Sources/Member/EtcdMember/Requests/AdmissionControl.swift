// Limits on waiting and running calls, so that no client can use up the member's memory or threads.

import EtcdMessages

/// The expected size of the response to a write.
struct ResponseSize {
    var bytes = 0
    /// Whether the response may have too many keys to determine its size in advance.
    var isLarge = false

    mutating func add(_ other: ResponseSize) {
        bytes += other.bytes
        if other.isLarge { isLarge = true }
    }

    static func larger(_ left: ResponseSize, _ right: ResponseSize) -> ResponseSize {
        ResponseSize(bytes: max(left.bytes, right.bytes), isLarge: left.isLarge || right.isLarge)
    }
}

/// A waiting call. It continues once, or is dropped.
private final class ParkedCall {
    private var body: (() -> Void)?

    init(_ body: @escaping () -> Void) {
        self.body = body
    }

    func take() -> (() -> Void)? {
        defer { body = nil }
        return body
    }
}

final class AdmissionControl {
    /// Memory that is reserved for each large response, whose size is not known in advance.
    static let largeResponseBytes = 8 << 20

    /// The most small reads that run or wait for a thread at the same time. Each may need as much memory as `ReadCost.small`
    /// permits, plus one value.
    private static let smallReadsMax = 32

    let turns = RequestTurns()
    /// Limits the large reads on other threads.
    var largeReads = ConcurrencyLimiter(needsReadMemory: true)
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
    var watchStreams = WaitingStreams()
    /// Calls that wait until their token is known or verified.
    var unverifiedCalls = WaitingCallLimit()
    /// Writes that this member would refuse. They wait until the newest changes of users and roles are applied here, because these
    /// may permit them. They have their own limit, so that a flood of them does not block calls that wait for their token.
    var refusedWrites = WaitingCallLimit()
    var passwords = PasswordQueue()
    /// The mean size of a pair in the responses to large reads. The size of the next response is estimated with it.
    private var pairBytes = 1024
    private(set) var parkedCalls = WaitingCallLimit(countMax: .max, bytesMax: 64 << 20)
    private(set) var isStopped = false
    private var isStarting = false

    /// Keeps a call until it can continue, or until its client ends it. Refuses the call if the caller's parked calls already use too
    /// much memory.
    /// - Parameters:
    ///   - requestBytes: the size of the request data that is kept with the call.
    ///   - start: gets the closure that continues the call, and must run it once.
    func park(
        _ writer: any ResponseWriter, requestBytes: Int, until start: (@escaping () -> Void) -> Void, _ body: @escaping () -> Void
    ) {
        let caller = writer.caller
        guard parkedCalls.enter(caller, requestBytes: requestBytes) else { return writer.finish(.requestTooManyRequests) }
        let call = ParkedCall(body)
        writer.whenEnded { [self] in
            if call.take() != nil { parkedCalls.leave(caller, requestBytes: requestBytes) }
        }
        start { [self] in
            guard let body = call.take() else { return }
            parkedCalls.leave(caller, requestBytes: requestBytes)
            writer.whenEnded {}
            if isStopped { return writer.finish(.stopped) }
            if writer.isOpen { body() }
        }
    }

    /// Keeps a read whose iteration has done enough until it is its caller's turn.
    func waitForTurn(_ writer: any ResponseWriter, requestBytes: Int, _ body: @escaping () -> Void) {
        park(writer, requestBytes: requestBytes, until: { turns.wait(writer.caller, requestBytes: requestBytes, $0) }, body)
    }

    /// Reserves memory for the response to a write, from its proposal until the response is complete.
    /// - Returns: a closure that releases the memory, to be called once.
    func reserve(_ size: ResponseSize, for writer: any ResponseWriter) -> () -> Void {
        guard size.isLarge else { return writer.expectResponse(size.bytes) }
        _ = largeWrites.enter()
        let release = writer.expectResponse(size.bytes + Self.largeResponseBytes)
        return { [self] in
            release()
            largeWrites.leave()
            startWaitingCalls()
        }
    }

    /// Begins a read on another thread.
    /// - Returns: false if too many such reads are running, or if the responses for this client already need too much memory.
    func beginRead(_ size: ReadSize, for writer: any ResponseWriter) -> Bool {
        size == .small ? smallReads.enter() : writer.hasReadMemory && largeReads.enter()
    }

    /// The approximate size of a response with this many pairs.
    func expectedBytes(pairs: Int) -> Int { pairs * pairBytes }

    /// Learns from the response to a large read. The newest response counts half.
    func largeReadEnded(pairs: Int, bytes: Int) {
        if pairs > 0 { pairBytes = max(1, (pairBytes + bytes / pairs) / 2) }
    }

    /// Queues `body` until another read of that size may begin.
    func waitForRead(_ size: ReadSize, _ writer: any ResponseWriter, _ body: @escaping () -> Void) {
        if size == .small { smallReads.wait(writer, body) } else { largeReads.wait(writer, body) }
    }

    /// To be called when a read ends for which `beginRead` has returned true.
    func readEnded(_ size: ReadSize) {
        if size == .small { smallReads.leave() } else { largeReads.leave() }
        startWaitingCalls()
    }

    /// To be called when a read ends that has entered `streamPieces`.
    func streamPieceEnded() {
        streamPieces.leave()
        startWaitingCalls()
    }

    /// To be called when a hash that has entered `hashes` ends.
    func hashEnded() {
        hashes.leave()
        startWaitingCalls()
    }

    /// To be called when a job ends that has entered `requestChecks`.
    func requestCheckEnded() {
        requestChecks.leave()
        startWaitingCalls()
    }

    /// Continues waiting calls as far as the limits and the unread responses of their clients permit.
    func startWaitingCalls() {
        // A continued call may end immediately and call this method again. With many waiting calls, that recursion could overflow
        // the stack, so the inner call returns here.
        if isStarting { return }
        isStarting = true
        defer { isStarting = false }
        while let next = smallReads.next() ?? streamPieces.next() ?? largeReads.next() ?? largeWrites.next() ?? hashes.next()
            ?? requestChecks.next() ?? watchStreams.next()
        {
            next()
        }
    }

    /// Refuses all waiting calls.
    func stop() {
        isStopped = true
        for writer in passwords.takeAll() { writer.finish(.stopped) }
        // The waiting calls continue, find that the member has stopped, and end with that error.
        let reads = smallReads.takeAll() + streamPieces.takeAll() + largeReads.takeAll()
        for call in reads + largeWrites.takeAll() + hashes.takeAll() + requestChecks.takeAll() { call() }
        // The streams themselves have already ended.
        watchStreams.removeAll()
    }
}
