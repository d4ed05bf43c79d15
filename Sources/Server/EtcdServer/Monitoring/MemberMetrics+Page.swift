// The page of `/metrics`: etcd's names, types, labels and buckets.

import EtcdAccessLog
import EtcdAdmission
import EtcdBBolt
import EtcdBackupThread
import EtcdBase
import EtcdClientListener
import EtcdCondition
import EtcdLease
import EtcdMVCC
import EtcdMember
import EtcdMembership
import EtcdMessages
import EtcdMetrics
import EtcdRaft
import EtcdReplica
import EtcdServerConfiguration
import EtcdServerLog
import EtcdStateMachine
import FoundationEssentials

#if canImport(Glibc)
import Glibc
#elseif canImport(Musl)
import Musl
#endif

extension MemberMetrics {
    func page(_ member: MetricsPageData, _ clients: ClientCounts) -> String {
        var page = MetricPage(help: MetricHelp.texts)
        server(&page, member)
        health(&page, clients.listeners)
        disk(&page, member)
        member.backup?.add(to: &page, now: Date().timeIntervalSince1970)
        clients.accessLog?.add(to: &page)
        let outputs = member.logOutputs.map { (MetricPage.label("output", $0.name), $0) }
        page.family("etcd_log_blocked_seconds", "gauge", outputs.map { ($0, Double($1.blockedSeconds)) })
        page.family("etcd_log_lost_lines_total", "counter", outputs.map { ($0, Double($1.lostLines)) })
        store(&page, member)
        calls(&page, member, clients)
        queues(&page, member, clients)
        peers(&page, member)
        unused(&page)
        process(&page)
        return page.text()
    }

    private func queues(_ page: inout MetricPage, _ member: MetricsPageData, _ clients: ClientCounts) {
        var counts = member.admission
        counts.add(clients.listeners.admission)
        let rows = Resource.allCases.map { (label: MetricPage.label("queue", $0.name), row: counts[$0]) }.sorted { $0.label < $1.label }
        page.family("etcd_admission_waiting", "gauge", rows.map { ($0.label, Double($0.row.waiting)) })
        page.family("etcd_admission_waited_seconds_total", "counter", rows.map { ($0.label, $0.row.waitedSeconds) })
        page.family("etcd_admission_refusals_total", "counter", rows.map { ($0.label, Double($0.row.refusals)) })
    }

