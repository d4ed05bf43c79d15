// Restores a release of the Helm chart: stops all pods, makes one volume a cluster of one, and sets the data of the others aside.
//
// Only a pod that mounts a volume can change it, so the hook runs pods from the chart's two PodTemplates, one after the other. The
// first builds the new data beside the old. Until it has succeeded, nothing is lost, and after a failure the old pods start again.

import EtcdBase
import EtcdCommandLineKit

struct ReleaseRestore {
    private let release: ChartRelease
    private var patience: Patience
    private var record = RestoreRecord()

    private var api: KubernetesAPI { release.api }
    private var recordName: String { release.name + "-restores" }
    private var workerName: String { release.name + "-volume" }

    init(_ release: ChartRelease) {
        self.release = release
        patience = Patience(release.call)
    }

    /// - Returns: whether the cluster was restored. Its pods are then stopped, and Helm starts them.
    mutating func run(_ request: RestoreRequest?) async throws -> Bool {
        let (release, recordName) = (release, recordName)
        let stored = try await patience.retrying("Reading the record of restores") { try await release.api.get(.configMap, recordName) }
        guard let record = RestoreRecord(data: stored?["data"]) else {
            throw CommandExit(ExitCode.error, "the key `unfinished` of the ConfigMap \(recordName) is malformed")
        }
        self.record = record
        // A hook that was ended may have left it, and it would keep a volume from its member.
        try await removeWorker()
        if request == nil, record.unfinished == nil { return false }
        while true {
            let state = try await patience.retrying("Reading the state") { try await release.probed(asksCommit: request?.survivor != nil) }
            switch (RestoreDecision(request, record, state), request) {
            case (.refuse(let reason), _): throw CommandExit(ExitCode.error, reason)
            case (.wait(let reason), _): try await patience.attempt("Waiting for \(reason)")
            case (.begin, let request?):
                try await finish(build(request, state))
                return true
            case (.resume(let unfinished), _):
                try await stop(state)
                try await finish(unfinished)
                return true
            case (.skip, _), (.begin, nil):
                if let request { Terminal.out("\(request.value)=\(request.id) is done already.\n") }
                return false
            }
        }
    }

    private mutating func build(_ request: RestoreRequest, _ state: ReleaseState) async throws -> RestoreRecord.Unfinished {
        let unfinished = RestoreRecord.Unfinished(
            key: request.key, ordinal: request.ordinal, token: paddedHexadecimal(.random(in: 0...(.max))))
        let place = state.voters.places[request.ordinal]
        do {
            try await stop(state)
            try await createClaim(of: place)
            try await work("restore", on: place, token: unfinished.token, "Building the new data on \(place.claimName)")
        } catch {
            guard record.unfinished == nil else { throw error }
            patience.forgive()
            for group in state.groups {
                guard let replicas = group.replicas else { continue }
                do {
                    try await patience.retrying("Starting \(group.name) again") { [release] in
                        try await release.scale(group.name, to: replicas)
                    }
                } catch {
                    Terminal.out("\(group.name) stays stopped: \(ChartRelease.text(of: error))\n")
                }
            }
            throw failed(error).wrapped { "no data were changed: \($0)" }
        }
        record.unfinished = unfinished
        try await saveRecord()
        return unfinished
    }

    private mutating func finish(_ unfinished: RestoreRecord.Unfinished) async throws {
        let release = release
        let state = try await patience.retrying("Reading the state") { try await release.objects() }
        let first = state.voters.places[unfinished.ordinal]
        try await work("switch", on: first, token: unfinished.token, "Switching \(first.claimName) to the new data")
        for place in state.places where place.name != first.name && place.claim?.isTerminating == false {
            try await work("switch", on: place, token: "", "Setting the data of \(place.claimName) aside")
        }
        record.done.insert(unfinished.key)
        record.unfinished = nil
        try await saveRecord()
        Terminal.out("\(first.name) is a cluster of one now. The other pods will join it.\n")
    }

