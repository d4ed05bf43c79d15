// A release of the Helm chart as its hooks see it: reads its state, and carries out the steps of scaling.

import EtcdBase
import EtcdClient
import EtcdCommandLineKit
import EtcdCondition
import EtcdHTTPClient
import EtcdMessages
import EtcdServerConfiguration
import EtcdThreads
import FoundationEssentials
import NIOHTTP1
import SwiftProtobuf

struct ChartRelease: Sendable {
    let call: Invocation
    let api: KubernetesAPI
    /// The name of the members' StatefulSet. The names of all other objects begin with it.
    let name: String
    private let settings: KubernetesCommand.ClientSettings

    /// A member with a quorum answers at once. One without takes as long as a request may.
    private static let probeTimeout = Duration.seconds(3)

    init(_ call: Invocation, _ settings: @escaping KubernetesCommand.ClientSettings) throws(CommandExit) {
        guard call.arguments.count == 1 else { throw badArguments("the name of the members' StatefulSet is missing") }
        if call.string("domain").isEmpty { throw badArguments("--domain is missing") }
        (self.call, self.settings) = (call, settings)
        name = call.arguments[0]
        api = try KubernetesAPI()
    }

    // MARK: Reading

    /// The StatefulSets, claims and pods.
    func objects() async throws -> ReleaseState {
        var state = ReleaseState(name: name, members: Int(call.int("members")), readReplicas: Int(call.int("read-replicas")))
        state.namespace = api.namespace
        state.voters.replicas = try await replicas(of: state.voters.name)
        state.readReplicas.replicas = try await replicas(of: state.readReplicas.name)
        // Names count, and not the labels of the release: a volume may come from another chart.
        let claims = try await api.list(.claim, named: Set(state.places.map(\.claimName)))
        let names: [String] = state.places.map(\.name)
        let selector: String = "statefulset.kubernetes.io%2Fpod-name+in+%28\(names.joined(separator: "%2C"))%29"
        state.note(claims: claims, pods: try await api.list(.pod, named: Set(names), selector: selector))
        return state
    }

    func replicas(of set: String) async throws -> Int? {
        try await api.get(.statefulSet, set).map { Int(clamping: $0["spec"]?["replicas"]?.unsigned ?? 1) }
    }

    /// The objects, and what each pod says of itself.
    func probed(asksCommit: Bool = false) async throws -> ReleaseState {
        var state = try await objects()
        let addresses = Array(Set(state.places.compactMap { $0.pod?.address }))
        let answers = await inParallel(addresses) { address -> (ReadinessAnswer, UInt64?) in
            let server = HTTPEndpoint(host: address, port: ChartPort.metrics)
            let page = try? await server.send("GET", "/readyz?verbose", timeout: Self.probeTimeout)
            let metrics = asksCommit ? try? await server.send("GET", "/metrics", timeout: Self.probeTimeout) : nil
            let beginning: String = "etcd_server_proposals_committed_total "
            let line: Substring? = metrics?.body.description.split(separator: "\n").first { $0.hasPrefix(beginning) }
            let commit: Double? = line.flatMap { Double($0.dropFirst(beginning.count)) }
            let answer = page.map {
                ReadinessAnswer(status: $0.status, text: $0.body.description, code: $0.headers.first(name: Finding.Code.header))
            }
            return (answer ?? ReadinessAnswer(), commit.flatMap { UInt64(exactly: $0) })
        }
        state.update { place in
            guard let address = place.pod?.address, let index = addresses.firstIndex(of: address) else { return }
            place.pod?.answer = answers[index].0
            place.pod?.commit = answers[index].1
        }
        return state
    }

    /// The whole state. The members are read last, so that they include a pod that has joined before it ended.
    func withMembers() async throws -> ReleaseState {
        var state = try await probed()
        for place in state.voters.places where place.pod?.answer.hasQuorum == true {
            do {
                let client = try client(of: place.name)
                let members = try await client.call(.memberList, .with { $0.linearizable = true }).members
                state.note(members: members, leader: try await client.call(.status, .init()).leader, domain: call.string("domain"))
                break
            } catch {
                state.membersFailure = "\(place.name): \(CommandExit(error).text)"
            }
        }
        return state
    }

    // MARK: Clients

    /// The password of root; nil if there is none.
    var rootPassword: String? {
        FileManager.default.contents(atPath: call.string("root-password-file")).map { String(decoding: $0, as: UTF8.self) }
    }

    /// A client of one pod. It acts as root: by its certificate if it has one, and otherwise by the password.
    /// - Parameter password: for a login with this password, also beside a certificate.
    func client(of pod: String, password: String? = nil) throws -> Client {
        var configuration = try settings(call)
        configuration.endpoints = [
            "\(configuration.security == nil ? "http" : "https")://\(pod).\(call.string("domain")):\(ChartPort.client)"
        ]
        if let password = password ?? (configuration.security?.certificateFile == nil ? rootPassword : nil) {
            configuration.credentials = .password(user: "root", password: password)
        }
        return try Client(configuration)
    }

    /// The first ready member, which is one that stays.
    func server(in state: ReleaseState) throws -> String {
        guard let place = state.voters.places.first(where: { $0.pod?.answer.isReady == true }) else {
            throw PassingFailure(description: "no member is ready")
        }
        return place.name
    }

    // MARK: Scaling