    private func server(_ page: inout MetricPage, _ member: MetricsPageData) {
        let raft = member.raftStatus
        page.gauge("etcd_server_has_leader", raft.lead == 0 ? 0 : 1)
        page.gauge("etcd_server_is_leader", raft.role == .leader ? 1 : 0)
        page.gauge("etcd_server_is_learner", member.membership.isLocalLearner ? 1 : 0)
        page.gauge("etcd_server_is_corrupt", member.isCorrupt ? 1 : 0)
        let flag = { (code: Finding.Code) -> (String, Double) in
            (MetricPage.label("code", code.rawValue), member.findings.contains(code) ? 1 : 0)
        }
        let ownCodes = Finding.Code.allCases.filter { !ClusterDiagnosis.derivedCodes.contains($0) }
        page.family("etcd_server_finding", "gauge", ownCodes.sorted { $0.rawValue < $1.rawValue }.map(flag))
        page.family("etcd_server_cluster_finding", "gauge", ClusterDiagnosis.derivedCodes.map(flag))
        page.family(
            "etcd_server_certificate_expiry_timestamp_seconds", "gauge",
            member.certificates.map { (MetricPage.label("flag", $0.flag), Double($0.end)) })
        page.gauge("etcd_server_unconfirmed_rows", member.unconfirmedRows)
        page.gauge("etcd_server_is_repairing", member.repair.isRunning ? 1 : 0)
        page.counter("etcd_server_repairs_total", member.repair.repairs)
        page.counter("etcd_server_repair_failures_total", member.repair.failures)
        page.counter("etcd_server_leader_changes_seen_total", member.leaderChanges)
        page.counter("etcd_server_learner_promote_successes", promotions)
        page.family(
            "etcd_server_learner_promote_failures", "counter",
            promotionFailures.sorted { $0.key < $1.key }.map { ("Reason=\"\($0.key)\"", $0.value) })
        page.counter("etcd_server_heartbeat_send_failures_total", lateHeartbeats)
        page.gauge(
            "etcd_server_snapshot_apply_in_progress_total", member.isInstalling ? 1 : 0)
        page.gauge("etcd_server_proposals_committed_total", raft.commit)
        page.gauge("etcd_server_proposals_applied_total", member.appliedIndex)
        page.gauge("etcd_server_proposals_pending", member.proposalsPending)
        page.counter("etcd_server_proposals_failed_total", proposalsFailed)
        page.counter("etcd_server_skipped_entries_total", skippedEntries)
        page.counter("etcd_server_slow_apply_total", slowApplies)
        page.counter("etcd_server_slow_read_indexes_total", slowReadIndexes)
        page.counter("etcd_server_read_indexes_failed_total", failedReadIndexes)
        let storage = member.configuration.storage
        page.gauge("etcd_server_quota_backend_bytes", Int(storage.effectiveQuotaBytes ?? storage.quotaBackendBytes))
        page.gauge("etcd_server_quota_nearly_reached", member.quota.isNearlyReached ? 1 : 0)
        page.counter("etcd_server_quota_reserve_refusals_total", member.quota.refusals)
        page.gauge("etcd_server_volume_room_bytes", member.volume.map { max(0, $0.bytes) } ?? -1)
        page.gauge("etcd_server_memory_limit_bytes", member.memory.budget.limitBytes ?? 0)
        page.family(
            "etcd_server_memory_store_bytes", "gauge",
            [
                ("index", member.indexBytes), ("leases", member.leaseBytes), ("users", member.userBytes),
                ("watchers", member.memory.watcherBytes),
            ]
            .map { (MetricPage.label("part", $0), Double($1)) })
        page.family(
            "etcd_server_memory_refusals_total", "counter",
            [("read", member.memory.refusedReads), ("write", member.memory.refusedWrites)].map {
                (MetricPage.label("kind", $0), Double($1))
            })
        page.family("etcd_server_version", "gauge", [("server_version=\"\(SemanticVersion.server)\"", 1)])
        page.family(
            "etcd_server_go_version", "gauge", [("server_go_version=\"\(swiftVersion)\"", 1)])
        page.family("etcd_server_swift_etcd_version", "gauge", [("swift_etcd_version=\"\(projectVersion)\"", 1)])
        page.family("etcd_server_id", "gauge", [("server_id=\"\(hexadecimal(member.memberID))\"", 1)])
        page.family(
            "etcd_server_feature_enabled", "gauge",
            FeatureGate.allCases.map { gate in
                ("name=\"\(gate.rawValue)\",stage=\"\(gate.maturity.rawValue)\"", member.configuration.featureGates.isEnabled(gate) ? 1 : 0)
            })
        if let version = member.membership.clusterVersion {
            page.family(
                "etcd_cluster_version", "gauge", [("cluster_version=\"\(version.minorDescription)\"", 1)])
        }
        page.family(
            "etcd_network_known_peers", "gauge",
            member.membership.members.map { ("Local=\"\(hexadecimal(member.memberID))\",Remote=\"\(hexadecimal($0.id))\"", 1) })
        page.family(
            "etcd_debugging_server_alarms", "gauge",
            member.alarms.members.map { ("alarm_type=\"\($0.alarm.name)\",server_id=\"\(hexadecimal($0.memberID))\"", 1) })
        page.gauge("etcd_debugging_auth_revision", member.authRevision)
        page.histogram("etcd_server_apply_duration_seconds", apply) {
            "op=\"\($0.kind?.metricName ?? "unknown")\",success=\"\($0.succeeded)\",version=\"v3\""
        }
        page.histogram("etcd_server_request_duration_seconds", requests) {
            "success=\"\($0.succeeded)\",type=\"\($0.type.name)\""
        }
        page.histogram("etcd_server_range_duration_seconds", ranges) { "success=\"\($0)\"" }
        page.counter("etcd_debugging_server_lease_expired_total", leasesExpired)
        page.counter("etcd_debugging_lease_granted_total", leasesGranted)
        page.counter("etcd_debugging_lease_revoked_total", leasesRevoked)
        page.counter("etcd_debugging_lease_renewed_total", leasesRenewed)
        page.histogram("etcd_debugging_lease_ttl_total", leaseTTL)
    }

