// The command member replace: adds a member as a learner, promotes it when it has caught up, and removes the old member.
//
// The next step depends only on what the cluster knows: its members, their health, and a `RemovalNote`. Therefore the command can be
// repeated after any interruption.

import EtcdClient
import EtcdCommandLineKit
import EtcdCondition
import EtcdGoCompatibility
import EtcdMembership
import EtcdMessages
import SwiftProtobuf

/// Finds the next step of a replacement.
struct MemberReplacement {
    /// The name of the old member, which the new one takes over.
    let name: String
    /// The new member's addresses for other members.
    let peerURLs: [String]

    enum Step: Equatable {
        /// Add the new member as a learner. `replacing` is the old member; nil if it was removed already.
        case add(replacing: Etcdserverpb_Member?)
        /// Promote the learner as soon as it has caught up.
        case promote(Etcdserverpb_Member)
        /// Remove the old member, because `successor` is a voter now.
        case remove(Etcdserverpb_Member, successor: Etcdserverpb_Member)
        /// One voter has the name and the new address. It is the successor, or an old member that keeps its address.
        case done(Etcdserverpb_Member)
        /// The replacement is impossible. The text is the reason.
        case refuse(String)
    }

    /// - Parameter members: the cluster's members.
    func next(_ members: [Etcdserverpb_Member]) -> Step {
        let new = members.first { !Set($0.peerUrls).isDisjoint(with: peerURLs) }
        let old = members.filter { $0.name == name && $0.id != new?.id }
        if old.count > 1 { return .refuse("several members are named \(name). Remove the others first: etcdctl member remove ID") }
        guard let new else { return .add(replacing: old.first) }
        guard Set(new.peerUrls) == Set(peerURLs), new.name.isEmpty || new.name == name else {
            return .refuse("member \(hex(new.id)) (\(new.name)) has the address already")
        }
        if new.isLearner { return .promote(new) }
        if new.name.isEmpty {
            return .refuse("member \(hex(new.id)) has a vote and has never started. Start it, and repeat this command")
        }
        guard let old = old.first else { return .done(new) }
        return .remove(old, successor: new)
    }

    /// Whether the cluster lacks a member, as after `member remove`. Clusters are set up with an odd number of voters, unless these are
    /// still the members from which the cluster's ID was computed. A learner may be about to fill the place.
    static func hasVacancy(_ members: [Etcdserverpb_Member], clusterID: UInt64) -> Bool {
        members.count.isMultiple(of: 2) && !members.contains(where: \.isLearner)
            && ClusterMember.clusterIdentifier(of: members.map(\.id)) != clusterID
    }

    /// Why damage forbids the replacement; nil if it does not.
    /// - Parameter old: the member that leaves; nil if it was removed already.
    func objection(_ damage: KnownDamage, _ reports: [MemberReport], old: Etcdserverpb_Member?) -> String? {
        if let dispute = damage.dispute {
            return "\(dispute). Nothing was removed; " + Remedy(.dataUndecided, Circumstances(name: name, others: .unknown)).line
        }
        let damaged = reports.filter { damage.reasons[$0.member.id] != nil }
        guard let first = damaged.first(where: { $0.member.id == old?.id }) ?? damaged.first else { return nil }
        let reasons = damaged.compactMap { damage.reasons[$0.member.id] }.joined(separator: "; ")
        if first.code == .dataDisputed, first.member.id == old?.id {
            return "\(first.name) differs from the majority, but its rows match their checksums. Nothing was removed; "
                + first.remedy(.dataDisputed, among: reports).line
        }
        let sound = Self.soundVoters(damage, reports)
        if sound.isEmpty {
            let remedy = Remedy(first.code ?? .databaseDamaged, first.circumstances(among: reports, damaged: Set(damage.reasons.keys)))
            return "\(reasons). No sound member responds from which the new one could get its data. For \(first.name): \(remedy.line)"
        }
        // A sound copy is not given up while others are damaged.
        guard sound.contains(where: { $0.member.id == old?.id }) else { return nil }
        return "\(reasons). Replace the damaged members first, because the new member could get their data"
    }

