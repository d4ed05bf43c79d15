import EtcdBase
import EtcdCondition
import EtcdDataDirectory
import EtcdFileIO
import EtcdMessages
import EtcdRestore
import EtcdSimulatedDisk
import SwiftProtobuf
import Testing

@testable import EtcdKubernetes

extension ReleaseState {
    /// A healthy release, whose values ask for other numbers. The ID of a member is its ordinal plus 1, or plus 101 for a read replica.
    fileprivate init(running: Int, wanted: Int, replicas: (running: Int, wanted: Int) = (0, 0), leader: Int = 0) {
        self.init(name: "e", members: wanted, readReplicas: replicas.wanted)
        membersFailure = nil
        voters.replicas = running
        readReplicas.replicas = replicas.running > 0 ? replicas.running : nil
        for ordinal in 0..<running { voters.places[ordinal].run(Member(id: UInt64(ordinal + 1), isLeader: ordinal == leader)) }
        for ordinal in 0..<replicas.running { readReplicas.places[ordinal].run(Member(id: UInt64(ordinal + 101), isLearner: true)) }
    }

    fileprivate mutating func loseQuorum() {
        membersFailure = "no quorum answers"
        update { place in
            place.member = nil
            place.pod?.answer = ReadinessAnswer()
            place.pod?.isMarkedReady = false
        }
    }

    /// Carries out the steps as Kubernetes and the cluster would, until the hook is done or waits.
    fileprivate mutating func settle() -> [ScalingStep] {
        var steps: [ScalingStep] = []
        while steps.count < 100 {
            let step = ScalingStep(self)
            steps.append(step)
            switch step {
            case .done, .wait: return steps
            case .moveLeader(_, let name, _): update { place in place.member?.isLeader = [name].contains(place.name) }
            case .removeMember(let name, _): update { if $0.name == name { $0.member = nil } }
            case .deleteClaim(let name, _): update { if $0.claimName == name { $0.claim = nil } }
            case .deletePod(let name, _): update { if $0.name == name { $0.pod = nil } }
            case .scale(let name, let count):
                if name == voters.name { voters.replicas = count } else { readReplicas.replicas = count }
                update { if $0.name == "\(name)-\($0.ordinal)", $0.ordinal >= count { $0.pod = nil } }
            }
        }
        return steps
    }
}

extension ReleaseState.Place {
    fileprivate mutating func run(_ member: ReleaseState.Member) {
        pod = .init(uid: "p", isMarkedReady: true, answer: ReadinessAnswer(isReady: true, hasQuorum: true))
        claim = .init(uid: "c")
        self.member = member
    }
}

private func json(_ text: String) throws -> JSONValue { try JSONValue(parsing: Bytes(text)) }