    private func health(_ page: inout MetricPage, _ clients: ClientListenerCounts) {
        page.counter("etcd_server_health_success", clients.healthSuccesses)
        page.counter("etcd_server_health_failures", clients.healthFailures)
        let checks = clients.healthChecks.sorted { ($0.key.name, $0.key.group) < ($1.key.name, $1.key.group) }
        func labels(_ check: HealthCheck) -> String { "name=\"\(check.name)\",type=\"\(check.group)\"" }
        page.family("etcd_server_healthcheck", "gauge", checks.map { (labels($0.key), $0.value.isPassed ? 1 : 0) })
        page.family(
            "etcd_server_healthchecks_total", "counter",
            checks.flatMap { check, record in
                [("error", record.failures), ("success", record.successes)].filter { $0.1 > 0 }.map { status, count in
                    ("name=\"\(check.name)\",status=\"\(status)\",type=\"\(check.group)\"", Double(count))
                }
            })
    }

    private func disk(_ page: inout MetricPage, _ member: MetricsPageData) {
        let files = member.disk.all
        page.histogram("etcd_disk_wal_fsync_duration_seconds", files.walSync)
        page.histogram("etcd_disk_wal_write_duration_seconds", files.walWrite)
        page.gauge("etcd_disk_wal_write_bytes_total", walBytes)
        page.family(
            "etcd_disk_wal_stalled_seconds", "gauge",
            [(MetricPage.label("directory", member.walDirectory), member.stalledFor / .seconds(1))])
        page.histogram("etcd_disk_backend_commit_duration_seconds", backendCommit)
        let commit = "etcd_debugging_disk_backend_commit_"
        page.histogram(commit + "rebalance_duration_seconds", commitRebalance)
        page.histogram(commit + "spill_duration_seconds", commitSpill)
        page.histogram(commit + "write_duration_seconds", commitWrite)
        page.histogram("etcd_disk_backend_defrag_duration_seconds", defragmentation)
        page.histogram(
            "etcd_disk_backend_snapshot_duration_seconds", backendSnapshot)
        page.gauge("etcd_disk_defrag_inflight", member.isDefragmenting ? 1 : 0)
        page.histogram("etcd_debugging_snap_save_total_duration_seconds", files.snapshotTotal)
        page.histogram("etcd_debugging_snap_save_marshalling_duration_seconds", files.snapshotMarshalling)
        page.histogram("etcd_snap_fsync_duration_seconds", files.snapshotWrite)
        page.histogram("etcd_snap_db_fsync_duration_seconds", files.databaseSync)
        page.histogram("etcd_snap_db_save_total_duration_seconds", files.databaseTotal)
    }

    private func store(_ page: inout MetricPage, _ member: MetricsPageData) {
        page.gauge("etcd_mvcc_db_total_size_in_bytes", member.statistics.sizeBytes)
        page.gauge("etcd_mvcc_db_total_size_in_use_in_bytes", member.statistics.sizeInUseBytes)
        page.gauge("etcd_mvcc_db_open_read_transactions", member.statistics.openReadTransactions)
        page.counter("etcd_mvcc_put_total", puts)
        page.counter("etcd_mvcc_delete_total", member.operations.deletes)
        page.counter("etcd_mvcc_range_total", rangesDone + readOnlyTxns.ranges + member.operations.ranges)
        page.counter("etcd_mvcc_txn_total", readOnlyTxns.transactions + member.operations.transactions)
        page.histogram("etcd_mvcc_hash_duration_seconds", hash)
        page.histogram("etcd_mvcc_hash_rev_duration_seconds", hashAtRevision)
        page.gauge("etcd_debugging_mvcc_keys_total", member.liveKeys)
        page.gauge("etcd_debugging_mvcc_current_revision", member.latestRevision)
        page.gauge("etcd_debugging_mvcc_compact_revision", member.compactRevision)
        page.gauge("etcd_debugging_mvcc_total_put_size_in_bytes", putBytes)
        page.counter("etcd_debugging_mvcc_events_total", member.watches.eventsSent)
        page.gauge("etcd_debugging_mvcc_watch_stream_total", member.watches.streams)
        page.gauge("etcd_debugging_mvcc_watcher_total", member.watches.watchers)
        page.gauge("etcd_debugging_mvcc_slow_watcher_total", member.watches.slow)
        page.gauge("etcd_debugging_mvcc_pending_events_total", member.watches.pendingEvents)
        page.counter("etcd_debugging_mvcc_db_compaction_keys_total", member.compactedRows)
        page.gauge("etcd_debugging_mvcc_db_compaction_last", compactedAt)
        page.histogram("etcd_debugging_mvcc_db_compaction_pause_duration_milliseconds", compactionPause)
        page.histogram("etcd_debugging_mvcc_db_compaction_total_duration_milliseconds", compactionTotal)
        page.histogram(
            "etcd_debugging_mvcc_index_compaction_pause_duration_milliseconds", indexCompactionPause)
        let delivery = "etcd_debugging_server_watch_send_loop_"
        page.histogram(delivery + "watch_stream_duration_seconds", watchDelivery)
        page.histogram(delivery + "watch_stream_duration_per_event_seconds", watchDeliveryPerEvent)
        page.histogram(delivery + "control_stream_duration_seconds", watchControl)
        page.histogram(delivery + "progress_duration_seconds", watchProgress)
    }

