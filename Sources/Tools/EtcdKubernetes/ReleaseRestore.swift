// Restores a release of the Helm chart: stops all pods, makes one volume a cluster of one, and sets the data of the others aside.
//
// Only a pod that mounts a volume can read or change it, so the hook runs pods from the chart's templates, one after the other. They
// look for a record of this restore, and build the new data beside the old. Until then nothing is lost, and after a failure the old
// pods start again. The new data take their place last, so that the volumes never hold two clusters. The record says what a
// killed hook has left to the next one.

import EtcdBase
import EtcdCommandLineKit

struct ReleaseRestore {
    private let release: ChartRelease
    private var patience: Patience
    /// The pods that work on a volume, by their jobs; nil if the values ask for no restore.
    private let templates: JSONValue?
    private var record = RestoreRecord()

    private var api: KubernetesAPI { release.api }
    private var recordName: String { release.name + "-restores" }
    private var workerName: String { release.name + "-volume" }

    init(_ release: ChartRelease) throws(CommandExit) {
        self.release = release
        let text = release.call.string("pod-templates")
        templates = try? JSONValue(parsing: Bytes(text))
        if templates == nil, !text.isEmpty { throw badArguments("--pod-templates is not JSON") }
        patience = Patience(release.call)
    }

    /// - Returns: whether the cluster was restored. Its pods are then stopped, and Helm starts them.
    mutating func run(_ request: RestoreRequest?) async throws -> Bool {
        let (release, recordName) = (release, recordName)
        let stored = try await patience.retrying("Reading the record of restores") { try await release.api.get(.configMap, recordName) }
        guard let record = RestoreRecord(data: stored?["data"]) else {
            throw CommandExit(ExitCode.error, "the key `unfinished` or `stopped` of the ConfigMap \(recordName) is malformed")
        }
        self.record = record
        // A hook that was ended may have left it, and it would keep a volume from its member.
        try await removeWorker()
        if request == nil, record.unfinished == nil { return try await skip(nil) }
        while true {
            let state = try await patience.retrying("Reading the state") { try await release.probed(asksCommit: request?.survivor != nil) }
            switch (RestoreDecision(request, record, state), request) {
            case (.refuse(let reason), _):
                if record.unfinished == nil { await startAgain() }
                throw CommandExit(ExitCode.error, reason)
            case (.wait(let reason), _): try await patience.attempt("Waiting for \(reason)")
            case (.begin, let request?):
                guard let unfinished = try await build(request, state) else { return try await skip(request) }
                try await finish(unfinished)
                return true
            case (.resume(let unfinished), _):
                try await stop(state)
                try await finish(unfinished)
                return true
            case (.withdraw, let request?):
                Terminal.out("A rollback never restores, so \(request.value)=\(request.id) is withdrawn.\n")
                self.record.withdrawn.insert(request.key)
                try await saveRecord()
                return try await skip(nil)
            case (.skip, _), (.begin, nil), (.withdraw, nil): return try await skip(request)
            }
        }
    }

    private mutating func skip(_ request: RestoreRequest?) async throws -> Bool {
        if let request { Terminal.out("\(request.value)=\(request.id) is done already.\n") }
        guard record.isPending || record.stopped != nil else { return false }
        record.isPending = false
        record.stopped = record.stopped ?? [:]
        try await saveRecord()
        // A pod reads the record only at its start.
        try await patience.retrying("Restarting the pods that wait") { [release] in
            for place in try await release.probed().voters.places {
                guard let pod = place.pod, !pod.isMarkedReady, !pod.answer.hasQuorum else { continue }
                try await release.api.delete(.pod, place.name, uid: pod.uid)
            }
        }
        await startAgain()
        return false
    }

