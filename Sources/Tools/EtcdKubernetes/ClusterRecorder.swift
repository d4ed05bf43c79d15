// Records that a release of the Helm chart has had a cluster. Pods on empty volumes could not tell a loss from an installation otherwise.
//
// The record is a variable in a ConfigMap that each start of a member reads, so it restarts no pod. The chart does not render it, and
// therefore no upgrade or rollback removes it, not even a forced one. It belongs to the list of members, and so ends with the release.

import EtcdBase
import EtcdCommandLineKit

struct ClusterRecorder {
    private static let variable: String = "ETCD_NO_BOOTSTRAP_REASON"
    private static let reason: String =
        "this Helm release has had a cluster. Restore a backup, or start an empty cluster on purpose: "
        + "see Documentation/Operations/Helm.md#lost-volumes-and-members"

    let api: KubernetesAPI
    /// The name of the members' StatefulSet.
    let name: String

    /// Has no time limit, because the cluster may appear long after the installation, and nothing waits for this command.
    func run() async throws {
        Terminal.out("Waiting for a ready pod of \(name).\n")
        var lastFailure: String?
        while true {
            do {
                if try await attempt() { return Terminal.out("The pods of \(name) will bootstrap no other cluster.\n") }
            } catch let failure as PassingFailure {
                if failure.description != lastFailure { Terminal.out("\(failure). Trying again.\n") }
                lastFailure = failure.description
            }
            try await Task.sleep(for: Patience.pause)
        }
    }

    /// - Returns: whether the record is written, and the recorder's own Deployment is scaled to zero.
    private func attempt() async throws -> Bool {
        guard let members = try await api.get(.configMap, name + "-members") else { return false }
        let recordName: String = name + "-record"
        if try await api.get(.configMap, recordName) == nil {
            // Pods that outlast a deleted StatefulSet belong to a cluster that the operator has given up.
            guard let set = try await api.get(.statefulSet, name), !set.isTerminating, set["status"]?["readyReplicas"]?.unsigned ?? 0 > 0
            else { return false }
            let owner: JSONValue = .owner("ConfigMap", apiVersion: "v1", name: name + "-members", uid: members.uid)
            let record: JSONValue = .object([
                "apiVersion": .string("v1"), "kind": .string("ConfigMap"),
                "metadata": .object(["name": .string(recordName), "ownerReferences": .array([owner])]),
            ])
            try await api.apply(.configMap, recordName, record.setting(["data", Self.variable], to: .string(Self.reason)))
        }
        try await api.patch(.deployment, name + "-recorder/scale", JSONValue.null.setting(["spec", "replicas"], to: .unsigned(0)))
        return true
    }
}
