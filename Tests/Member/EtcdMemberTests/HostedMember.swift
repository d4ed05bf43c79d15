import EtcdAdmission
import EtcdAuth
import EtcdBase
import EtcdCondition
import EtcdFileIO
import EtcdMVCC
import EtcdMember
import EtcdMembership
import EtcdMessages
import EtcdRaft
import EtcdRaftMessages
import EtcdReplica
import EtcdSimulatedDisk
import EtcdWireFormat

/// A cluster of one member on a simulated disk. The test takes the place of its host, its clients and its disk threads.
final class HostedMember {
    let disk: SimulatedDisk
    private var member: Member?
    private var log: WALWriter?
    private var commit: BackendWriter?
    private(set) var keyIndexFile: KeyIndexFile?
    private var logRequests: [LogRequest] = []
    private var nextCall: CallID = 0
    var time: UInt64 = 1_000_000_000
    /// The responses to clients, in order.
    var responses: [ClientResponse] = []
    /// The number of proposals that were not applied in time.
    private(set) var failedProposals: UInt64 = 0
    var notices: [MemberNotice] = []
    private(set) var forwardedResponses: [UInt64: ForwardedResponse] = [:]
    /// The requests that this member has forwarded to the leader, in order. Their tokens are 1, 2 and so on.
    private(set) var forwardedRequests: [ForwardedRequest] = []
    /// The responses to the host's requests, in order.
    var hostResponses: [HostResponse] = []
    /// While this is true, the log handles no requests.
    var isLogPaused = false
    /// While this is true, the backend writer handles no requests.
    var isDatabasePaused = false
    private var commitRequests: [CommitRequest] = []
    /// While this is true, `run` ends although requests wait for another iteration.
    var endsWithMore = false
    /// While this is true, no job is carried out.
    var areJobsPaused = false
    private var pausedJobs: [(token: UInt64, job: Job)] = []
    /// The kinds of all jobs that have begun, in order.
    var jobKinds: [JobKind] = []
    /// The snapshots for other members, in order.
    private(set) var snapshots: [OutgoingSnapshot] = []
    /// The questions to other members, in order.
    var queries: [AddressedQuery] = []
    /// The messages for other members, in order.
    var messages: [Message] = []
    /// The number of watchers in each scan of the history on another thread, in order.
    private(set) var scanSizes: [Int] = []
    /// The size of the rows that these scans have read. Counted only once a test has set it.
    var scannedBytes: Int?
    /// Whether the key index came from its file.
    private(set) var hasStoredKeyIndex = false
    /// Whether newer rows of the database had to be added to the stored key index.
    private(set) var hasOlderKeyIndex = false
    /// Whether the file with the key index was damaged.
    private(set) var hasIgnoredKeyIndex = false