@Suite("The chart's scaling")
struct ScalingStepTests {
    @Test("pods go one at a time: member, replicas, volume; leadership moves first")
    func shrinking() {
        var state = ReleaseState(running: 3, wanted: 1, leader: 1)
        #expect(
            state.settle() == [
                .removeMember("e-2", id: 3), .scale("e", to: 2), .deleteClaim("data-e-2", uid: "c"),
                .moveLeader(from: "e-1", to: "e-0", id: 1), .removeMember("e-1", id: 2), .scale("e", to: 1),
                .deleteClaim("data-e-1", uid: "c"), .done,
            ])
    }

    @Test("growing and an unchanged size need no step", arguments: [3, 5])
    func growing(wanted: Int) { #expect(ScalingStep(ReleaseState(running: 3, wanted: wanted)) == .done) }

    @Test("read replicas go in the same way, also while a voter is down")
    func readReplicas() {
        var state = ReleaseState(running: 3, wanted: 3, replicas: (2, 1))
        state.voters.places[1].pod = nil
        #expect(
            state.settle() == [
                .removeMember("e-replica-1", id: 102), .scale("e-replica", to: 1), .deleteClaim("data-e-replica-1", uid: "c"), .done,
            ])
    }

    @Test("no voter is removed while one that stays is down, a learner, or about to stop")
    func weakSurvivor() {
        let faults: [(inout ReleaseState.Place) -> Void] = [
            { $0.pod = nil }, { $0.member?.isLearner = true }, { $0.member = nil }, { $0.pod?.isTerminating = true },
        ]
        for fault in faults {
            var state = ReleaseState(running: 3, wanted: 1)
            fault(&state.voters.places[0])
            #expect(ScalingStep(state) == .wait("e-0, which stays, to be a ready voter before e-2 is removed"))
        }
    }

    @Test("the voters that remain always have a quorum, whichever of the others are down", arguments: 0..<16)
    func quorum(down: Int) {
        guard down.nonzeroBitCount <= 2 else { return }
        var state = ReleaseState(running: 5, wanted: 1)
        for bit in 0..<4 where down & (1 << bit) != 0 { state.voters.places[bit + 1].pod?.answer = ReadinessAnswer() }
        var voters = state.voters.places.filter(\.isVoter)
        let steps = state.settle()
        for case .removeMember(let name, _) in steps {
            voters.removeAll { $0.name == name }
            #expect(voters.count(where: \.isReadyVoter) > voters.count / 2, "\(steps)")
        }
        #expect(steps.last == .done && voters.map(\.name) == ["e-0"])
    }

    @Test("a volume stays while its pod exists, and while a member that has joined meanwhile is listed")
    func lateJoin() {
        var state = ReleaseState(running: 4, wanted: 3)
        state.voters.replicas = 3
        state.voters.places[3].member = nil
        #expect(ScalingStep(state) == .wait("the end of pod e-3"))
        state.voters.places[3].pod = nil
        state.voters.places[3].member = .init(id: 9)
        #expect(state.settle() == [.removeMember("e-3", id: 9), .deleteClaim("data-e-3", uid: "c"), .done])
        state.voters.places[3].claim = .init(isTerminating: true)
        #expect(ScalingStep(state) == .wait("the deletion of the claim data-e-3"))
    }

    @Test("without a quorum nothing is deleted, stopped pods come back, and only shrinking waits")
    func noQuorum() {
        var state = ReleaseState(running: 3, wanted: 1)
        state.loseQuorum()
        state.voters.replicas = 1
        #expect(state.settle() == [.scale("e", to: 3), .wait("the list of members, before e-2 and its volume can go: no quorum answers")])
        state = ReleaseState(running: 3, wanted: 3)
        state.loseQuorum()
        state.voters.replicas = 1
        #expect(ScalingStep(state) == .done)
    }

    @Test("growing deletes the volumes of removed members, and keeps those of members that were only stopped")
    func oldVolumes() {
        var state = ReleaseState(running: 5, wanted: 5)
        state.voters.replicas = 3
        for ordinal in 3...4 { state.voters.places[ordinal].pod = nil }
        state.voters.places[4].member = nil
        #expect(state.settle() == [.deleteClaim("data-e-4", uid: "c"), .done])
    }

    @Test("a running pod loses its volume only if it says that it was removed, and the quorum agrees")
    func removedPod() {
        var state = ReleaseState(running: 3, wanted: 3)
        state.voters.places[2].pod?.answer = ReadinessAnswer(status: 503, text: "", code: "member-removed")
        #expect(ScalingStep(state) == .done)
        state.voters.places[2].member = nil
        #expect(ScalingStep(state) == .deleteClaim("data-e-2", uid: "c"))
        state.voters.places[2].claim?.isTerminating = true
        #expect(ScalingStep(state) == .deletePod("e-2", uid: "p"))
        state.voters.places[2].pod?.answer = ReadinessAnswer()
        #expect(ScalingStep(state) == .done)
    }

    @Test("objects and members are matched by their whole names")
    func matching() throws {
        var state = ReleaseState(name: "e", members: 3, readReplicas: 0)
        let pod = #"{"metadata":{"name":"e-1","uid":"p"},"status":{"podIP":"a","conditions":[{"type":"Ready","status":"True"}]}}"#
        let claims = [#"{"metadata":{"name":"data-e-1","uid":"c","deletionTimestamp":"t"}}"#, #"{"metadata":{"name":"data-e-1-0"}}"#]
        state.note(claims: try claims.map(json), pods: [try json(pod)])
        let members = [(7, "https://e-1.d:2380"), (8, "https://e-2.other:2380")].map { id, url in
            Etcdserverpb_Member.with { ($0.id, $0.peerUrls) = (UInt64(id), [url]) }
        }
        state.note(members: members, leader: 7, domain: "d")
        let expected = ReleaseState.Place(
            name: "e-1", ordinal: 1, pod: .init(uid: "p", address: "a", isMarkedReady: true), claim: .init(uid: "c", isTerminating: true),
            member: .init(id: 7, isLeader: true))
        #expect(state.places.filter { !$0.isEmpty } == [expected])
    }
}

@Suite("The chart's rolling upgrade")
struct RollDecisionTests {
    private func verdict(_ state: ReleaseState) -> String { String("\(RollDecision(state, template: "new"))".prefix { $0 != "(" }) }

