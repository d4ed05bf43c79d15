import EtcdBase
import EtcdMessages
import EtcdStateMachine
import Testing

@testable import EtcdBBolt
@testable import EtcdMember

extension DatabaseStatistics {
    /// - Parameter inUse: the size in use; by default, the file has no free pages.
    fileprivate static func megabytes(_ size: UInt64, inUse: UInt64? = nil) -> DatabaseStatistics {
        DatabaseStatistics(sizeBytes: size * 1_000_000, sizeInUseBytes: (inUse ?? size) * 1_000_000)
    }
}

extension QuotaPolicy {
    fileprivate static func megabytes(_ size: UInt64) -> QuotaPolicy {
        QuotaPolicy(bytes: size * 1_000_000, requestBytesMax: 1_500_000, transactionOperationsMax: 128)
    }
}

@Suite("Quota: rules")
struct QuotaPolicyTests {
    private let put = SpaceDemand(bytes: 1000)
    private let compactionRecord = SpaceDemand(bytes: 300, freesSpace: true)

    @Test(
        "the reserve is 1 % of the quota, 16 MB at most, and small quotas have none",
        arguments: [(0, 0), (999, 0), (1000, 10_000_000), (1500, 15_000_000), (1600, 16_000_000), (8000, 16_000_000)] as [(UInt64, UInt64)])
    func reserve(quota: UInt64, reserve: UInt64) {
        #expect(QuotaPolicy.megabytes(quota).reserveBytes == reserve)
    }

    @Test("without a quota, nothing is refused")
    func noQuota() {
        #expect(QuotaPolicy.megabytes(0).admission(of: put, .megabytes(1_000_000)) == .admitted)
    }

    @Test("below 1 GB, every write that needs space is accepted up to the quota, as in etcd")
    func smallQuota() {
        let policy = QuotaPolicy.megabytes(100)
        #expect(policy.admission(of: put, .megabytes(99)) == .admitted)
        #expect(policy.admission(of: SpaceDemand(bytes: 999_999), .megabytes(99)) == .admitted)
        #expect(policy.admission(of: SpaceDemand(bytes: 1_000_000), .megabytes(99)) == .exceeded)
        #expect(policy.admission(of: compactionRecord, .megabytes(100)) == .exceeded)
    }

    @Test("ordinary writes are refused when only the reserve is left, and those that free space are not")
    func reserveOnly() {
        let policy = QuotaPolicy.megabytes(1000)
        #expect(policy.admission(of: put, .megabytes(989)) == .admitted)
        #expect(policy.admission(of: put, .megabytes(990)) == .reserved)
        #expect(policy.admission(of: put, .megabytes(999)) == .reserved)
        #expect(policy.admission(of: compactionRecord, .megabytes(999)) == .admitted)
        // Deletes and revocations have no cost.
        #expect(policy.admission(of: SpaceDemand(bytes: 0), .megabytes(1001)) == .admitted)
    }

    /// The alarm would also stop the requests that free space.
    @Test("a large write does not raise the alarm while the reserve is not used up")
    func largeWrite() {
        let policy = QuotaPolicy.megabytes(1000)
        #expect(policy.admission(of: SpaceDemand(bytes: 1_500_000), .megabytes(999)) == .reserved)
        #expect(policy.admission(of: put, .megabytes(1000)) == .exceeded)
        #expect(policy.admission(of: compactionRecord, .megabytes(1000)) == .exceeded)
    }

    /// The file can grow although it has free pages, if these are too scattered for large values.
    @Test("free pages in the file count as room for writes until the file has grown through half the reserve")
    func freePages() {
        let policy = QuotaPolicy.megabytes(1000)
        #expect(policy.admission(of: put, .megabytes(994, inUse: 500)) == .admitted)
        #expect(policy.admission(of: put, .megabytes(995, inUse: 500)) == .reserved)
        #expect(policy.admission(of: compactionRecord, .megabytes(995, inUse: 500)) == .admitted)
        #expect(policy.admission(of: put, .megabytes(1000, inUse: 500)) == .exceeded)
    }