    private func calls(_ page: inout MetricPage, _ member: MetricsPageData, _ clients: ClientCounts) {
        let statistics = clients.listeners.calls
        func labels(_ rpc: RPC) -> String {
            let definition = rpc.definition
            let type =
                switch definition.streaming {
                case .unary: "unary"
                case .serverStreaming: "server_stream"
                case .bidirectional: "bidi_stream"
                }
            return "grpc_method=\"\(definition.method)\",grpc_service=\"\(definition.service)\",grpc_type=\"\(type)\""
        }
        // Locks and elections are shown from their first call on, as etcd does.
        let shown: [RPC] = RPC.allCases.filter { Self.isAlwaysShown($0) || statistics.started($0) > 0 }
        let all: [(rpc: RPC, labels: String)] = shown.map { ($0, labels($0)) }.sorted { $0.labels < $1.labels }
        func family(_ name: String, _ count: (RPC) -> UInt64) {
            page.family(name, "counter", all.map { ($0.labels, Double(count($0.rpc))) })
        }
        let codeLabels = Dictionary(uniqueKeysWithValues: GRPCStatusCode.allCases.map { ($0, "grpc_code=\"\($0.name)\",") })
        family("grpc_server_started_total", statistics.started(_:))
        family("grpc_server_msg_received_total", statistics.messagesReceived(_:))
        family("grpc_server_msg_sent_total", statistics.messagesSent(_:))
        page.family(
            "grpc_server_handled_total", "counter",
            all.flatMap { (rpc: RPC, text: String) -> [(String, Double)] in
                let showsAll: Bool = Self.isAlwaysShown(rpc)
                return GRPCStatusCode.allCases.filter { showsAll || statistics.handled(rpc, code: $0.rawValue) > 0 }.map { code in
                    (codeLabels[code, default: ""] + text, Double(statistics.handled(rpc, code: code.rawValue)))
                }
            })
        if member.configuration.monitoring.extensiveMetrics {
            var handling = clients.handling
            for (rpc, _) in all { handling.prepare(rpc) }
            page.histogram("grpc_server_handling_seconds", handling, labels: labels)
        }
        page.counter("etcd_network_client_grpc_sent_bytes_total", statistics.bytesSent)
        page.counter("etcd_network_client_grpc_received_bytes_total", statistics.bytesReceived)
        page.family(
            "etcd_server_client_requests_total", "counter",
            statistics.clientsByVersion.flatMap { client in
                let version = MetricPage.label("client_api_version", client.version)
                return [("stream", client.streams), ("unary", client.unary)].filter { $0.1 > 0 }
                    .map { ("\(version),type=\"\($0.0)\"", Double($0.1)) }
            })
        func label(_ prefix: String) -> String { MetricPage.label("prefix", prefix) }
        page.family("etcd_prefix_keys", "gauge", member.prefixKeys.map { (label($0.prefix), Double($0.count)) })
        page.family(
            "etcd_prefix_requests_total", "counter",
            member.prefixKeys.enumerated().flatMap { index, keys in
                KeyOperation.allCases.map { operation in
                    let count = clients.listeners.prefixes.count(operation, prefix: index)
                    return ("\(label(keys.prefix)),type=\"\(operation.name)\"", Double(count))
                }
            })
        page.counter("etcd_debugging_server_client_batches_total", clientBatches)
        page.counter("etcd_debugging_server_client_events_total", clientEvents)
        page.histogram("etcd_debugging_server_tick_delay_seconds", tickDelay)
        page.gauge("promhttp_metric_handler_requests_in_flight", 1)
        page.family(
            "promhttp_metric_handler_requests_total", "counter",
            [("code=\"200\"", Double(pages - 1)), ("code=\"500\"", 0), ("code=\"503\"", 0)])
    }