    @Test(
        "it is refused if it reaches a needed pod before the missing ones",
        arguments: [
            (1, [], "go"), (2, [], "go"), (3, [], "go"), (3, [2], "go"), (3, [1], "refuse"), (3, [0], "refuse"), (4, [0], "refuse"),
            (5, [0], "go"), (5, [0, 4], "go"), (5, [0, 3], "refuse"), (3, [0, 1, 2], "go"),
        ] as [(Int, [Int], String)])
    func missing(members: Int, down: [Int], expected: String) {
        var state = ReleaseState(running: members, wanted: members)
        for ordinal in down { state.voters.places[ordinal].pod = .init() }
        #expect(verdict(state) == expected)
        state.membersFailure = "wrong password"
        state.update { $0.member = nil }
        #expect(verdict(state) == expected)
    }

    @Test("pods that keep their template do not count, and neither do those that Helm adds")
    func unchanged() {
        #expect(verdict(ReleaseState(running: 1, wanted: 3)) == "go")
        var state = ReleaseState(running: 3, wanted: 3)
        state.voters.places[1].pod = nil
        state.voters.places[2].pod?.template = "new"
        #expect(verdict(state) == "go")
    }

    @Test("a roll that has broken a pod can be taken back")
    func mending() {
        var state = ReleaseState(running: 3, wanted: 3)
        state.voters.places[0].pod?.template = "new"
        state.voters.places[1].pod = .init(template: "broken")
        #expect(verdict(state) == "go")
        state.voters.places[1].pod?.template = "new"
        #expect(verdict(state) == "refuse")
    }

    @Test("a hook that reaches no pod believes the kubelets")
    func cutOff() {
        var state = ReleaseState(running: 3, wanted: 3)
        state.loseQuorum()
        state.update { $0.pod?.isMarkedReady = true }
        #expect(verdict(state) == "go")
        state.voters.places[0].pod = nil
        #expect(verdict(state) == "wait")
    }

    @Test("it waits for a member that joins, or that Kubernetes takes for ready")
    func waiting() {
        var state = ReleaseState(running: 3, wanted: 3)
        state.voters.places[0].pod?.answer = ReadinessAnswer()
        #expect(verdict(state) == "wait")
        state.voters.places[0].pod = nil
        state.voters.places[0].member = nil
        #expect(verdict(state) == "wait")
    }
}

@Suite("The chart's restore")
struct RestoreDecisionTests {
    private let request = RestoreRequest(id: "a")
    private let unfinished = RestoreRecord.Unfinished(key: "restore.a", ordinal: 0, token: "t")
    private var state = ReleaseState(running: 3, wanted: 3)

    init() { state.loseQuorum() }

    private func refusal(_ request: RestoreRequest?, _ record: RestoreRecord, _ state: ReleaseState) -> String {
        if case .refuse(let reason) = RestoreDecision(request, record, state) { reason } else { "" }
    }

    @Test("each ID restores once, also if the quorum is lost later")
    func once() {
        #expect(RestoreDecision(request, RestoreRecord(), state) == .begin)
        #expect(RestoreDecision(request, RestoreRecord(done: ["restore.a", "restore.b"]), state) == .skip)
        #expect(RestoreDecision(RestoreRequest(id: "a", survivor: 1), RestoreRecord(done: ["restore.a"]), state) == .begin)
        let empty = ReleaseState(name: "e", members: 3, readReplicas: 0)
        #expect(RestoreDecision(request, RestoreRecord(done: ["restore.a"]), empty) == .begin)
    }

    @Test("a quorum forbids it, and a pod that Kubernetes takes for ready delays it")
    func quorum() {
        var state = state
        state.voters.places[1].pod?.isMarkedReady = true
        #expect(RestoreDecision(request, RestoreRecord(), state) == .wait("Kubernetes to confirm that e-1 is not ready"))
        state.voters.places[2].pod?.answer = ReadinessAnswer(status: 503, text: "[-]data_corruption failed\n[+]linearizable_read ok\n")
        #expect(refusal(request, RestoreRecord(unfinished: unfinished), state).hasPrefix("restore.id=a is refused, because a quorum"))
    }