    /// Why a member must not be removed before its successor is added; nil if it may.
    static func obstacle(toRemoving old: Etcdserverpb_Member, _ damage: KnownDamage, _ reports: [MemberReport]) -> String? {
        guard let report = reports.first(where: { $0.member.id == old.id }) else { return nil }
        var circumstances = report.circumstances(among: reports, damaged: Set(damage.reasons.keys))
        // The operator has named the member, so it may go although it has never run.
        circumstances.process = .running
        let code: Finding.Code = report.code ?? (report.failure == nil ? .databaseDamaged : .memberSilent)
        return Remedy.instead(ofGivingUp: code, circumstances).map {
            "\(report.name) cannot be replaced now. Nothing was removed; \($0.line)"
        }
    }

    /// The voters that respond and have no known damage.
    static func soundVoters(_ damage: KnownDamage, _ reports: [MemberReport]) -> [MemberReport] {
        reports.filter { $0.endpoint != nil && !$0.member.isLearner && damage.reasons[$0.member.id] == nil }
    }

    /// The settings with which the new member starts, as `member add` prints them.
    func startSettings(_ members: [Etcdserverpb_Member]) -> String {
        let cluster = members.flatMap { member in
            // The names in this list must be unique. They need not match the members' real names, because a new member finds the
            // others by their addresses.
            let isNew = Set(member.peerUrls) == Set(peerURLs)
            let label = isNew ? name : member.name.isEmpty || member.name == name ? hex(member.id) : member.name
            return member.peerUrls.map { "\(label)=\($0)" }
        }
        return "ETCD_NAME=\(name.quoted)\nETCD_INITIAL_CLUSTER=\(cluster.joined(separator: ",").quoted)\n"
            + "ETCD_INITIAL_ADVERTISE_PEER_URLS=\(peerURLs.joined(separator: ",").quoted)\nETCD_INITIAL_CLUSTER_STATE=\"existing\"\n"
    }
}

enum ReplaceCommand {
    static func command(_ peerURLs: Flag) -> Command {
        Command(
            "replace",
            "<memberName> [options]",
            "Replaces a member with a new one",
            long: """
                Adds a learner, waits until it runs and has caught up, promotes it, and removes the old member. Prints the
                settings with which to start the new member. Its data directory must be empty. A member that does not respond is
                removed first, because a cluster accepts no new member while one is unreachable.

                A member that keeps its address is removed first, too, if it is down or damaged. The members compare their keys
                before anything changes, and the new member never gets those of a member that is known to be damaged.

                If the command was interrupted, repeat it: it continues where it stopped. A name that no member has is refused,
                unless this command has removed that member, or a removal has left an even number of members.
                """,
            example: "  etcdctl member replace m1 --peer-urls=http://10.0.0.14:2380",
            flags: [peerURLs]
        ) { call in
            guard call.arguments.count == 1 else { throw badArguments("member name not provided") }
            let urls = try ClusterCommands.peerURLs(call)
            guard !urls.isEmpty else { throw badArguments("member peer urls not provided: --peer-urls takes those of the new member") }
            // The command says itself for what it waits. Log lines of the refused requests, one each second, would hide that.
            let context = try await connect(call, logger: nil)
            guard context.printer.format == .simple else { throw context.printer.unsupported() }
            try await run(MemberReplacement(name: call.arguments[0], peerURLs: urls), context)
        }
    }

