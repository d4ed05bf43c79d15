// Decides whether a hook of the Helm chart restores the cluster, from a backup or from a survivor's volume.
//
// The values of a release keep asking for a restore after it is done. A ConfigMap therefore records each one, outside Helm's history.
// The volumes record it, too, because they can outlive the ConfigMap: see `MemberDirectory.take`.

import EtcdBase

struct RestoreRequest: Equatable {
    let id: String
    /// The ordinal of the pod whose data are recovered; nil for a backup, which is restored into the first pod.
    var survivor: Int?
    /// Whether the values are those of an earlier revision. Nobody has asked for the restore now, and it may have been refused then.
    var isRollback: Bool = false

    var ordinal: Int { survivor ?? 0 }
    /// The name of the value, for messages.
    var value: String { survivor == nil ? "restore.id" : "recovery.id" }
    /// The key in the record.
    var key: String { "\(survivor == nil ? "restore" : "recovery").\(id)" }
}

/// The contents of the ConfigMap.
struct RestoreRecord: Equatable {
    /// A restore whose new data are complete, and which may have set the data of some volumes aside.
    struct Unfinished: Equatable {
        let key: String
        let ordinal: Int
        /// The token of the new cluster, and the name of the folder with its data.
        let token: String
    }

    var done: Set<String> = []
    /// Restores that a rollback has put back into the values, although they were never done.
    var withdrawn: Set<String> = []
    var unfinished: Unfinished?
    /// Whether a restore was begun, and has neither ended nor left the values. Pods read this as their `--auto-restore`, so that they do
    /// not restore the newest state in place of the wanted one.
    var isPending: Bool = false
    /// The replicas of the StatefulSets that a hook has stopped, by their names. Nil unless a hook still has to start pods.
    var stopped: [String: Int]?
    /// A restore that was done on volumes which are gone, and has begun again.
    var repeated: String?

    var json: JSONValue {
        let note = unfinished.map { JSONValue.string("\($0.key) \($0.ordinal) \($0.token)") } ?? .null
        let state: [JSONValue.Member] = [
            .init(key: "unfinished", value: note), .init(key: "auto-restore", value: isPending ? .string("false") : .null),
            .init(key: "stopped", value: stopped.map { .string($0.map { "\($0)=\($1)" }.sorted().joined(separator: " ")) } ?? .null),
        ]
        let ended: [JSONValue.Member] = done.union(withdrawn).sorted().map {
            .init(key: $0, value: .string(done.contains($0) ? "done" : "withdrawn"))
        }
        let undone: [JSONValue.Member] = repeated.flatMap { done.contains($0) ? nil : [.init(key: $0, value: .null)] } ?? []
        return .object(ended + undone + state)
    }
}

extension RestoreRecord {
    /// - Parameter data: the field `data` of the ConfigMap. Returns nil if it is malformed.
    init?(data: JSONValue?) {
        done = Set((data?.members ?? []).filter { $0.value.string == "done" }.map(\.key))
        withdrawn = Set((data?.members ?? []).filter { $0.value.string == "withdrawn" }.map(\.key))
        isPending = data?["auto-restore"]?.string != nil
        if let pairs = data?["stopped"]?.string?.split(separator: " ").map({ $0.split(separator: "=") }) {
            stopped = [:]
            for pair in pairs {
                guard pair.count == 2, let count = Int(pair[1]), count >= 0 else { return nil }
                stopped?[String(pair[0])] = count
            }
        }
        guard let words = data?["unfinished"]?.string?.split(separator: " ").map(String.init) else { return }
        guard words.count == 3, let ordinal = Int(words[1]), (0..<ReleaseState.Group.placesMax).contains(ordinal) else { return nil }
        unfinished = Unfinished(key: words[0], ordinal: ordinal, token: words[2])
    }
}

enum RestoreDecision: Equatable {
    /// No restore is asked for, or it is done.
    case skip
    /// A rollback goes ahead without the restore. To refuse it would leave Helm with a pending release, which blocks every upgrade.
    case withdraw
    case refuse(String)
    case wait(String)
    case begin
    case resume(RestoreRecord.Unfinished)

    init(_ request: RestoreRequest?, _ record: RestoreRecord, _ state: ReleaseState) {
        let hasVolumes = state.places.contains { $0.claim != nil }
        // A release that is installed anew after the deletion of all volumes must not start empty because of an old record.
        let isNew = !hasVolumes && state.voters.replicas == nil
        guard let request, isNew || !record.done.contains(request.key) || record.unfinished?.key == request.key else {
            self = record.unfinished.map(Self.interrupted) ?? .skip
            return
        }
        if request.isRollback {
            self = record.unfinished.map(Self.interrupted) ?? .withdraw
        } else if record.withdrawn.contains(request.key) {
            // `helm upgrade --reuse-values` would otherwise restore as soon as no quorum answers.
            self = .refuse("\(request.value)=\(request.id) has come back with a rollback. Clear it, or choose a new ID to restore")
        } else if let place = state.places.first(where: { $0.pod?.answer.hasQuorum == true }) {
            self = .refuse(
                "\(request.value)=\(request.id) is refused, because a quorum answers at \(place.name). If the value is left from earlier, "
                    + "clear it. To give up the running cluster, stop it first: "
                    + "kubectl --namespace=\(state.namespace) scale statefulset \(state.voters.name) --replicas=0")
        } else if let place = state.places.first(where: { $0.pod?.isMarkedReady == true && $0.pod?.isTerminating == false }) {
            // The hook may be cut off from a cluster that works.
            self = .wait("Kubernetes to confirm that \(place.name) is not ready")
        } else if let unfinished = record.unfinished, unfinished.key == request.key, unfinished.ordinal == request.ordinal,
            state.voters.places[unfinished.ordinal].claim != nil
        {
            self = .resume(unfinished)
        } else {
            self = request.survivor.flatMap { Self.objection(to: $0, state.voters) }.map { .refuse($0) } ?? .begin
        }
    }

    /// Some volumes lack their data, and a later repetition would replace what the cluster has written since.
    private static func interrupted(_ restore: RestoreRecord.Unfinished) -> Self {
        let survivor = restore.key.hasPrefix("recovery.") ? " (recovery.survivor=\(restore.ordinal))" : ""
        return .refuse(
            "\(restore.key) was interrupted. Repeat it with the same values\(survivor), or with a new ID. If Helm then reports another "
                + "operation in progress, see Documentation/Operations/Helm.md#failures")
    }

    private static func objection(to ordinal: Int, _ voters: ReleaseState.Group) -> String? {
        let survivor = voters.places[ordinal]
        guard survivor.claim?.isTerminating == false else {
            return "recovery.survivor=\(ordinal) has no volume: the claim \(survivor.claimName) is missing or being deleted"
        }
        let known = voters.places.compactMap { place in place.pod?.commit.map { (place: place, commit: $0) } }
        guard let best = known.max(by: { $0.commit < $1.commit }), let own = survivor.pod?.commit, own < best.commit else { return nil }
        return "\(best.place.name) has committed entries up to \(best.commit), and \(survivor.name) only up to \(own). "
            + "Set recovery.survivor=\(best.place.ordinal)"
    }
}