    @Test("an interrupted restore is resumed or replaced, and forbids every other upgrade")
    func interrupted() {
        let record = RestoreRecord(done: ["restore.old"], withdrawn: ["restore.x"], unfinished: unfinished, isPending: true)
        #expect(RestoreDecision(request, record, state) == .resume(unfinished))
        #expect(RestoreDecision(RestoreRequest(id: "b"), record, state) == .begin)
        for other in [nil, RestoreRequest(id: "old")] { #expect(refusal(other, record, state).hasPrefix("restore.a was interrupted")) }
        #expect(RestoreRecord(data: record.json) == record)
        #expect(RestoreRecord(data: .object(["unfinished": .string("restore.a 99 t")])) == nil)
    }

    @Test("a rollback neither begins nor resumes a restore, and passes one that is done")
    func rollback() {
        let request = RestoreRequest(id: "a", isRollback: true)
        #expect(RestoreDecision(request, RestoreRecord(), state) == .withdraw)
        #expect(refusal(self.request, RestoreRecord(withdrawn: ["restore.a"]), state).contains("has come back with a rollback"))
        #expect(refusal(request, RestoreRecord(unfinished: unfinished), state).hasPrefix("restore.a was interrupted"))
        #expect(RestoreDecision(request, RestoreRecord(done: ["restore.a"]), state) == .skip)
    }

    @Test("a survivor needs a volume, and no other may be known to be ahead")
    func survivor() {
        var state = state
        #expect(refusal(RestoreRequest(id: "a", survivor: 4), RestoreRecord(), state).contains("data-e-4 is missing"))
        state.voters.places[0].pod?.commit = 7
        state.voters.places[2].pod?.commit = 9
        #expect(refusal(RestoreRequest(id: "a", survivor: 0), RestoreRecord(), state).hasSuffix("Set recovery.survivor=2"))
        #expect(RestoreDecision(RestoreRequest(id: "a", survivor: 2), RestoreRecord(), state) == .begin)
    }

    @Test("the pod that works on a volume says why it has failed or not started")
    func worker() throws {
        let failed = #"{"status":{"phase":"Failed","initContainerStatuses":[{"state":{"terminated":{"exitCode":3,"message":"no\n"}}}]}}"#
        #expect(VolumeWorker(try json(failed)) == .failed("no"))
        #expect(VolumeWorker(try json(failed.replacing(":3,", with: ":64,"))) == .foundRecord)
        let pending = #"{"status":{"phase":"Pending","conditions":[{"type":"PodScheduled","reason":"Unschedulable"}]}}"#
        #expect(VolumeWorker(try json(pending)) == .pending(" (Unschedulable)"))
        #expect(VolumeWorker(try json(#"{"status":{"phase":"Pending","initContainerStatuses":[{"state":{"running":{}}}]}}"#)) == .running)
        #expect(VolumeWorker(nil) == .failed("its pod was deleted"))
    }

    private func take(_ token: String, record: String? = nil, _ disk: SimulatedDisk) throws -> [String] {
        let restored = token.isEmpty ? nil : DataDirectory("/v/r/\(token)")
        return try MemberDirectory(DataDirectory("/v/d"), disk).take(restored, record: record, needsAuthentication: false).map(\.to)
    }

    @Test("switching keeps every old copy, and can be repeated")
    func switching() throws {
        let disk = SimulatedDisk(seed: 1)
        let folders = ["/v", "/v/d", "/v/d/member", "/v/d/member/old", "/v/d/member.aside.9", "/v/r", "/v/r/t", "/v/r/t/member"]
        for path in folders + ["/v/r/t/member/new"] { try disk.createDirectory(path, mode: 0o700) }
        #expect(try take("t", disk).count == 2)
        #expect(try take("t", disk) == [])
        #expect(try disk.list("/v/r/t") == [] && disk.exists("/v/d/member/new") && disk.exists("/v/d/member.aside.10/old"))
        #expect(try MemberDirectory(DataDirectory("/v/d"), disk).read(.gate) == Gate(.restored, voters: 2))
        #expect(try take("", disk) == ["/v/d/member.aside.11"])
        #expect(throws: (any Error).self) { try take("t", disk) }
        #expect(try MemberDirectory(DataDirectory("/v/d"), disk).removeOlderCopies() == [])
    }

    @Test("whenever the power fails, a volume shows a restore as done only with its new log", arguments: ["t", ""])
    func recording(token: String) throws {
        for step in 1... {
            var disk = SimulatedDisk(seed: UInt64(step))
            for log in ["/v/d/member/wal/old.wal", "/v/r/t/member/wal/new.wal"] {
                try disk.createDirectory(log, mode: 0o700)
                for folder in sequence(first: log, next: { $0 == "/" ? nil : parentDirectory(of: $0) }) { try disk.syncDirectory(folder) }
            }
            func run() throws { _ = try take(token, record: "/v/done", disk) }
            func isDone() throws -> Bool { try MemberDirectory(DataDirectory("/v/d"), disk).hasTaken(record: "/v/done") }
            disk.plan(DiskFaults(powerFailsAtOperation: disk.operationCount + step))
            let isComplete = (try? run()) != nil
            disk = disk.crash(seed: UInt64(step))
            #expect(try isDone() == disk.exists("/v/d/member/wal/new.wal"), "step \(step)")
            try run()
            #expect(try isDone() == !token.isEmpty && disk.list("/v/d/member.aside.1").sorted() == ["keep", "wal"], "step \(step)")
            if isComplete { break }
        }
    }
}