    private mutating func stop(_ state: ReleaseState) async throws {
        let release = release
        for group in state.groups where group.replicas != nil {
            try await patience.retrying("Stopping \(group.name)") { try await release.scale(group.name, to: 0) }
        }
        while true {
            let now = try await patience.retrying("Reading the state") { try await release.objects() }
            if let place = now.places.first(where: { $0.pod != nil }) {
                try await patience.attempt("Waiting for the end of pod \(place.name)")
            } else if let place = now.places.first(where: { $0.claim?.isTerminating == true }) {
                try await patience.attempt("Waiting for the deletion of the claim \(place.claimName)")
            } else {
                return
            }
        }
    }

    private mutating func saveRecord() async throws {
        let (api, name, data) = (api, recordName, record.json)
        try await patience.retrying("Writing the record of restores") {
            if try await api.get(.configMap, name) == nil {
                try await api.create(.configMap, .object(["metadata": .object(["name": .string(name)])]))
            }
            try await api.patch(.configMap, name, .object(["data": data]))
        }
    }

    /// A new installation has no claims yet. The StatefulSet takes one over by its name.
    private mutating func createClaim(of place: ReleaseState.Place) async throws {
        guard let claim = try? JSONValue(parsing: Bytes(release.call.string("claim-template"))) else {
            throw badArguments("--claim-template is not JSON")
        }
        let api = api
        try await patience.retrying("Creating the claim \(place.claimName)") {
            guard try await api.get(.claim, place.claimName) == nil else { return }
            try await api.create(.claim, claim.setting(["metadata", "name"], to: .string(place.claimName)))
        }
    }

    // MARK: Pods that work on a volume

    private mutating func work(_ template: String, on place: ReleaseState.Place, token: String, _ step: String) async throws {
        let (api, name, templateName) = (api, workerName, "\(release.name)-\(template)")
        try await removeWorker()
        Terminal.out(step + ".\n")
        try await patience.retrying(step) {
            guard let template = try await api.get(.podTemplate, templateName)?["template"] else {
                throw CommandExit(ExitCode.error, "the PodTemplate \(templateName) is missing")
            }
            guard try await api.get(.pod, name) == nil else { return }
            try await api.create(.pod, VolumeWorker.pod(from: template, name: name, place: place, token: token))
        }
        var failure: (any Error)?
        do { try await awaitWorker(on: place) } catch { failure = error }
        try await removeWorker()
        if let failure { throw failure }
    }

    private mutating func awaitWorker(on place: ReleaseState.Place) async throws {
        let (api, name) = (api, workerName)
        while true {
            switch VolumeWorker(try await patience.retrying("Reading the pod \(name)") { try await api.get(.pod, name) }) {
            case .succeeded: return
            case .failed(let message): throw CommandExit(ExitCode.error, "the work on \(place.claimName) has failed: \(message)")
            case .pending(let reason): try await patience.attempt("Waiting for the start of pod \(name) with \(place.claimName)\(reason)")
            case .running:
                // Its time grows with the backup, so it has no limit.
                try await Task.sleep(for: Patience.pause)
                patience.forgive()
            }
        }
    }

    private mutating func removeWorker() async throws {
        let (api, name) = (api, workerName)
        while let pod = try await patience.retrying("Reading the pod \(name)", { try await api.get(.pod, name) }) {
            if !pod.isTerminating {
                try await patience.retrying("Deleting the pod \(name)") { try await api.delete(.pod, name, uid: pod.uid) }
            }
            try await patience.attempt("Waiting for the end of pod \(name)")
        }
    }
}

/// The state of the pod that works on a volume.
enum VolumeWorker: Equatable {
    /// The text is empty, or the end of a sentence that gives the reason.
    case pending(String)
    case running
    case succeeded
    case failed(String)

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
            self = .failed(message?.trimmingWhiteSpace ?? "no reason is known")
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