    /// - Parameters:
    ///   - disk: empty, or that of a member that has stopped.
    ///   - requestBytesMax: the largest request. A small quota needs small requests.
    ///   - startMilliseconds: the time of the start, from which the identifiers of requests are made.
    ///   - readMemoryBudget: the memory for unread responses and running large reads, in bytes.
    init(
        _ disk: SimulatedDisk = SimulatedDisk(seed: 1), quotaBytes: UInt64 = 0, requestBytesMax: Int = 1 << 20,
        startMilliseconds: UInt64 = 1, readMemoryBudget: Int = 256 << 20, tokenKind: TokenKind = .simple, repairs: Bool = false,
        comparisonInterval: Duration? = nil, passwordChecks: Int = 1, memory: MemoryBudget = MemoryBudget()
    ) throws {
        self.disk = disk
        try disk.createDirectory("d", mode: 0o700)
        var bootstrap = BootstrapSettings(
            name: "a", directory: DataDirectory("d"),
            firstCluster: .new(members: [("a", ["http://127.0.0.1:2380"])], token: "t"), forcesNewCluster: false, electionTicks: 10,
            preVote: true, snapshotCount: 1000, catchUpEntries: 100, quotaBytes: quotaBytes, learnersMax: 1, minimumLeaseTTL: 2,
            seed: 1, unsafeNoSync: false)
        // These tests search whole files, and start many members.
        if repairs { (bootstrap.databaseGrowStepBytes, bootstrap.logSegmentSizeBytes) = (32 << 10, 32 << 10) }
        var events: [BootstrapEvent] = []
        let bootstrapped = try Bootstrap(bootstrap, fileSystem: disk) { events.append($0) }.run().withoutWaiting()
        for event in events {
            if case .restoredKeyIndex(_, let isComplete) = event { (hasStoredKeyIndex, hasOlderKeyIndex) = (isComplete, !isComplete) }
            if case .ignoredKeyIndex = event { hasIgnoredKeyIndex = true }
        }
        var services = ServiceSettings(
            clusterID: bootstrapped.clusterID, memberID: bootstrapped.localID, requestBytesMax: requestBytesMax,
            transactionOperationsMax: 128, requestTimeout: .seconds(7), quotaBytes: quotaBytes, electionTimeout: .seconds(1),
            watchProgressInterval: .seconds(600), startMilliseconds: startMilliseconds)
        services.readMemoryBudget = readMemoryBudget
        services.passwordChecks = passwordChecks
        var settings = MemberSettings(
            services, name: "a", clientURLs: ["http://127.0.0.1:2379"], walDirectory: "d/member/wal", tokenKind: tokenKind)
        (settings.repairsDatabase, settings.comparisonInterval, settings.memory) = (repairs, comparisonInterval, memory)
        let statistics = bootstrapped.statistics
        keyIndexFile = bootstrapped.keyIndexFile
        bootstrapped.split { replica, log, commit in
            member = Member(settings, consume replica, statistics: statistics, clock: { Instant(nanoseconds: 0) })
            self.log = consume log
            self.commit = consume commit
        }
        // The first entries have the configuration. They must be applied before the election.
        try run([])
        try run([.campaign])
        responses = []
    }

    var state: MemberState? { member?.state }
    var services: MemberServices? { member?.services }
    var watches: WatchHub? { services?.watches }
    /// The outcome of each finished task on the database; nil if it had no problem.
    var problems: [String?] { hostResponses.flatMap { if case .finished(let problem) = $0 { [problem] } else { [String?]() } } }
    /// Whether work is left for another iteration.
    var hasMore: Bool { member?.hasMore == true }

    /// Reports what a detector has found, and lets the member draw the consequences.
    func observe(_ evidence: Evidence) throws {
        state?.replica.condition.record(evidence)
        try run([.seal])
    }

    /// Runs an iteration, and further ones while the member has work or log and database have results. Waits for the end of pauses.
    func run(_ events: [MemberEvent]) throws {
        var events = events
        repeat {
            guard let effects = member?.handle(events, now: Instant(nanoseconds: time)) else { return }
            try member?.checkInvariants()
            events = []
            notices += effects.notices
            failedProposals += effects.measurements.services?.failedProposals ?? 0
            for (_, batch) in effects.responses { responses += batch }
            for (token, response) in effects.forwardedResponses { forwardedResponses[token] = response }
            forwardedRequests += effects.forwardedRequests.map(\.1)
            hostResponses += effects.hostResponses.map(\.1)
            snapshots += effects.snapshots
            queries += effects.queries
            messages += effects.messages
            jobKinds += effects.jobs.map(\.1.kind)
            for case .history(let view, let requests, _, let bytesMax, _) in effects.jobs.map(\.1) {
                scanSizes.append(requests.count)
                var cost = ReadCost()
                if scannedBytes != nil { _ = try view.history(requests, bytesMax: bytesMax, cost: &cost) }
                scannedBytes? += cost.bytes
            }
            pausedJobs += effects.jobs
            if !areJobsPaused {
                for (token, job) in pausedJobs { events.append(.finished(token, job.run(NoPasswords()))) }
                pausedJobs = []
            }
            logRequests += effects.log
            if !isLogPaused, !logRequests.isEmpty {
                events.append(.logged(try log?.receive(logRequests) ?? []))
                logRequests = []
            }
            commitRequests += effects.commit
            if !isDatabasePaused, !commitRequests.isEmpty {
                events.append(.committed(try commit?.receive(exchange(&commitRequests, with: [])) ?? []))
            }
        } while member?.hasWork == true || !events.isEmpty || (!endsWithMore && member?.hasMore == true)
    }

    /// Carries out the paused jobs, but not those that follow from them.
    func finishJobs() throws {
        try run(exchange(&pausedJobs, with: []).map { .finished($0.token, $0.job.run(NoPasswords())) })
    }