    private static func isAlwaysShown(_ rpc: RPC) -> Bool {
        let service = rpc.definition.service
        return service.hasPrefix("etcdserverpb.") || service == "grpc.health.v1.Health"
    }

    /// Metrics of parts that this server does not have. etcd lists them anyway, and dashboards query them.
    private func unused(_ page: inout MetricPage) {
        for name in ["expires_total", "watch_requests_total"] { page.counter("etcd_debugging_store_\(name)", 0) }
        page.family("etcd_debugging_store_reads_total", "counter", [("action=\"getRecursive\"", 0)])
        page.family("etcd_debugging_store_writes_total", "counter", ["create", "set"].map { ("action=\"\($0)\"", 0) })
        page.gauge("etcd_debugging_store_watchers", 0)
        for name in ["cache_hits_total", "cache_keys_total", "cache_misses_total", "watchers_coalescing_total"] {
            page.gauge("etcd_grpc_proxy_\(name)", 0)
        }
        page.counter("etcd_grpc_proxy_events_coalescing_total", 0)
    }

    private func process(_ page: inout MetricPage) {
        page.gauge("process_start_time_seconds", started)
        guard let usage = ProcessUsage() else { return }
        page.counter("process_cpu_seconds_total", usage.cpuSeconds)
        page.gauge("process_resident_memory_bytes", usage.residentBytes)
        page.gauge("process_virtual_memory_bytes", usage.virtualBytes)
        page.gauge("process_virtual_memory_max_bytes", usage.virtualBytesMax)
        page.gauge("process_open_fds", usage.openFiles)
        page.gauge("process_max_fds", usage.openFilesMax)
        page.gauge("os_fd_used", usage.openFiles)
        page.gauge("os_fd_limit", usage.openFilesMax)
        page.counter("process_network_receive_bytes_total", usage.networkReceived)
        page.counter("process_network_transmit_bytes_total", usage.networkSent)
    }

    private var swiftVersion: String { "swift6.3" }
}

/// The resources that this process uses, from `/proc`.
private struct ProcessUsage {
    var cpuSeconds: Double
    var residentBytes: Int
    var virtualBytes: Int
    /// The limit of the process's virtual memory; the largest `UInt64` if there is none.
    var virtualBytesMax: Double
    var openFiles: Int
    var openFilesMax: UInt64
    var networkReceived: UInt64 = 0
    var networkSent: UInt64 = 0

    init?() {
        guard let stat = try? String(contentsOfFile: "/proc/self/stat", encoding: .utf8),
            let tail = stat.split(separator: ")").last
        else { return nil }
        let fields = tail.split(separator: " ")
        guard fields.count > 21, let user = Double(fields[11]), let system = Double(fields[12]), let size = Int(fields[20]),
            let pages = Int(fields[21])
        else { return nil }
        cpuSeconds = (user + system) / Double(sysconf(Int32(_SC_CLK_TCK)))
        virtualBytes = size
        residentBytes = pages * Int(sysconf(Int32(_SC_PAGESIZE)))
        openFiles = OpenFiles.count ?? 0
        openFilesMax = UInt64(Self.limit(__rlimit_resource_t(RLIMIT_NOFILE.rawValue)) ?? 0)
        virtualBytesMax = Self.limit(__rlimit_resource_t(RLIMIT_AS.rawValue)).map(Double.init) ?? Double(UInt64.max)
        guard let network = try? String(contentsOfFile: "/proc/self/net/netstat", encoding: .utf8) else { return }
        // The file has kilobytes of other lines, which are not walked as characters.
        let lines = network.utf8.split(separator: UInt8(ascii: "\n")).filter { $0.starts(with: "IpExt:".utf8) }
            .map { Substring($0).split(separator: " ") }
        guard lines.count == 2 else { return }
        for (name, value) in zip(lines[0], lines[1]) {
            if name == "InOctets" { networkReceived = UInt64(value) ?? 0 }
            if name == "OutOctets" { networkSent = UInt64(value) ?? 0 }
        }
    }

    private static func limit(_ resource: __rlimit_resource_t) -> UInt64? {
        var limits = rlimit()
        // The largest number stands for no limit.
        guard getrlimit(resource, &limits) == 0, limits.rlim_cur != .max else { return nil }
        return UInt64(limits.rlim_cur)
    }
}
