// What a hook of the Helm chart knows of its release: the objects in Kubernetes, what the pods say, and the cluster's members.

import EtcdBase
import EtcdCondition
import EtcdMessages

struct ReleaseState {
    /// One ordinal of a StatefulSet.
    struct Place: Equatable {
        /// The name of the pod, and of its member.
        let name: String
        let ordinal: Int
        var pod: Pod?
        var claim: Claim?
        var member: Member?

        /// The StatefulSets of the chart call their template of claims `data`.
        var claimName: String { "data-" + name }
        var isEmpty: Bool { pod == nil && claim == nil && member == nil }
        var isVoter: Bool { member?.isLearner == false }
        var isReadyVoter: Bool { isVoter && pod?.answer.isReady == true && pod?.isTerminating == false }
    }

    struct Pod: Equatable {
        var uid = ""
        var address: String?
        var isTerminating = false
        /// Whether the kubelet takes the pod for ready.
        var isMarkedReady = false
        /// The hash of the template from which it was made.
        var template: String?
        var answer = ReadinessAnswer()
        /// The index up to which the member knows its log to be committed. Only a recovery asks for it.
        var commit: UInt64?
    }

    struct Claim: Equatable {
        var uid = ""
        var isTerminating = false
    }

    struct Member: Equatable {
        var id: UInt64
        var isLearner = false
        var isLeader = false
    }

    /// A StatefulSet, with a place for each ordinal that it may have.
    struct Group {
        let name: String
        /// The number of pods that the values ask for.
        let wanted: Int
        /// Nil if the StatefulSet does not exist.
        var replicas: Int?
        var places: [Place]

        /// The chart's schema allows no more members, and no more read replicas.
        static let placesMax = 32

        init(name: String, wanted: Int) {
            self.name = name
            self.wanted = wanted
            places = (0..<Self.placesMax).map { Place(name: "\(name)-\($0)", ordinal: $0) }
        }

        var staying: [Place] { places.filter { $0.ordinal < wanted } }
        var leaving: [Place] { places.filter { $0.ordinal >= wanted && (!$0.isEmpty || $0.ordinal < replicas ?? 0) } }
    }

    var namespace: String = "default"
    var voters: Group
    var readReplicas: Group
    /// Why the members are unknown; nil if a quorum has confirmed them, after the pods and claims were read.
    var membersFailure: String? = "no quorum answers"

    /// - Parameter name: the name of the members' StatefulSet.
    init(name: String, members: Int, readReplicas: Int) {
        voters = Group(name: name, wanted: members)
        self.readReplicas = Group(name: name + "-replica", wanted: readReplicas)
    }

    var groups: [Group] { [readReplicas, voters] }
    var places: [Place] { voters.places + readReplicas.places }

    mutating func update(_ change: (inout Place) -> Void) {
        for index in voters.places.indices { change(&voters.places[index]) }
        for index in readReplicas.places.indices { change(&readReplicas.places[index]) }
    }

    /// Takes the objects that belong to the release from lists of the API.
    mutating func note(claims: [JSONValue], pods: [JSONValue]) {
        update { place in
            place.claim = claims.first { $0.objectName == place.claimName }.map { Claim(uid: $0.uid, isTerminating: $0.isTerminating) }
            place.pod = pods.first { $0.objectName == place.name }.map { pod in
                let ready = pod["status"]?["conditions"]?.array?.first { $0["type"]?.string == "Ready" }
                return Pod(
                    uid: pod.uid, address: pod["status"]?["podIP"]?.string, isTerminating: pod.isTerminating,
                    isMarkedReady: ready?["status"]?.string == "True",
                    template: pod["metadata"]?["annotations"]?["swift-etcd/template"]?.string)
            }
        }
    }

    /// Members are matched by their peer URLs, because one that has not started has no name.
    /// - Parameter domain: the domain of the pods' host names.
    mutating func note(members: [Etcdserverpb_Member], leader: UInt64, domain: String) {
        membersFailure = nil
        update { place in
            let url = "https://\(place.name).\(domain):\(ChartPort.peer)"
            place.member = members.first { $0.peerUrls.contains(url) }.map {
                Member(id: $0.id, isLearner: $0.isLearner, isLeader: $0.id == leader)
            }
        }
    }
}

/// The ports of the chart's pods.
enum ChartPort {
    static let client = 2379, peer = 2380, metrics = 2381
}

/// What a pod says at `/readyz?verbose`, which needs no credentials. All is false for a pod that does not answer.
struct ReadinessAnswer: Equatable {
    var isReady = false
    var hasQuorum = false
    var isRemoved = false
}

extension ReadinessAnswer {
    /// - Parameter code: that of a member that waits.
    init(status: Int, text: String, code: String? = nil) {
        isReady = status == 200
        hasQuorum = text.contains("[+]linearizable_read ok")
        isRemoved = code == Finding.Code.memberRemoved.rawValue
    }
}

/// The metadata of an object of Kubernetes.
extension JSONValue {
    var objectName: String? { self["metadata"]?["name"]?.string }
    var uid: String { self["metadata"]?["uid"]?.string ?? "" }

    /// An element of `ownerReferences`.
    static func owner(_ kind: String, apiVersion: String, name: String, uid: String) -> JSONValue {
        .object(["apiVersion": .string(apiVersion), "kind": .string(kind), "name": .string(name), "uid": .string(uid)])
    }

    var isTerminating: Bool { self["metadata"]?["deletionTimestamp"]?.string != nil }

    /// This object with another value at a path of keys. Missing objects on the way are created.
    func setting(_ path: ArraySlice<String>, to value: JSONValue) -> JSONValue {
        guard let key = path.first else { return value }
        let inner = (self[key] ?? .null).setting(path.dropFirst(), to: value)
        return .object((members ?? []).filter { $0.key != key } + [Member(key: key, value: inner)])
    }
}
