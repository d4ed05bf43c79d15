// The beginning and the end of a hook of the Helm chart.
//
// After its timeout, Helm lets the Job run, and deletes all earlier objects of the hook that it would delete after a success. So the chart
// leaves the accounts and rights to the hook: they belong to its RoleBinding, which it deletes last. If it is killed, they stay for the
// Job's next pod.

import EtcdBase
import EtcdCommandLineKit
import EtcdThreads

struct HookLife {
    /// Helm has replaced the account of an earlier hook. An API server remembers a valid token for ten seconds.
    private static let oldTokenLasts: Duration = .seconds(15)

    private let release: ChartRelease
    private let variables: [String: String] = ProcessEnvironment.variables

    private var api: KubernetesAPI { release.api }
    private var name: String { release.name + "-hook" }

    init(_ release: ChartRelease) { self.release = release }

    func run(_ work: () async throws -> Void) async throws {
        let accounts: [String] = variables["HOOK_ACCOUNTS", default: ""].split(separator: " ").map(String.init)
        var patience = Patience(release.call)
        // The rights may be those of a later hook, so they stay if this fails.
        try await endEarlierHooks(&patience)
        let binding = try await patience.retrying("Reading the hook's rights") { try await api.get(.roleBinding, name)?.uid }
        var failure: (any Error)?
        do {
            if let binding { await entrust(accounts, to: binding) }
            try await work()
        } catch {
            failure = error
        }
        if let binding { await tidying(.roleBinding, name) { try await api.delete(.roleBinding, name, uid: binding) } }
        if let failure { throw failure }
    }

    private func entrust(_ accounts: [String], to binding: String) async {
        let owner: JSONValue = .owner("RoleBinding", apiVersion: "rbac.authorization.k8s.io/v1", name: name, uid: binding)
        let change = JSONValue.null.setting(["metadata", "ownerReferences"], to: .array([owner]))
        for (kind, name) in [(KubernetesAPI.Kind.role, name)] + accounts.map({ (.account, $0) }) {
            await tidying(kind, name) { try await api.patch(kind, name, change) }
        }
    }

    /// A leftover object is no reason to fail a restore.
    private func tidying(_ kind: KubernetesAPI.Kind, _ name: String, _ body: () async throws -> Void) async {
        do { try await body() } catch { Terminal.out("\(kind.rawValue)/\(name) may stay after the hook: \(CommandExit(error).text).\n") }
    }

    /// One that Helm has given up would take the end of its worker for a failure, and start the pods that this one has stopped.
    private func endEarlierHooks(_ patience: inout Patience) async throws {
        let jobs = ["-prepare", "-rollback"].map { release.name + $0 }
        guard let own = variables["HOOK_JOB"], jobs.contains(own) else { return }
        for job in jobs where job != own {
            try await patience.retrying("Ending the Job \(job)") {
                // The log of a finished one says why the upgrade has failed.
                guard let old = try await api.get(.job, job), !Self.hasEnded(old) else { return }
                guard try await Self.creation(of: old) <= Self.creation(of: api.get(.job, own)) else {
                    throw CommandExit(ExitCode.error, "the Job \(job) has taken over")
                }
                try await api.delete(.job, job, uid: old.uid)
            }
        }
        let selector = "job-name+in+%28\(jobs.joined(separator: "%2C"))%29"
        let limit = ContinuousClock.now + Self.oldTokenLasts
        while .now < limit {
            let pods = try await patience.retrying("Looking for earlier hooks") { try await api.list(.pod, named: nil, selector: selector) }
            guard pods.contains(where: { $0.objectName != variables["HOOK_POD"] && $0["status"]?["phase"]?.string == "Running" }) else {
                return
            }
            try await Task.sleep(for: Patience.pause)
        }
    }

    private static func creation(of job: JSONValue?) -> String { job?["metadata"]?["creationTimestamp"]?.string ?? "" }

    private static func hasEnded(_ job: JSONValue) -> Bool {
        (job["status"]?["conditions"]?.array ?? []).contains { ["Complete", "Failed"].contains($0["type"]?.string) }
    }
}
