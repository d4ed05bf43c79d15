// Writes keys for undo and import, a batch at a time. Each write compares the revision of its key, so it never replaces a later change.

import EtcdBase
import EtcdClient
import EtcdCommandLineKit
import EtcdGoCompatibility
import EtcdMessages
import FoundationEssentials
import SwiftProtobuf

struct KeyWriter {
    let cluster: ClusterHistory
    var report: WriteReport
    /// The number of keys for the next batch. The sizes of values are unknown until they are read, so batches begin small.
    private(set) var batchKeys: Int = 8
    private let progress: Progress = Progress()

    /// The default of a member's `--max-txn-ops`. A batch is split if a member takes less.
    static let batchKeysMax: Int = 128
    /// Twice as much fits into the default of a member's `--max-request-bytes`.
    static let batchBytes: Int = 512 << 10

    init(_ cluster: ClusterHistory, _ report: WriteReport) {
        self.cluster = cluster
        self.report = report
    }

    /// Runs all writes, and ends the report.
    /// - Parameter advice: says how to complete the work, after an error or (nil) an interruption.
    mutating func run(keys: Int, advice: @escaping @Sendable ((any Error)?) -> String, _ body: (inout KeyWriter) async throws -> Void)
        async throws
    {
        let interruption = Interruption(exitCode: ExitCode.interrupted) { [isDryRun = report.isDryRun] in
            if !isDryRun { Terminal.error("\nError: interrupted. \(advice(nil))\n") }
        }
        defer { interruption.end() }
        do {
            // In a terminal, the lines of the keys show the progress.
            let isListed = Terminal.isOutputTerminal && report.printer.format != .table
            let line = isListed ? nil : progress.show("writing keys", total: UInt64(keys))
            defer { line?.end() }
            try await body(&self)
        } catch {
            let exit = failed(error)
            report.end(error: exit.message)
            throw exit.wrapped { "\($0). \(Self.obstacle(error))\(advice(error))" }
        }
        report.end(error: nil)
        if let text = report.leftText { throw CommandExit(ExitCode.error, text) }
    }

    /// What has to be done before the command is repeated.
    private static func obstacle(_ error: any Error) -> String {
        guard let error = error as? ClientError else { return "" }
        if error.matches(.noSpace) { return "Make room first: \"etcdctl check cluster\" says how. " }
        return error.matches(.permissionDenied) ? "Allow the user to read and write the selected keys first. " : ""
    }

    func endedLeases(among leases: Set<Int64>) async throws -> Set<Int64> {
        try await withThrowingTaskGroup(of: Int64?.self) { [cluster] group in
            for lease in leases where lease != 0 {
                group.addTask {
                    let status = try await cluster.client.call(.leaseTimeToLive, .with { $0.id = lease }, timeout: cluster.timeout)
                    return status.ttl < 0 ? lease : nil
                }
            }
            var ended: Set<Int64> = []
            for try await case let lease? in group { ended.insert(lease) }
            return ended
        }
    }

    /// - Parameter bytes: the size of what was read for these steps.
    mutating func take(_ steps: [KeyStep], bytes: Int) async throws {
        for step in steps { warnOfKubernetes(step) }
        if report.isDryRun {
            report.add(steps)
        } else {
            report.add(steps.filter { !$0.isWrite })
            try await write(steps.filter(\.isWrite)[...]) { $0.add($1) }
        }
        progress.advance(by: steps.count)
        batchKeys = max(1, min(Self.batchKeysMax, 2 * batchKeys, steps.count * Self.batchBytes / max(1, bytes)))
    }

    /// Tries one transaction. If it is refused, its halves are tried, until the key that is the cause stands alone.
    /// - Parameter record: gets the steps as they have turned out.
    mutating func write(_ steps: ArraySlice<KeyStep>, record: (inout WriteReport, ArraySlice<KeyStep>) -> Void) async throws {
        guard let first = steps.first else { return }
        var reason = KeyAction.Reason.changedMeanwhile
        do throws(ClientError) {
            let response = try await cluster.client.call(.txn, KeyStep.transaction(steps), timeout: cluster.timeout)
            if response.succeeded {
                report.written.insert(response.header.revision)
                return record(&report, steps)
            }
        } catch {
            if error.needsSmallerRequest {
                reason = .tooLarge
            } else if !error.matches(.leaseNotFound) {
                throw error
            } else if case .put(_, let lease) = first.action {
                reason = .leaseEnded(lease)
            }
        }
        if steps.count == 1 { return record(&report, [first.leaving(reason)]) }
        try await write(steps.prefix(steps.count / 2), record: record)
        try await write(steps.dropFirst(steps.count / 2), record: record)
    }

    // MARK: Kubernetes

    /// Throws unless each selected Namespace is in the source, and is being deleted neither there nor in the cluster.
    /// - Parameters:
    ///   - advice: says how to get a state from before the deletion.
    ///   - source: returns the value of a key.
    mutating func checkNamespaces(advice: String, source: (Bytes) async throws -> Bytes?) async throws {
        for name in cluster.selection.namespaces {
            let keys = cluster.selection.kubernetes.keys(ofNamespace: name)
            var isFound = false
            for key in keys {
                guard let value = try await source(key) else { continue }
                isFound = true
                try await checkNamespace(name, key: key, value: value, advice: advice)
            }
            guard isFound else {
                let names = keys.map { quoted($0) }.joined(separator: " or ")
                throw CommandExit(ExitCode.error, "the source has no key \(names). Check the name and --kubernetes-prefix. \(advice)")
            }
        }
    }

    private mutating func checkNamespace(_ name: Bytes, key: Bytes, value: Bytes, advice: String) async throws {
        let isTerminating = DecodedValue(value).isTerminating
        if isTerminating == true {
            throw CommandExit(
                ExitCode.error, "the Namespace \(quoted(name)) is terminating in the source, so objects may be missing there. \(advice)")
        }
        if isTerminating == nil { report.warn("the Namespace \(quoted(name)) cannot be decoded, so it may be terminating") }
        if let present = try await cluster.state(at: 0).pairs([key])[0], DecodedValue(Bytes(present.value)).isTerminating == true {
            throw CommandExit(
                ExitCode.error,
                "the Namespace \(quoted(name)) is still terminating in the cluster, so its objects would be deleted again. "
                    + "Let kube-controller-manager run until it is gone")
        }
    }

    private mutating func warnOfKubernetes(_ step: KeyStep) {
        let keys = cluster.selection.kubernetes
        guard case .put(let value, _) = step.action, keys.isObject(step.key, Bytes(value)) else { return }
        report.warn(
            "Kubernetes' garbage collector deletes objects whose owner is not back yet, and controllers replace missing ones. "
                + "Pause kube-controller-manager while these keys are written. With kubeadm, move kube-controller-manager.yaml out of "
                + "/etc/kubernetes/manifests on each control plane node, and back afterwards")
        if keys.isNamespace(step.key), DecodedValue(Bytes(value)).isTerminating == true {
            report.warn("\(quoted(step.key)) comes back as terminating, so Kubernetes deletes it again, with its objects")
        }
    }
}
