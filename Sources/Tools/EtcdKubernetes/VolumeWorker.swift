// The pod that a hook of the Helm chart runs on one volume: how it is made from a template, and what its status means.

import EtcdBase

/// The state of the pod that works on a volume.
enum VolumeWorker: Equatable {
    /// The text is empty, or the end of a sentence that gives the reason.
    case pending(String)
    case running
    case succeeded
    /// The volume shows that the restore is done.
    case foundRecord
    case failed(String)

    /// The exit code for `foundRecord`, which no error of the programs or of rclone has.
    static let foundRecordCode: Int32 = 64

    /// - Parameter pod: nil if it does not exist.
    init(_ pod: JSONValue?) {
        let status = pod?["status"]
        let states = ["initContainerStatuses", "containerStatuses"].flatMap { status?[$0]?.array ?? [] }.compactMap { $0["state"] }
        switch status?["phase"]?.string {
        case _ where pod == nil: self = .failed("its pod was deleted")
        case "Succeeded": self = .succeeded
        case "Failed":
            // The templates let Kubernetes put the end of the log there.
            let ended = states.compactMap { $0["terminated"] }.first { $0["exitCode"]?.unsigned != 0 }
            let message = ended?["message"]?.string ?? ended?["reason"]?.string ?? status?["message"]?.string
            let hasFound: Bool = ended?["exitCode"]?.unsigned == UInt64(Self.foundRecordCode)
            self = hasFound ? .foundRecord : .failed(message?.trimmingWhiteSpace ?? "no reason is known")
        case _ where states.contains { $0["running"] != nil }: self = .running
        default:
            let reasons =
                states.compactMap { $0["waiting"] } + (status?["conditions"]?.array ?? []).filter { $0["type"]?.string == "PodScheduled" }
            self = .pending(reasons.compactMap { $0["reason"]?.string }.first.map { " (\($0))" } ?? "")
        }
    }

    /// The pod for one volume. The template's containers read the two annotations through their environment.
    static func pod(from template: JSONValue, name: String, place: ReleaseState.Place, token: String) -> JSONValue {
        let volume = JSONValue.object(["name": .string("data"), "persistentVolumeClaim": .object(["claimName": .string(place.claimName)])])
        let others = (template["spec"]?["volumes"]?.array ?? []).filter { $0["name"]?.string != "data" }
        return
            template
            .setting(["metadata", "name"], to: .string(name))
            .setting(["metadata", "annotations", "swift-etcd/member"], to: .string(place.name))
            .setting(["metadata", "annotations", "swift-etcd/token"], to: .string(token))
            .setting(["spec", "volumes"], to: .array(others + [volume]))
    }
}