    /// Writes everything applied to the database, and lets the disk report this percentage of its pages as not in memory.
    func dropPages(percent: Int) throws {
        try run([.seal])
        disk.reportMissingPages(percent: percent)
        // The member forgets what it knew about the pages.
        time += 2_000_000_000
        try run([.runPeriodicTasks(unixOffset: 0)])
        jobKinds = []
    }

    /// Adds another voter, which never starts. So this member, the leader, steps down, and nobody is elected.
    func loseLeader() throws {
        var voter = WireWriter()
        voter.field(1, Bytes("http://127.0.0.1:3380"))
        _ = try response(to: .memberAdd, voter.bytes)
        try run([.electionTicks(30)])
    }

    /// Begins a call.
    /// - Parameter connection: nil for a connection of its own.
    func call(_ rpc: RPC, _ request: Bytes, connection: ConnectionID? = nil) -> (id: CallID, event: ClientEvent) {
        nextCall += 1
        let call = ClientCall(CheckedRequest(rpc, request), CallMetadata(), connection: connection ?? nextCall, trace: nil)
        return (nextCall, .call(nextCall, call))
    }

    /// The responses of this member, as the leader, to requests that a follower forwards.
    func respond(to requests: [ForwardedRequest]) throws -> [ForwardedResponse?] {
        forwardedResponses = [:]
        try run(requests.enumerated().map { .forwarded(UInt64($0), $1) })
        return requests.indices.map { forwardedResponses[UInt64($0)] }
    }

    /// Stops the member. Returns its last responses to clients.
    func stop() -> [ClientResponse]? { member?.stop().responses.flatMap(\.responses) }

    /// Ends the process as an operator does.
    /// - Parameter storesLastChanges: whether the last changes reach the database.
    /// - Returns: whether the file with the key index was written.
    func shutDown(storesLastChanges: Bool = true) throws -> Bool {
        guard let state, let stopped = member?.stop(), let closed = member?.close() else { return false }
        member = nil
        _ = try log?.receive(logRequests + stopped.log + closed.log)
        if storesLastChanges { _ = try commit?.receive(stopped.commit + closed.commit) }
        defer { closeFiles() }
        return try commit?.saveKeyIndex(of: state.replica) ?? false
    }

    private func closeFiles() {
        if let log = log.take() { try? log.close() }
        if let commit = commit.take() { commit.close() }
    }

    /// Makes a unary call. Returns its response, or nil if it has failed or has none yet.
    func response(to rpc: RPC, _ request: Bytes) throws -> Bytes? {
        let (id, event) = call(rpc, request)
        try run([.clients(loop: 0, [event])])
        for case .success(id, let message) in responses { return message }
        return nil
    }
}

extension CheckedRequest {
    /// Checks a request with the default limits.
    init(_ rpc: RPC, _ message: Bytes) { self.init(rpc, message, RequestLimits()) }
}

extension MemberServices {
    /// Begins a call at once, also if a job would have to check its request.
    func call(_ rpc: RPC, _ request: Bytes, _ metadata: CallMetadata, _ writer: any ResponseWriter) {
        let result = Job.checkRequest(CheckedRequest(rpc, request), operationsMax: 128).run(NoPasswords())
        if case .checkedRequest(let checked) = result { call(checked, metadata, writer) }
        resumeRequests()
    }
}

private struct NoPasswords: CredentialOperations {
    private struct NoDigest: SnapshotDigest {
        mutating func update(_ bytes: UnsafeRawBufferPointer) {}
        mutating func finish() -> Bytes { Bytes() }
    }

    func hash(_ password: String) -> Result<Bytes, EtcdError> { .failure(.authNotEnabled) }
    func matches(_ password: String, _ hash: Bytes?) -> Bool { false }
    func sign(_ subject: AuthSubject) -> Result<String, EtcdError> { .failure(.authNotEnabled) }
    /// The only valid signed token is "root".
    func verify(_ token: String) -> (subject: AuthSubject?, expiry: Double?) {
        (token == "root" ? AuthSubject(user: token, revision: 2) : nil, nil)
    }
    func newTokenPrefix() -> String { "" }
    func newSnapshotDigest() -> any SnapshotDigest { NoDigest() }
}