    @Test("the alarm can end at 90 % of the quota")
    func alarmEnd() {
        var policy = QuotaPolicy.megabytes(1000)
        #expect(policy.hasRoomAgain(.megabytes(900)))
        // The size of the file decides, because the next write would raise the alarm again.
        #expect(!policy.hasRoomAgain(.megabytes(901, inUse: 10)))
        policy.alarmClearPercent = 50
        #expect(policy.hasRoomAgain(.megabytes(500)) && !policy.hasRoomAgain(.megabytes(501)))
        #expect(QuotaPolicy.megabytes(0).hasRoomAgain(.megabytes(900)))
    }

    @Test("with a tiny quota, the alarm stays until the largest request fits")
    func tinyQuota() {
        #expect(!QuotaPolicy.megabytes(2).hasRoomAgain(.megabytes(1)))
        #expect(QuotaPolicy.megabytes(3).hasRoomAgain(.megabytes(1)))
    }
}

@Suite("Quota: requests")
struct SpaceDemandTests {
    private func compactionRecord(_ key: Bytes, valueSize: Int = 4) -> TxnRequest {
        TxnRequest(
            compare: [Compare(result: .equal, target: .version, key: key, targetUnion: .version(1))],
            success: [.put(PutRequest(key: key, value: Bytes(String(repeating: "1", count: valueSize))))],
            failure: [.range(RangeRequest(key: key))])
    }

    private func demand(_ txn: TxnRequest) -> SpaceDemand { SpaceDemand(.txn, txn.encoded()) }

    @Test("puts, transactions with puts and new leases need space")
    func costs() {
        #expect(SpaceDemand(.put, PutRequest(key: "k", value: "value").encoded()) == SpaceDemand(bytes: 262))
        #expect(SpaceDemand(.leaseGrant, LeaseGrantRequest(ttl: 9, id: 7).encoded()) == SpaceDemand(bytes: 64))
        let two = [RequestOp.put(PutRequest(key: "a", value: "1")), .put(PutRequest(key: "b", value: "2"))]
        #expect(demand(TxnRequest(success: two)) == SpaceDemand(bytes: 516))
        let nested = RequestOp.txn(TxnRequest(success: [two[0]], failure: two))
        #expect(demand(TxnRequest(success: [two[1], nested])) == SpaceDemand(bytes: 258 + 516))
        #expect(SpaceDemand(.deleteRange, DeleteRangeRequest(key: "k").encoded()).bytes == 0)
        #expect(SpaceDemand(.leaseRevoke, LeaseRevokeRequest(id: 7).encoded()).bytes == 0)
        #expect(demand(TxnRequest(success: [.deleteRange(DeleteRangeRequest(key: "k"))])).bytes == 0)
    }

    @Test("the transaction of Kubernetes' compactor frees space, also in a namespace")
    func compactor() {
        #expect(demand(compactionRecord("compact_rev_key")).freesSpace)
        #expect(demand(compactionRecord("cluster1/compact_rev_key")).freesSpace)
        #expect(!demand(compactionRecord("other_key")).freesSpace)
        #expect(!demand(compactionRecord("compact_rev_key2")).freesSpace)
    }

    @Test("other data does not get into the reserve under the compactor's name")
    func disguise() {
        #expect(!demand(compactionRecord("compact_rev_key", valueSize: 1000)).freesSpace)
        var txn = compactionRecord("compact_rev_key")
        txn.failure.append(.put(PutRequest(key: "k", value: "v")))
        #expect(!demand(txn).freesSpace)
        txn.failure[1] = .txn(TxnRequest(success: [.put(PutRequest(key: "k", value: "v"))]))
        #expect(!demand(txn).freesSpace)
    }
}

@Suite("Quota: events")
struct QuotaMonitorTests {
    @Test("reaching 80 % is reported once, and again only after the database was below 75 %")
    func warning() {
        var monitor = QuotaMonitor(.megabytes(1000), isAlarmRaised: false)
        let first = ([799, 800, 801, 799, 800] as [UInt64]).map { monitor.update(.megabytes($0)) }
        #expect(first == [[], [.nearlyReached], [], [], []])
        #expect(monitor.isNearlyReached)
        let second = ([749, 799, 850] as [UInt64]).map { monitor.update(.megabytes($0)) }
        #expect(second == [[], [], [.nearlyReached]])
    }