    func prepareScaling() async throws {
        var patience = Patience(call)
        while true {
            let state = try await patience.retrying("Reading the state") { try await withMembers() }
            var step = ScalingStep(state)
            // The chart sets this unless the restart is forced.
            switch ProcessEnvironment.variables["HOOK_TEMPLATE"].map({ RollDecision(state, template: $0) }) {
            // Shrinking waits for all members that stay.
            case .refuse(let reason) where state.voters.leaving.isEmpty: throw CommandExit(ExitCode.error, reason)
            case .wait(let reason) where step == .done: step = .wait(reason)
            default: break
            }
            if step == .done {
                if let failure = state.membersFailure, state.voters.replicas != nil {
                    Terminal.out("The members are unknown (\(failure)). No pod has to go, so the upgrade goes ahead.\n")
                }
                return
            }
            try await patience.attempt(step.text) { try await carryOut(step, state) }
        }
    }

    private func carryOut(_ step: ScalingStep, _ state: ReleaseState) async throws {
        switch step {
        case .done, .wait: break
        case .moveLeader(let leader, _, let id): _ = try await client(of: leader).call(.moveLeader, .with { $0.targetID = id })
        case .removeMember(_, let id): _ = try await client(of: server(in: state)).call(.memberRemove, .with { $0.id = id })
        case .scale(let set, let count): try await scale(set, to: count)
        case .deleteClaim(let claim, let uid): try await api.delete(.claim, claim, uid: uid)
        case .deletePod(let pod, let uid): try await api.delete(.pod, pod, uid: uid)
        }
    }

    func scale(_ set: String, to count: Int) async throws {
        try await api.patch(.statefulSet, set + "/scale", .object(["spec": .object(["replicas": .unsigned(UInt64(count))])]))
    }

    /// Makes Kubernetes forget who has scaled the StatefulSets. Helm 4 would otherwise report a conflict when it sets their replicas.
    func disownReplicas() async throws {
        for group in try await objects().groups where group.replicas != nil {
            guard let metadata = try await api.get(.statefulSet, group.name)?["metadata"], let owners = metadata["managedFields"]?.array,
                let version = metadata["resourceVersion"]
            else { continue }
            let others = owners.filter { $0["subresource"]?.string != "scale" }
            guard others.count < owners.count else { continue }
            let change = JSONValue.object(["managedFields": .array(others), "resourceVersion": version])
            try await api.patch(.statefulSet, group.name, .object(["metadata": change]))
        }
    }

    // MARK: Authentication

    /// Gives root the password of the Secret, and enables authentication. Can be repeated.
    func enableAuthentication() async throws {
        guard let password = rootPassword, !password.isEmpty else {
            let file = call.string("root-password-file")
            throw CommandExit(ExitCode.io, "\(file) is missing or empty: check the values auth.existingSecret and auth.existingSecretKey")
        }
        var patience = Patience(call)
        let installation: String = try await patience.retrying("Reading the state") { try await self.installation() }
        try await patience.retrying("Enabling authentication") {
            try await self.require(installation: installation)
            let pod = try server(in: await probed())
            let client = try client(of: pod)
            let hasCertificate: Bool = try settings(call).security?.certificateFile != nil
            do throws(ClientError) {
                if try await client.authenticationStatus().isEnabled {
                    guard hasCertificate, let trial = try? self.client(of: pod, password: password) else { return }
                    return try await renewPassword(password, client, trial: trial)
                }
                do throws(ClientError) {
                    try await client.addUser("root", password: password)
                } catch  where error.message == EtcdError.userAlreadyExist.message {
                    try await client.changePassword(of: "root", to: password)
                }
                do throws(ClientError) { try await client.addRole("root") } catch  where error.message == EtcdError.roleAlreadyExist.message
                {}
                try await client.grantRole("root", to: "root")
                try await client.enableAuthentication()
            } catch  where error.message == EtcdError.authFailed.message {
                if try await adoptLineEnds(of: password, at: pod) { return }
                throw CommandExit(
                    ExitCode.error, "root has another password than the Secret. Change the Secret, or run: etcdctl user passwd root")
            }
        }
        Terminal.out("Authentication is enabled.\n")
    }

    /// The UID of the StatefulSet. The hook outlasts `helm uninstall`, and the next installation may not want authentication.
    private func installation() async throws -> String {
        let found: JSONValue? = try await api.get(.statefulSet, name)
        guard let found else { throw deletion }
        return found.uid
    }

    private func require(installation expected: String) async throws {
        let found: String = try await installation()
        if found != expected { throw deletion }
    }

    private var deletion: CommandExit {
        CommandExit(ExitCode.error, "the StatefulSet \(name) was deleted, so authentication is not enabled")
    }

    /// A new cluster has read the Secret without the line ends after the password, but clients that mount the Secret send them.
    /// - Returns: whether root had the shorter password, and has the Secret's now.
    private func adoptLineEnds(of password: String, at pod: String) async throws -> Bool {
        guard let short = Self.asMembersRead(password), short != password else { return false }
        do {
            try await client(of: pod, password: short).changePassword(of: "root", to: password)
            return true
        } catch {
            guard (error as? ClientError)?.message == EtcdError.authFailed.message else { throw error }
            return false
        }
    }

    private static func asMembersRead(_ password: String) -> String? { try? RootPassword.read("") { _ in Array(password.utf8) } }

    /// Changes the password only if it differs, because a change ends the sessions of root.
    private func renewPassword(_ password: String, _ client: Client, trial: Client) async throws(ClientError) {
        do throws(ClientError) {
            try await trial.authenticate()
        } catch  where error.code == .invalidArgument || error.message.contains("no password user") {
            try await client.changePassword(of: "root", to: password)
            Terminal.out("root has the password of the Secret now.\n")
        }
    }
}