    /// - Returns: nil if a volume shows that the restore is done.
    private mutating func build(_ request: RestoreRequest, _ state: ReleaseState) async throws -> RestoreRecord.Unfinished? {
        let unfinished = RestoreRecord.Unfinished(
            key: request.key, ordinal: request.ordinal, token: paddedHexadecimal(.random(in: 0...(.max))))
        let place = state.voters.places[request.ordinal]
        // If a quota or a policy forbids the record, that shows before any pod is stopped.
        record.isPending = true
        record.repeated = record.done.remove(request.key)
        let running = state.groups.map { ($0.name, $0.replicas ?? 0) }.filter { $1 > 0 }
        record.stopped = (record.stopped ?? [:]).merging(running) { $1 }
        try await saveRecord()
        do {
            try await stop(state)
            if try await isOnAVolume(request) {
                record.done.insert(request.key)
                try await saveRecord()
                return nil
            }
            try await createClaim(of: place)
            try await work("restore", on: place, token: unfinished.token, "Building the new data on \(place.claimName)")
        } catch {
            guard record.unfinished == nil else { throw error }
            await startAgain()
            if request.survivor == nil {
                Terminal.out("If the error names a flag such as --history or --revision, set restore.history or restore.revision.\n")
            }
            throw CommandExit(error).wrapped { "no data were changed: \($0)" }
        }
        record.unfinished = unfinished
        try await saveRecord()
        return unfinished
    }

    private mutating func isOnAVolume(_ request: RestoreRequest) async throws -> Bool {
        guard release.call.bool("check-volumes") else { return false }
        let state: ReleaseState = try await patience.retrying("Reading the state") { [release] in try await release.objects() }
        for place in state.places where place.claim != nil {
            let step: String = "Looking for \(request.value)=\(request.id) on \(place.claimName)"
            guard try await work("check", on: place, token: record.unfinished?.token ?? "", step) == .foundRecord else { continue }
            guard let other = record.unfinished else { return true }
            throw CommandExit(ExitCode.error, "\(request.key) is done already, and \(other.key) was interrupted. Choose a new ID")
        }
        return false
    }

    /// Starts the pods that this hook or a killed one has stopped.
    private mutating func startAgain() async {
        guard let stopped = record.stopped else { return }
        patience.forgive()
        do {
            for (name, replicas) in stopped.sorted(by: <) {
                try await patience.retrying("Starting \(name) again") { [release] in
                    // Somebody may have scaled or uninstalled it since.
                    if try await release.replicas(of: name) == 0 { try await release.scale(name, to: replicas) }
                }
            }
            record.stopped = nil
            try await saveRecord()
        } catch {
            Terminal.out("Pods may stay stopped until the next upgrade: \(CommandExit(error).text)\n")
        }
    }

    private mutating func finish(_ unfinished: RestoreRecord.Unfinished) async throws {
        let release = release
        let state = try await patience.retrying("Reading the state") { try await release.objects() }
        let first = state.voters.places[unfinished.ordinal]
        for place in state.places where place.name != first.name && place.claim?.isTerminating == false {
            try await work("switch", on: place, token: "", "Setting the data of \(place.claimName) aside")
        }
        try await work("switch", on: first, token: unfinished.token, "Switching \(first.claimName) to the new data")
        record.done.insert(unfinished.key)
        (record.unfinished, record.isPending) = (nil, false)
        record.stopped = nil
        try await saveRecord()
        Terminal.out("\(first.name) is a cluster of one now. The other pods will join it.\n")
        Terminal.out("Helm starts them all. If it has stopped waiting, run the same upgrade again.\n")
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

    @discardableResult
    private mutating func work(_ job: String, on place: ReleaseState.Place, token: String, _ step: String) async throws -> VolumeWorker {
        guard let template = templates?[job] else { throw badArguments("--pod-templates has no template for the \(job) pod") }
        let (api, name) = (api, workerName)
        try await removeWorker()
        Terminal.out(step + ".\n")
        try await patience.retrying(step) {
            guard try await api.get(.pod, name) == nil else { return }
            try await api.create(.pod, VolumeWorker.pod(from: template, name: name, place: place, token: token))
        }
        let outcome: Result<VolumeWorker, any Error>
        do { outcome = .success(try await awaitWorker(on: place)) } catch { outcome = .failure(error) }
        try await removeWorker()
        return try outcome.get()
    }

    private mutating func awaitWorker(on place: ReleaseState.Place) async throws -> VolumeWorker {
        let (api, name) = (api, workerName)
        while true {
            switch VolumeWorker(try await patience.retrying("Reading the pod \(name)") { try await api.get(.pod, name) }) {
            case .succeeded: return .succeeded
            case .foundRecord: return .foundRecord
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
