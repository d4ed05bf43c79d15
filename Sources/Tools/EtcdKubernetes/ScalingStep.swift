// Decides what must happen before Helm may apply new numbers of pods.
//
// Helm itself adds pods, which join by themselves. The hook takes pods away, one at a time, and deletes the volumes of removed members,
// which would otherwise stay out. Each step follows from the present state alone, so the hook can be repeated after any interruption.
//
// A volume is deleted only if a quorum has confirmed that its pod is not a member, and if that cannot change any more: the pod is gone,
// or says itself that it was removed.

enum ScalingStep: Equatable {
    case done
    /// The text says for what.
    case wait(String)
    case moveLeader(from: String, to: String, id: UInt64)
    case removeMember(String, id: UInt64)
    case scale(String, to: Int)
    case deleteClaim(String, uid: String)
    case deletePod(String, uid: String)

    init(_ state: ReleaseState) {
        // Without its StatefulSet, nobody can tell what the volumes hold.
        let groups = state.groups.filter { $0.replicas != nil }
        if let failure = state.membersFailure {
            self = Self.withoutQuorum(state.voters, groups, failure)
        } else {
            self = groups.compactMap(Self.renewal).first ?? groups.compactMap { Self.shrinking($0, state.voters) }.first ?? .done
        }
    }

    /// An upgrade that takes no pod away goes ahead, because it may be the repair.
    private static func withoutQuorum(_ voters: ReleaseState.Group, _ groups: [ReleaseState.Group], _ failure: String) -> Self {
        guard let leaving = groups.flatMap(\.leaving).last else { return .done }
        // The quorum may need a pod that has joined just before it was stopped, or that `kubectl scale` has taken away.
        if let replicas = voters.replicas, let last = voters.places.last(where: { $0.claim?.isTerminating == false }),
            last.ordinal >= replicas
        {
            return .scale(voters.name, to: last.ordinal + 1)
        }
        return .wait("the list of members, before \(leaving.name) and its volume can go: \(failure)")
    }

    /// Gives a new volume to a pod that shall run and whose member was removed.
    private static func renewal(_ group: ReleaseState.Group) -> Self? {
        for place in group.staying where place.member == nil {
            guard let claim = place.claim else { continue }
            if place.ordinal >= group.replicas ?? 0 {
                return deletion(place)
            } else if let pod = place.pod, pod.answer.isRemoved {
                if !claim.isTerminating { return .deleteClaim(place.claimName, uid: claim.uid) }
                return pod.isTerminating ? .wait("the end of pod \(place.name)") : .deletePod(place.name, uid: pod.uid)
            }
        }
        return nil
    }

    private static func shrinking(_ group: ReleaseState.Group, _ voters: ReleaseState.Group) -> Self? {
        guard let place = group.leaving.last, let replicas = group.replicas else { return nil }
        if let member = place.member {
            return member.isLearner ? .removeMember(place.name, id: member.id) : removal(ofVoter: place, member, voters)
        }
        guard place.ordinal < replicas else { return deletion(place) }
        return .scale(group.name, to: place.ordinal)
    }

    private static func removal(ofVoter place: ReleaseState.Place, _ member: ReleaseState.Member, _ voters: ReleaseState.Group) -> Self {
        if voters.replicas ?? 0 < voters.wanted { return .scale(voters.name, to: voters.wanted) }
        if let weak = voters.staying.first(where: { !$0.isReadyVoter }) {
            return .wait("\(weak.name), which stays, to be a ready voter before \(place.name) is removed")
        }
        // If those that remain had no quorum, a voter that is down must go first.
        let others = voters.places.filter { $0.isVoter && $0.name != place.name }
        if others.count(where: \.isReadyVoter) <= others.count / 2, let down = others.last(where: { !$0.isReadyVoter }),
            let id = down.member?.id
        {
            return .removeMember(down.name, id: id)
        }
        if member.isLeader, let successor = voters.staying.first, let id = successor.member?.id {
            return .moveLeader(from: place.name, to: successor.name, id: id)
        }
        return .removeMember(place.name, id: member.id)
    }

    /// Deletes the volume of a place that the StatefulSet has given up, and that has no member.
    private static func deletion(_ place: ReleaseState.Place) -> Self {
        if place.pod != nil { return .wait("the end of pod \(place.name)") }
        guard let claim = place.claim, !claim.isTerminating else { return .wait("the deletion of the claim \(place.claimName)") }
        return .deleteClaim(place.claimName, uid: claim.uid)
    }

    var text: String {
        switch self {
        case .done: "Helm can apply the release"
        case .wait(let reason): "Waiting for \(reason)"
        case .moveLeader(let from, let to, _): "Moving leadership from \(from) to \(to)"
        case .removeMember(let name, _): "Removing the member \(name)"
        case .scale(let name, let count): "Scaling the StatefulSet \(name) to \(count)"
        case .deleteClaim(let name, _): "Deleting the claim \(name), which belongs to no member"
        case .deletePod(let name, _): "Deleting the pod \(name), so that it joins with a new volume"
        }
    }
}