    @Test("a transaction can need more space than its size and the limit of operations suggest")
    func nestedPuts() {
        let monitor = QuotaMonitor(.megabytes(100), isAlarmRaised: false)
        let puts = (0..<100).map { RequestOp.put(PutRequest(key: Bytes("\($0)"), value: "v")) }
        let nested = Array(repeating: RequestOp.txn(TxnRequest(success: puts)), count: 100)
        #expect(monitor.admission(of: WriteDemand(.txn, TxnRequest(success: nested).encoded()), .megabytes(98)) == .exceeded)
        #expect(monitor.admission(of: WriteDemand(.txn, TxnRequest(success: puts).encoded()), .megabytes(98)) == .admitted)
    }

    @Test("refusals are reported once, until there is room for more than the next write")
    func refusals() {
        var monitor = QuotaMonitor(.megabytes(1000), isAlarmRaised: false)
        let refusals = [monitor.refused(), monitor.refused()]
        #expect(refusals == [.writesRefused, nil] && monitor.refusals == 2)
        let events = ([989, 979, 979] as [UInt64]).map { monitor.update(.megabytes(990, inUse: $0)) }
        #expect(events == [[.nearlyReached], [.writesAccepted], []])
        #expect(!monitor.refusesWrites)
    }

    @Test("an alarm that begins in a full database ends when there is room")
    func alarm() {
        var monitor = QuotaMonitor(.megabytes(1000), isAlarmRaised: false)
        #expect(!monitor.endsAlarm(.megabytes(10)))
        monitor.alarmChanged(isRaised: true, .megabytes(1000))
        #expect(!monitor.endsAlarm(.megabytes(901)) && monitor.endsAlarm(.megabytes(900)))
        monitor.isAlarmChanging = true
        #expect(!monitor.endsAlarm(.megabytes(900)))
    }

    @Test("an alarm that begins in a database with room was raised by hand, and stays")
    func manualAlarm() {
        var monitor = QuotaMonitor(.megabytes(1000), isAlarmRaised: false)
        monitor.alarmChanged(isRaised: true, .megabytes(10))
        #expect(!monitor.endsAlarm(.megabytes(10)))
        // Another member's alarm begins.
        monitor.alarmChanged(isRaised: true, .megabytes(1000))
        #expect(!monitor.endsAlarm(.megabytes(10)))
        monitor.alarmChanged(isRaised: false, .megabytes(10))
        monitor.alarmChanged(isRaised: true, .megabytes(1000))
        #expect(monitor.endsAlarm(.megabytes(10)))
    }

    @Test("the member's own alarm ends, even if the database has shrunk before the alarm begins")
    func lateAlarm() {
        var monitor = QuotaMonitor(.megabytes(1000), isAlarmRaised: false)
        monitor.isAlarmChanging = true
        monitor.alarmChanged(isRaised: true, .megabytes(10))
        monitor.isAlarmChanging = false
        #expect(monitor.endsAlarm(.megabytes(10)))
    }

    @Test("an alarm from before a restart ends, for example because the quota is larger now; with 0 %, no alarm ends")
    func restart() {
        #expect(QuotaMonitor(.megabytes(2000), isAlarmRaised: true).endsAlarm(.megabytes(1000)))
        var policy = QuotaPolicy.megabytes(2000)
        policy.alarmClearPercent = 0
        #expect(!QuotaMonitor(policy, isAlarmRaised: true).endsAlarm(.megabytes(1000)))
    }

    @Test("an alarm from a leader's snapshot ends, too")
    func snapshot() {
        var monitor = QuotaMonitor(.megabytes(1000), isAlarmRaised: false)
        monitor.alarmReplaced(isRaised: true)
        #expect(monitor.endsAlarm(.megabytes(500)))
        monitor.alarmReplaced(isRaised: false)
        #expect(!monitor.endsAlarm(.megabytes(500)))
    }
}

/// Tests the quota with a whole member.
@Suite("Quota: member")
struct MemberQuotaTests {
    private let periodicTasks = MemberEvent.runPeriodicTasks(unixOffset: 0)

    /// The error of a unary call; nil if it has succeeded.
    private func error(_ host: HostedMember, _ rpc: RPC, _ request: Bytes) throws -> EtcdError? {
        let (id, event) = host.call(rpc, request)
        try host.run([.clients(loop: 0, [event])])
        for case .end(id, let error) in host.responses { return error }
        return nil
    }