    private static func run(_ replacement: MemberReplacement, _ context: Context) async throws {
        // From then on, the member at the new address is never taken for an old one that keeps its address.
        var hasSeenSuccessor: Bool = false
        var isFirstStep = true
        while true {
            let members = try await listMembers(context)
            switch replacement.next(members) {
            case .add(let old):
                if isFirstStep, old == nil { try await checkRemoved(replacement, members, context) }
                if isFirstStep { try await checkData(replacement, old: old, members, context) }
                if let old { await prefer(othersTo: old, context) }
                try await add(replacement, replacing: old, members, context)
            case .promote(let new):
                let old = members.first { $0.name == replacement.name && $0.id != new.id }
                if isFirstStep { try await checkData(replacement, old: old, members, context) }
                await RemovalNote(name: replacement.name).delete(context)
                if new.name.isEmpty, !hasSeenSuccessor {
                    Terminal.out("Start the new member with an empty data directory and these settings:\n\n")
                    Terminal.out(replacement.startSettings(members) + "\n")
                }
                hasSeenSuccessor = true
                try await promote(new, context)
            case .remove(let old, let successor):
                hasSeenSuccessor = true
                try await checkResponds(successor, insteadOf: old, context)
                try await checkData(replacement, old: old, successor: successor, members, context)
                await avoid(old, members, context)
                await handOverLeadership(from: old, to: successor, context)
                try await remove(old, context)
            case .done(let member):
                if hasSeenSuccessor {
                    return Terminal.out("Member \(hex(member.id)) is \(replacement.name) now. Nothing is left to do.\n")
                }
                guard try await freeAddress(of: member, replacement, members, context) else {
                    return Terminal.out(
                        """
                        Member \(hex(member.id)) is \(replacement.name) at this address, responds, and has no known damage. Nothing is left to do.
                        To replace it all the same, stop it, and repeat this command.

                        """)
                }
            case .refuse(let reason): throw CommandExit(ExitCode.error, reason)
            }
            isFirstStep = false
        }
    }

    /// Fails if no member has the name because it is mistyped. The cluster does not keep the names of removed members.
    private static func checkRemoved(
        _ replacement: MemberReplacement, _ members: [Etcdserverpb_Member], _ context: Context
    ) async throws(CommandExit) {
        let name = replacement.name
        if await RemovalNote(name: name).exists(context) { return Terminal.out("An earlier run has removed \(name).\n") }
        let header = try await Context.exitOnError { () async throws(ClientError) in
            try await context.client.call(.memberList, .init()).header
        }
        guard MemberReplacement.hasVacancy(members, clusterID: header.clusterID) else {
            let names = members.map { $0.name.isEmpty ? hex($0.id) : $0.name.quoted }.sorted().joined(separator: ", ")
            throw CommandExit(
                ExitCode.error,
                "no member is named \(name): there are \(names). If it was removed already, add the new one, and repeat this command: "
                    + "etcdctl member add \(name) --learner --peer-urls=\(replacement.peerURLs.joined(separator: ","))")
        }
        Terminal.out("No member is named \(name), and a removal has left \(members.count) members. \(name) takes the free place.\n")
    }

    /// Removes the member that has the name and the new address, if it is damaged or down. A healthy one may be the successor of an
    /// earlier run.
    /// - Returns: whether it is removed.
    private static func freeAddress(
        of member: Etcdserverpb_Member, _ replacement: MemberReplacement, _ members: [Etcdserverpb_Member], _ context: Context
    ) async throws(CommandExit) -> Bool {
        let reports = await MemberQueries.reports(members, context)
        let damage = KnownDamage(reports)
        let reason = damage.reasons[member.id]
        if reports.contains(where: { $0.member.id == member.id && $0.failure != nil }) {
            Terminal.out("\(replacement.name) gives no status. It takes half a minute to make sure that it is down.\n")
        }
        if reason == nil, damage.dispute == nil, await !isAway(member, context) { return false }
        try await avoidDamage(damage, reports, replacement, old: member, context)
        await avoid(member, members, context)
        if let reason {
            if let obstacle = MemberReplacement.obstacle(toRemoving: member, damage, reports) {
                throw CommandExit(ExitCode.error, obstacle)
            }
            Terminal.out("\(reason). It is removed first, because the new member takes its address.\n")
            await RemovalNote(name: replacement.name).write(context)
            try await remove(member, context)
            try await awaitEnd(of: member, context)
        } else {
            // The cluster's refusal of the new member tells whether the old one is really down.
            try await add(replacement, replacing: member, members, context)
        }
        return true
    }

    /// A member that still runs refuses the messages for its successor with status 403, which Go etcd takes for its own removal.
    private static func awaitEnd(of removed: Etcdserverpb_Member, _ context: Context) async throws(CommandExit) {
        Terminal.out("Waiting until it has ended. If this command is interrupted now, repeat it: the cluster lacks a member.\n")
        for _ in 0..<attemptsMax {
            let hasEnded = await isAway(removed, context)
            // The ports for members close after those for clients.
            try? await Task.sleep(for: pause)
            if hasEnded { return }
        }
        throw CommandExit(ExitCode.error, "member \(hex(removed.id)) still runs at the new one's address. Stop it, and repeat this command")
    }

