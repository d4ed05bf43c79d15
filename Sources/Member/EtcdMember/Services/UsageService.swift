// The usage service, for `etcdctl top`. The member checks the permission, and knows the sizes of prefixes, their watchers and its own
// processor time. The client listener adds what it has counted on its event loops.

package import EtcdAdmission
package import EtcdBase
import EtcdMVCC
import EtcdMessages
import EtcdStateMachine

final class UsageService {
    /// After the sizes of all prefixes were computed, the result is used for this many times as long as the computation took. So the
    /// computation needs at most about two percent of a core.
    private static let pauseFactor: UInt64 = 50
    private static let pauseMaxNanoseconds: UInt64 = 300_000_000_000
    /// At most this many watchers are assigned to prefixes. If there are more, their numbers are estimated.
    private static let watchersMax = 10_000

    /// The longest time that a call waits for the first result. In a large store it takes longer, and the response has no sizes then.
    private static let firstResultTimeout = Duration.seconds(3)

    /// The state of one depth.
    private struct Sizes {
        /// The last result, and the time until which it is not computed again.
        var known: (fields: Bytes, end: Instant)?
        var isRunning = false
        /// The calls that wait for the first result, in order of arrival.
        var waiting: [(writer: any ResponseWriter, deadline: Instant)] = []
    }

    private let member: MemberState
    private let jobs: WorkerJobs
    private let hub: WatchHub
    private let processorUsage: ProcessorUsage
    private let meter: AdmissionMeter
    private var sizes: [Int: Sizes] = [:]

    init(_ shared: SharedComponents, _ hub: WatchHub) {
        member = shared.member
        jobs = shared.jobs
        processorUsage = shared.processorUsage
        meter = shared.admission.meter
        self.hub = hub
    }

    func clients(_ metadata: CallMetadata, _ writer: any ResponseWriter) throws(EtcdError) {
        try member.authorize(.administration, metadata)
        respond(processorUsage.fields(now: member.now), writer)
    }

    func queues(_ metadata: CallMetadata, _ writer: any ResponseWriter) throws(EtcdError) {
        try member.authorize(.administration, metadata)
        respond(meter.counts.usageFields(clockNanoseconds: meter.now.nanoseconds), writer)
    }

    func prefixes(_ request: Bytes, _ metadata: CallMetadata, _ writer: any ResponseWriter) throws(EtcdError) {
        try member.authorize(.administration, metadata)
        let depth = try decode(request, PrefixUsageRequest.init(decoding:)).depth
        guard depth > 0, depth <= PrefixUsageRequest.depthMax else {
            throw EtcdError(
                code: .invalidArgument, message: "the depth of prefixes must be between 1 and \(PrefixUsageRequest.depthMax)")
        }
        var current = sizes[depth] ?? Sizes()
        let isOutdated = current.known.map { $0.end <= member.now } ?? true
        if isOutdated, !current.isRunning {
            current.isRunning = true
            compute(depth)
        }
        if let known = current.known {
            respond(known.fields, writer)
        } else {
            current.waiting.append((writer, member.now + Self.firstResultTimeout))
        }
        sizes[depth] = current
    }

    private func compute(_ depth: Int) {
        let job = Job.prefixUsage(member.view, depth: depth, hub.watchedKeys(max: Self.watchersMax))
        jobs.run(job, then: .prefixUsage(depth: depth, begun: member.now))
    }

    func computed(_ depth: Int, begun: Instant, _ outcome: Result<Bytes, MVCCError>) {
        let waiting = sizes[depth]?.waiting ?? []
        switch outcome {
        case .success(let fields):
            // The job may have waited for others.
            let pause = min((member.now.nanoseconds &- begun.nanoseconds) * Self.pauseFactor, Self.pauseMaxNanoseconds)
            sizes[depth] = Sizes(known: (fields, Instant(nanoseconds: member.now.nanoseconds + pause)))
            for call in waiting { respond(fields, call.writer) }
        case .failure(let error):
            sizes[depth] = nil
            for call in waiting { call.writer.finish(EtcdError(error)) }
        }
    }

    /// Responds to calls that have waited too long. Called with every tick.
    func expire(now: Instant) {
        processorUsage.expire(now: now)
        for depth in sizes.keys.sorted() {
            while let first = sizes[depth]?.waiting.first, first.deadline <= now {
                sizes[depth]?.waiting.removeFirst()
                respond(Bytes(), first.writer)
            }
        }
    }

    private func respond(_ fields: Bytes, _ writer: any ResponseWriter) {
        writer.succeed(member.message(member.view.latestRevision, fields))
    }
}

extension AdmissionCounts {
    /// The fields of the response about queues.
    /// - Parameter clockNanoseconds: 0 leaves the field out.
    package func usageFields(clockNanoseconds: UInt64 = 0) -> Bytes {
        var response = Swiftetcd_QueueUsageResponse()
        response.clockNanoseconds = clockNanoseconds
        response.queues = Resource.allCases.map { resource in
            let row = self[resource]
            var queue = Swiftetcd_QueueUsage()
            queue.name = resource.name
            queue.waiting = UInt64(clamping: row.waiting)
            queue.waitedSeconds = row.waitedSeconds
            queue.refusals = row.refusals
            queue.lastRefusedUser = row.lastRefused?.user ?? ""
            queue.lastRefusedAddress = row.lastRefused?.address ?? ""
            return queue
        }
        return (try? response.encodedBytes()) ?? Bytes()
    }
}

/// The first keys of the ranges of watchers.
package struct WatchedKeys: Sendable {
    package var keys: [Bytes] = []
    /// The number of all watchers, of which `keys` may have only a part.
    package var watchers = 0

    package init(keys: [Bytes] = [], watchers: Int = 0) {
        self.keys = keys
        self.watchers = watchers
    }
}

extension StoreView {
    /// The fields of the response about prefixes that the member itself knows: the largest prefixes and the most watched ones.
    func prefixUsage(depth: Int, _ watched: WatchedKeys) throws(MVCCError) -> Bytes {
        var watchers: [Bytes: Int] = [:]
        for key in watched.keys { watchers[key.keyPrefix(depth: depth), default: 0] += 1 }
        func usage(_ size: PrefixSize) -> PrefixUsage {
            var usage = PrefixUsage()
            (usage.keys, usage.storedBytes) = (UInt64(size.keys), UInt64(size.bytes))
            usage.historyBytes = UInt64(size.historyBytes)
            if let count = watchers.removeValue(forKey: size.prefix) {
                usage.watchers = UInt64(count * watched.watchers / watched.keys.count)
            }
            return usage
        }
        var fields = UsageFields()
        for size in try prefixSizes(depth: depth) { fields.add(usage(size).encoded(size.prefix)) }
        let others = watchers.sorted { ($1.value, $0.key) < ($0.value, $1.key) }
        for (prefix, _) in others.prefix(UsageFields.countMax) { fields.add(usage(PrefixSize(prefix: prefix)).encoded(prefix)) }
        return fields.bytes
    }
}