    @Test("the alarm ends by itself after the database has shrunk, and writes succeed again")
    func alarmEnds() throws {
        let host = try HostedMember(quotaBytes: 1_000_000, requestBytesMax: 50_000)
        let state = try #require(host.state)
        let value = Bytes(String(repeating: "x", count: 20_000))
        var refusal: EtcdError?
        for number in 0..<100 where refusal == nil {
            refusal = try error(host, .put, PutRequest(key: Bytes("k\(number)"), value: value).encoded())
            // Writes the change to the database.
            try host.run([.seal])
        }
        #expect(refusal == .noSpace)
        let alarm = [AlarmMember(memberID: state.settings.services.memberID, alarm: .noSpace)]
        #expect(state.alarms.members == alarm)

        let deletion = try #require(try host.response(to: .deleteRange, DeleteRangeRequest(key: "k", rangeEnd: "l").encoded()))
        let revision = try #require(try DeleteRangeResponse(decoding: deletion).header?.revision)
        #expect(try error(host, .compact, CompactionRequest(revision: revision).encoded()) == nil)
        for _ in 0..<100 { try host.run([.compactionSlice, .seal]) }
        try host.run([periodicTasks])
        #expect(state.alarms.members == alarm, "the file is as large as before")

        try host.run([.defragment])
        try host.run([periodicTasks])
        #expect(state.alarms.members.isEmpty)
        #expect(try error(host, .put, PutRequest(key: "k", value: value).encoded()) == nil)
    }

    @Test("alarms that were raised by hand stay, and so do those of other members")
    func foreignAlarms() throws {
        let host = try HostedMember(quotaBytes: 100_000_000)
        let state = try #require(host.state)
        let own = state.settings.services.memberID
        for member in [own, 77] {
            let alarm = AlarmRequest(action: .activate, memberID: member, alarm: .noSpace)
            #expect(try error(host, .alarm, alarm.encoded()) == nil)
        }
        try host.run([periodicTasks])
        #expect(Set(state.alarms.members.map(\.memberID)) == [own, 77])
    }

    /// Go's members refuse such a transaction when they apply it, and all members must do the same.
    @Test("while an alarm reports a full database, puts in nested transactions are refused, too")
    func nestedPut() throws {
        let host = try HostedMember(quotaBytes: 100_000_000)
        let alarm = AlarmRequest(action: .activate, memberID: 77, alarm: .noSpace)
        #expect(try error(host, .alarm, alarm.encoded()) == nil)
        let nested = TxnRequest(success: [.txn(TxnRequest(success: [.put(PutRequest(key: "k", value: "v"))]))])
        #expect(try error(host, .txn, nested.encoded()) == .noSpace)
        #expect(try error(host, .txn, TxnRequest(success: [.txn(TxnRequest())]).encoded()) == nil)
    }

    @Test("when only the reserve is left, puts fail without an alarm, and deletes and Kubernetes' compactor succeed")
    func reserve() throws {
        let host = try HostedMember(quotaBytes: 2_000_000_000)
        let state = try #require(host.state)
        let put = PutRequest(key: "k", value: "v").encoded()
        #expect(try error(host, .put, put) == nil)
        state.statistics = .megabytes(1990)
        #expect(try error(host, .put, put) == .noSpace)
        #expect(try error(host, .leaseGrant, LeaseGrantRequest(ttl: 9, id: 7).encoded()) == .noSpace)
        #expect(state.quota.refusesWrites && state.alarms.members.isEmpty)
        let status = try Etcdserverpb_StatusResponse(decoding: try #require(try host.response(to: .status, Bytes())))
        #expect(status.errors == [QuotaMonitor.refusalText])

        #expect(try error(host, .deleteRange, DeleteRangeRequest(key: "k").encoded()) == nil)
        let record = TxnRequest(success: [.put(PutRequest(key: "compact_rev_key", value: "5"))])
        #expect(try error(host, .txn, record.encoded()) == nil)

        // A compaction has freed pages. The file is as large as before.
        state.statistics = .megabytes(1990, inUse: 1000)
        try host.run([periodicTasks])
        #expect(try error(host, .put, put) == nil)
        #expect(!state.quota.refusesWrites)
    }
}