    // MARK: Damage

    /// Fails if the new member could get damaged data, or if `successor` has them.
    private static func checkData(
        _ replacement: MemberReplacement, old: Etcdserverpb_Member?, successor: Etcdserverpb_Member? = nil,
        _ members: [Etcdserverpb_Member], _ context: Context
    ) async throws(CommandExit) {
        let reports = await MemberQueries.reports(members, context)
        let damage = KnownDamage(reports)
        if let successor, let reason = damage.reasons[successor.id] {
            throw CommandExit(
                ExitCode.error,
                "the new member \(reason). Remove it, and repeat this command: etcdctl member remove \(hex(successor.id))")
        }
        try await avoidDamage(damage, reports, replacement, old: old, context)
    }

    /// Fails if the damage forbids the replacement. Otherwise takes leadership from a damaged member, because the leader sends the data.
    private static func avoidDamage(
        _ damage: KnownDamage, _ reports: [MemberReport], _ replacement: MemberReplacement, old: Etcdserverpb_Member?, _ context: Context
    ) async throws(CommandExit) {
        if let objection = replacement.objection(damage, reports, old: old) { throw CommandExit(ExitCode.error, objection) }
        if damage.lacksComparison { Terminal.out("The keys of some members could not be compared.\n") }
        for report in reports {
            guard let reason = damage.reasons[report.member.id] else { continue }
            if report.member.id != old?.id { Terminal.out(reason + (report.code == nil ? ". Replace it next.\n" : ".\n")) }
            // The leader may have changed while the members hashed their keys.
            guard let endpoint = report.endpoint, let target = MemberReplacement.soundVoters(damage, reports).first,
                ((try? await context.client.call(.status, .init(), at: endpoint)) ?? report.status).leader == report.member.id
            else { continue }
            do throws(ClientError) {
                _ = try await context.client.call(.moveLeader, .with { $0.targetID = target.member.id }, at: endpoint)
            } catch {
                throw failed(error).wrapped {
                    "\(reason), and has not handed its leadership over (\($0)). Stop it, and repeat this command"
                }
            }
            Terminal.out("\(reason). \(target.name) leads instead.\n")
        }
    }

    // MARK: The list of members

    /// The cluster's members, confirmed by a quorum. A removed member accepts the request for another moment, but never responds. After
    /// a timeout, each member is therefore asked separately.
    private static func listMembers(_ context: Context) async throws(CommandExit) -> [Etcdserverpb_Member] {
        let request = Etcdserverpb_MemberListRequest.with { $0.linearizable = true }
        do throws(ClientError) {
            return try await context.client.call(.memberList, request).members
        } catch {
            guard error.code == .deadlineExceeded else { throw failed(error) }
            for endpoint in context.client.endpoints {
                guard let response = try? await context.client.call(.memberList, request, at: endpoint) else { continue }
                context.client.endpoints = [endpoint]
                return response.members
            }
            throw failed(error)
        }
    }

    /// Sends further requests only to other members than `old`, because a removed member may not respond any more, not even to the
    /// request for its removal.
    private static func avoid(_ old: Etcdserverpb_Member, _ members: [Etcdserverpb_Member], _ context: Context) async {
        // The user may have named only the old member.
        if await !prefer(othersTo: old, context) { context.client.endpoints = members.filter { $0.id != old.id }.flatMap(\.clientUrls) }
    }

    /// Keeps only the endpoints of other voters, if there are any. A member whose disk hangs passes a change on, but never responds.
    @discardableResult
    private static func prefer(othersTo old: Etcdserverpb_Member, _ context: Context) async -> Bool {
        var others: [String] = []
        for endpoint in context.client.endpoints {
            let status = try? await context.client.call(.status, .init(), at: endpoint, timeout: MemberQueries.statusTimeout)
            if let status, status.header.memberID != old.id, !status.isLearner { others.append(endpoint) }
        }
        if !others.isEmpty { context.client.endpoints = others }
        return !others.isEmpty
    }

