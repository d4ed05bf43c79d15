// Decides whether the cluster bears the rolling restart that an upgrade begins.
//
// Kubernetes replaces the pods from the last to the first, and waits for each. It does not look at those that it has not reached. So a
// missing member is harmless, and may be mended, if it comes before the ready ones.

enum RollDecision: Equatable {
    case go
    case wait(String)
    case refuse(String)

    private static let force: String = "--set allowQuorumLoss=true"
    private static let skip: String = " (\(force) skips this)"

    /// - Parameter template: identifies the members' pods after the upgrade.
    init(_ state: ReleaseState, template: String) {
        self = .go
        let places = state.voters.staying
        // Fewer than three bear no restart anyway, and without a quorum the upgrade may be the repair.
        guard let replicas = state.voters.replicas, places.count >= 3 else { return }
        guard places.contains(where: \.isInQuorum) else {
            if Self.isRisky(byKubelets: state, template) { self = .wait("an answer of the ready pods, as another one is down\(Self.skip)") }
            return
        }
        for next in places.reversed() where next.isInQuorum && next.pod?.answer.isReady == true && next.pod?.template != template {
            let absent = places[..<next.ordinal].filter { !$0.isInQuorum }
            let joining = absent.filter { state.membersFailure == nil ? !$0.isVoter : $0.ordinal >= replicas }
            let left = places.count - absent.count - 1
            guard left <= (places.count - joining.count) / 2 else { continue }
            let down = absent.filter { !joining.contains($0) && ($0.pod?.isMarkedReady != true || $0.pod?.isTerminating == true) }
            let names = (down.isEmpty ? absent : down).map(\.name).joined(separator: " and ")
            // The pods below a broken one still have the template that worked. Going back to it is a rollback.
            let isReturn = places[..<(down.first?.ordinal ?? 0)].contains { $0.isInQuorum && $0.pod?.template == template }
            if isReturn, down.allSatisfy({ $0.pod?.template != template }) { return }
            if down.isEmpty {
                // They are joining, or only the hook cannot reach them.
                self = .wait("\(names) to answer as a voter, because \(next.name) is about to restart\(Self.skip)")
            } else {
                self = .refuse(
                    "this upgrade would restart \(next.name), and without \(names) the cluster would then have no quorum. Wait until all "
                        + "pods are ready, or see why they are not: kubectl --namespace=\(state.namespace) describe pod \(down[0].name)\n"
                        + "If only this upgrade can repair the pods, accept an interruption with \(Self.force)")
            }
            return
        }
    }

    /// The hook may be cut off from a cluster that works.
    private static func isRisky(byKubelets state: ReleaseState, _ template: String) -> Bool {
        var assumed = state
        assumed.update { if $0.pod?.isMarkedReady == true { $0.pod?.answer = ReadinessAnswer(isReady: true, hasQuorum: true) } }
        return assumed.voters.staying.contains(where: \.isInQuorum) && RollDecision(assumed, template: template) != .go
    }
}

extension ReleaseState.Place {
    fileprivate var isInQuorum: Bool { pod?.answer.hasQuorum == true && pod?.isTerminating == false && member?.isLearner != true }
}