    // MARK: Steps

    private static let pause = Duration.seconds(1)
    /// The maximal number of attempts to make a change. Members refuse changes until they have been connected for five seconds.
    private static let attemptsMax = 10

    /// Repeats a change while members refuse it because they have not been connected for long enough.
    /// - Parameter isFinal: called after each refusal; returns true to stop repeating the change.
    private static func change<Response>(
        isFinal: () async -> Bool = { false }, _ body: () async throws(ClientError) -> Response
    ) async throws(ClientError) -> Response {
        var attempts = 1
        while true {
            do throws(ClientError) {
                return try await body()
            } catch {
                let isRefused = error.message == EtcdError.unhealthy.message || error.message == EtcdError.memberNotEnoughStarted.message
                guard isRefused, attempts < attemptsMax, await !isFinal() else { throw error }
                if attempts == 1 { Terminal.out("The cluster takes no change yet (\(error.message)). Trying again.\n") }
                attempts += 1
                try? await Task.sleep(for: pause)
            }
        }
    }

    private static func add(
        _ replacement: MemberReplacement, replacing old: Etcdserverpb_Member?, _ members: [Etcdserverpb_Member], _ context: Context
    ) async throws(CommandExit) {
        var wasAway = false
        var refusals = 0
        // The old member must not be removed if it is only unreachable from here. Therefore, if it does not respond, the request to
        // add the new member is repeated: the cluster goes on refusing it only if one of its members is really down.
        let isFinal: () async -> Bool = {
            refusals += 1
            if wasAway { return refusals > refusalsAfterConnecting }
            wasAway = await isAway(old, context)
            return false
        }
        do throws(ClientError) {
            let response = try await change(isFinal: isFinal) { () async throws(ClientError) in
                try await context.client.call(
                    .memberAdd,
                    .with {
                        $0.peerUrls = replacement.peerURLs
                        $0.isLearner = true
                    })
            }
            Terminal.out("Added learner \(hex(response.member.id)).\n")
        } catch {
            let keepsAddress: Bool = old.map { Set($0.peerUrls) == Set(replacement.peerURLs) } ?? false
            if let old, keepsAddress, await !isAway(old, context) {
                throw CommandExit(
                    ExitCode.error,
                    "member \(hex(old.id)) responds again, and was not removed. To replace it all the same, stop it, and repeat this command"
                )
            }
            if let old, keepsAddress, error.message == EtcdError.peerURLExist.message {
                throw CommandExit(
                    ExitCode.error,
                    "member \(hex(old.id)) does not respond from here, but the cluster does not miss it. If it has failed, remove it, "
                        + "and repeat this command: etcdctl member remove \(hex(old.id))")
            }
            guard error.code != .deadlineExceeded else {
                throw failed(error).wrapped {
                    "\($0). The learner may have been added: repeat this command with the endpoints of sound members"
                }
            }
            guard let old, wasAway, error.message == EtcdError.unhealthy.message else { throw failed(error) }
            try await checkOthers(than: old, members, context)
            let reports = await MemberQueries.statuses(members, context)
            if let obstacle = MemberReplacement.obstacle(toRemoving: old, KnownDamage(reports), reports) {
                throw CommandExit(ExitCode.error, obstacle)
            }
            Terminal.out("Member \(hex(old.id)) does not respond. It is removed first.\n")
            await RemovalNote(name: replacement.name).write(context)
            // Tries the removal only once. If it were repeated until all members are connected, the cluster would even permit the
            // removal of a running member.
            try await remove(old, context, isRepeated: false)
        }
    }

    /// How often members refuse a change, once a second, because a member has just connected again.
    private static let refusalsAfterConnecting = 6

    /// Fails if another voter does not respond either. The cluster may then refuse the new member because of that voter, while the old
    /// member still runs and is only unreachable from here.
    private static func checkOthers(
        than old: Etcdserverpb_Member, _ members: [Etcdserverpb_Member], _ context: Context
    ) async throws(CommandExit) {
        for other in members where other.id != old.id && !other.isLearner {
            guard await isAway(other, context) else { continue }
            throw CommandExit(
                ExitCode.error,
                "members \(hex(old.id)) and \(hex(other.id)) do not respond, and the cluster accepts no new member. If \(hex(old.id)) "
                    + "has failed, remove it, and add a member: etcdctl member remove \(hex(old.id))")
        }
    }

    /// Fails if the new member has ended since it got its vote. Without the old member, the cluster would then bear one failure less.
    private static func checkResponds(
        _ successor: Etcdserverpb_Member, insteadOf old: Etcdserverpb_Member, _ context: Context
    ) async throws(CommandExit) {
        guard await isAway(successor, context) else { return }
        throw CommandExit(
            ExitCode.error,
            "member \(hex(successor.id)) has a vote, but does not respond. Start it, and repeat this command. If it runs and is only "
                + "unreachable from here, remove the old member: etcdctl member remove \(hex(old.id))")
    }

    /// Whether the member does not respond at any of its addresses.
    private static func isAway(_ member: Etcdserverpb_Member?, _ context: Context) async -> Bool {
        guard let member else { return false }
        for endpoint in member.clientUrls {
            // A process that was started with an empty directory may respond there as another member.
            let status = try? await context.client.call(.status, .init(), at: endpoint)
            if status?.header.memberID == member.id { return false }
        }
        return true
    }

    private static func promote(_ new: Etcdserverpb_Member, _ context: Context) async throws(CommandExit) {
        Terminal.out("Waiting until learner \(hex(new.id)) has caught up.\n")
        while true {
            do throws(ClientError) {
                _ = try await change { () async throws(ClientError) in
                    try await context.client.call(.memberPromote, .with { $0.id = new.id })
                }
                break
            } catch {
                // A member with `auto` takes the learner's place under an ID of its own, and asks for its vote itself.
                if error.message == EtcdError.memberNotLearner.message { break }
                if error.message == EtcdError.memberNotFound.message, try await hasSuccessor(new, context) { return }
                guard error.message == EtcdError.learnerNotReady.message else { throw failed(error) }
                try? await Task.sleep(for: pause)
            }
        }
        Terminal.out("Member \(hex(new.id)) has a vote now.\n")
        try await waitUntilServing(new, context)
    }

    /// A new member publishes its name a moment after its start, and may serve only a moment after its promotion.
    private static func waitUntilServing(_ new: Etcdserverpb_Member, _ context: Context) async throws(CommandExit) {
        for _ in 0..<attemptsMax {
            guard let listed = try await listMembers(context).first(where: { $0.id == new.id }) else { return }
            if !listed.name.isEmpty, await !isAway(listed, context) { return }
            try? await Task.sleep(for: pause)
        }
    }

    private static func hasSuccessor(_ learner: Etcdserverpb_Member, _ context: Context) async throws(CommandExit) -> Bool {
        for _ in 0..<attemptsMax {
            let holder: Etcdserverpb_Member? = try await listMembers(context).first { Set($0.peerUrls) == Set(learner.peerUrls) }
            if let holder, holder.id != learner.id {
                Terminal.out("The new member has joined by itself, as \(hex(holder.id)).\n")
                if !holder.isLearner { try await waitUntilServing(holder, context) }
                return true
            }
            try? await Task.sleep(for: pause)
        }
        return false
    }

    /// Transfers leadership away from the old member before its removal, which spares clients an election. If the transfer fails,
    /// the members elect another leader by themselves.
    private static func handOverLeadership(
        from old: Etcdserverpb_Member, to successor: Etcdserverpb_Member, _ context: Context
    ) async {
        guard let endpoint = old.clientUrls.first, let status = try? await context.client.call(.status, .init(), at: endpoint),
            status.leader == old.id
        else { return }
        _ = try? await context.client.call(.moveLeader, .with { $0.targetID = successor.id }, at: endpoint)
    }

    private static func remove(
        _ old: Etcdserverpb_Member, _ context: Context, isRepeated: Bool = true
    ) async throws(CommandExit) {
        _ = try await Context.exitOnError { () async throws(ClientError) in
            try await change(isFinal: { !isRepeated }) { () async throws(ClientError) in
                try await context.client.call(.memberRemove, .with { $0.id = old.id })
            }
        }
        Terminal.out("Removed member \(hex(old.id)).\n")
    }
}
