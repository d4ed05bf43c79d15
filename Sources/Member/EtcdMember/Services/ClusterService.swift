// The cluster service: lists the members and changes them. Checks a change before proposing it, and responds when it is applied.

import EtcdBase
import EtcdMembership
import EtcdMessages
import EtcdRaft
import EtcdRaftMessages
import EtcdReplica
import EtcdStateMachine
import EtcdWireFormat

/// A request to promote a learner.
struct Promotion {
    enum Recipient {
        case client(any ResponseWriter)
        /// A member that has forwarded the request because it considers this member the leader, as in etcd.
        case follower(token: UInt64)
    }

    let learner: MemberID
    let metadata: CallMetadata
    let deadline: Instant
    let recipient: Recipient
}

final class ClusterService {
    /// A learner can be promoted when its log has reached this share of the leader's.
    private static let readyShare = 0.9

    private let member: MemberState
    private let proposer: RequestProposer
    private let authorizer: CallAuthorizer
    private let reads: ReadIndexQueue
    private let forwarder: LeaderForwarder
    private let recorder: RequestRecorder

    init(_ shared: SharedComponents) {
        member = shared.member
        proposer = shared.proposer
        authorizer = shared.authorizer
        reads = shared.reads
        forwarder = shared.forwarder
        recorder = shared.recorder
    }

    func memberList(_ request: Bytes, _ metadata: CallMetadata, _ writer: any ResponseWriter) throws(EtcdError) {
        let isLinearizable = try decode(request, Etcdserverpb_MemberListRequest.init(decoding:)).linearizable
        try member.authorize(.anyUser, metadata)
        if isLinearizable, member.isAside { throw .declined }
        if isLinearizable { reads.wait(then: .memberList(writer), now: member.now) } else { respondWithMembers(writer) }
    }

    func respondWithMembers(_ writer: any ResponseWriter) { respond(with: member.membership.members, writer) }

    private func respond(with members: [ClusterMember], _ writer: any ResponseWriter) {
        writer.succeed(member.message(nil, Self.memberList(members, field: 2)))
    }

    // MARK: Changes

    func memberAdd(_ request: Bytes, _ metadata: CallMetadata, _ writer: any ResponseWriter) throws(EtcdError) {
        let fields = try decode(request, Etcdserverpb_MemberAddRequest.init(decoding:))
        let (urls, isLearner) = (fields.peerUrls.map(\.trimmingWhiteSpace), fields.isLearner)
        if !Self.arePeerURLs(urls) { throw .memberBadURLs }
        try member.authorize(.administration, metadata)
        try checkPeerPortIsOpen()
        // As in etcd, the cluster token is not used for the IDs of members that are added later.
        let id = ClusterMember.identifier(peerURLs: urls, token: "", addedAt: Int64(member.unixTime))
        let added = ClusterMember(id: id, peerURLs: urls.sorted(), isLearner: isLearner)
        try checkAddition(of: added)
        if member.membership.hasEquivalentPeerURL(to: urls) { throw .peerURLExist }
        // Another member may just have removed or promoted a learner.
        if exceedsLimit(added) { reads.wait(then: .memberAdd(added, writer), now: member.now) } else { add(added, writer) }
    }

    /// A second voter that cannot reach this member would cost the quorum.
    private func checkPeerPortIsOpen() throws(EtcdError) {
        let urls: [String] = member.settings.services.withheldPeerURLs
        if urls.isEmpty { return }
        let own: [String] = member.membership.local?.peerURLs ?? []
        throw EtcdError(
            code: .failedPrecondition,
            message: "etcdserver: the peer port listens only on localhost, where a new member cannot reach it: "
                + "restart this member with --listen-peer-urls=\(urls.joined(separator: ",")) first. If the new member cannot reach "
                + "\(own.joined(separator: ",")), also run: etcdctl member update \(hexadecimal(member.membership.localID)) "
                + "--peer-urls=URL")
    }

    /// A refused learner must not enter the log, because a member that replays it with a higher limit would accept it.
    func add(_ added: ClusterMember, _ writer: any ResponseWriter) {
        if exceedsLimit(added) { return writer.finish(.tooManyLearners) }
        let change = ConfChange(type: added.isLearner ? .addLearnerNode : .addNode, nodeID: added.id, context: Bytes(added.json.encoded))
        proposer.propose(change, then: .memberAdded(added, writer))
    }

    private func exceedsLimit(_ added: ClusterMember) -> Bool {
        do throws(MembershipError) {
            try member.membership.checkAddition(of: added, learnersMax: member.replica.stateLimits.learnersMax)
            return false
        } catch {
            return error == .tooManyLearners
        }
    }

    func added(_ added: ClusterMember, _ writer: any ResponseWriter, _ outcome: Result<Reply, EtcdError>) {
        if case .failure(let error) = outcome { return writer.finish(error) }
        var response = WireWriter()
        response.explicit(2, Self.encoded(added))
        response.append(Self.memberList(member.membership.members, field: 3))
        writer.succeed(member.message(nil, response.bytes))
    }

    func memberRemove(_ request: Bytes, _ metadata: CallMetadata, _ writer: any ResponseWriter) throws(EtcdError) {
        let id = try decode(request, Etcdserverpb_MemberRemoveRequest.init(decoding:)).id
        try member.authorize(.administration, metadata)
        try checkRemoval(id)
        proposer.propose(ConfChange(type: .removeNode, nodeID: id), then: .memberChanged(writer))
    }

    func memberUpdate(_ request: Bytes, _ metadata: CallMetadata, _ writer: any ResponseWriter) throws(EtcdError) {
        let fields = try decode(request, Etcdserverpb_MemberUpdateRequest.init(decoding:))
        let (id, urls) = (fields.id, fields.peerUrls.map(\.trimmingWhiteSpace))
        try member.authorize(.administration, metadata)
        // As in etcd, a request for an unknown member gets that error, whatever its URLs.
        if !Self.arePeerURLs(urls) { throw member.membership.member(id) == nil ? .memberNotFound : .memberBadURLs }
        if member.membership.hasEquivalentPeerURL(to: urls, except: id) { throw .peerURLExist }
        // etcd before 3.5.31 and 3.6.12 takes this for the member's new role, and would otherwise count a learner as a voter.
        let isLearner = member.membership.member(id)?.isLearner ?? false
        // The URLs stay in the client's order, as in etcd. Only MemberAdd sorts them.
        let updated = ClusterMember(id: id, peerURLs: urls, isLearner: isLearner)
        proposer.propose(ConfChange(type: .updateNode, nodeID: id, context: Bytes(updated.json.encoded)), then: .memberChanged(writer))
    }

    /// Responds to the removal or update of a member.
    func changed(_ writer: any ResponseWriter, _ outcome: Result<Reply, EtcdError>) {
        if case .failure(let error) = outcome { writer.finish(error) } else { respondWithMembers(writer) }
    }

    // MARK: Promotion (only the leader knows whether the learner is ready)

    func memberPromote(_ request: Bytes, _ metadata: CallMetadata, _ writer: any ResponseWriter) throws(EtcdError) {
        promote(try decode(request, Etcdserverpb_MemberPromoteRequest.init(decoding:)).id, metadata, for: .client(writer))
    }

    func promote(_ learner: MemberID, _ metadata: CallMetadata, for recipient: Promotion.Recipient) {
        let deadline = member.now + member.settings.services.requestTimeout
        let promotion = Promotion(learner: learner, metadata: metadata, deadline: deadline, recipient: recipient)
        // A forwarded token may be new to this member.
        if authorizer.isTokenKnown(metadata, otherwise: .promotion(promotion)) { attempt(promotion) }
    }

    /// - Parameter outcome: the members after the promotion, or the error.
    func finish(_ promotion: Promotion, _ outcome: Result<[ClusterMember], EtcdError>) {
        if case .failure(let error) = outcome { recorder.metrics.promotionFailures.append(Self.promotionFailure(error)) }
        switch (promotion.recipient, outcome) {
        case (.client(let writer), .success(let members)): respond(with: members, writer)
        case (.client(let writer), .failure(let error)): writer.finish(error)
        case (.follower(let token), _): member.respond(toFollower: token, Self.respond(toPromotion: outcome))
        }
    }

    /// The label in etcd's counter of failed promotions.
    private static func promotionFailure(_ error: EtcdError) -> String {
        switch error {
        case .memberNotFound: "membership: ID not found"
        case .memberNotLearner: "membership: can only promote a learner member"
        default: error.message
        }
    }

    /// - Parameter isCurrent: whether everything is applied here that was committed when the call arrived.
    func attempt(_ promotion: Promotion, isCurrent: Bool = false) {
        let (id, status) = (promotion.learner, member.raftStatus)
        do throws(EtcdError) {
            if forwarder.isStopped { throw .stopped }
            try member.authorize(.administration, promotion.metadata)
            // Followers check this, too, because a leader of Go etcd would not.
            if member.isReadReplica(id) { throw .promotesReadReplica }
            if member.now >= promotion.deadline { throw member.leaderTimeoutError }
            if status.lead == 0 { return forwarder.retry(.promotion(promotion)) }
            guard member.isLeader else {
                return forwarder.forward(.promote(id, token: promotion.metadata.token), then: .promotion(promotion))
            }
            // One of the entries that are not applied yet may have added the learner. A leader with a slow disk always has such
            // entries while clients write, so this waits only for those that are committed now.
            guard isCurrent || member.appliedIndex >= status.commit else { return reads.wait(then: .promotion(promotion), now: member.now) }
            try checkPromotion(id)
            let promoted = ConfigurationChangeContext(member: ClusterMember(id: id, peerURLs: []), isPromotion: true)
            proposer.propose(ConfChange(type: .addNode, nodeID: id, context: Bytes(promoted.json.encoded)), then: .promotion(promotion))
        } catch {
            finish(promotion, .failure(error))
        }
    }

    /// To be called when the entry of a promotion is applied or has failed.
    func promoted(_ promotion: Promotion, _ outcome: Result<Reply, EtcdError>) {
        if case .success = outcome { recorder.metrics.promotions += 1 }
        finish(promotion, outcome.map { _ in member.membership.members })
    }

    func leaderResponded(to promotion: Promotion, _ response: ForwardedResponse) {
        switch response {
        case .http(200, let body): finish(promotion, .success(Self.members(json: body)))
        case .http(404, _): finish(promotion, .failure(.memberNotFound))
        case .http(412, let body):
            let isLagging = body.description.contains(EtcdError.learnerNotReady.message)
            finish(promotion, .failure(isLagging ? .learnerNotReady : .memberNotLearner))
        case .http(500, let body):
            guard let refusal = Self.lastingRefusals.first(where: { body.description.contains($0.message) }) else { fallthrough }
            finish(promotion, .failure(refusal))
        default: forwarder.retry(.promotion(promotion))
        }
    }

    /// The errors of a leader that another attempt would get again. A leader that was restarted has forgotten simple tokens, and the
    /// client logs in again only if it gets that error. Go's leaders don't name these errors.
    private static let lastingRefusals: [EtcdError] = [
        .invalidAuthToken, .authOldRevision, .userEmpty, .permissionDenied, .memberNotEnoughStarted, .promotesReadReplica,
    ]

    /// The HTTP response to a promotion that another member has forwarded, in etcd's format.
    private static func respond(toPromotion outcome: Result<[ClusterMember], EtcdError>) -> ForwardedResponse {
        switch outcome {
        case .success(let members):
            .http(status: 200, body: Bytes(JSONValue.array(members.map(\.json)).encoded + [UInt8(ascii: "\n")]))
        case .failure(.memberNotFound): .http(status: 404, body: "membership: ID not found")
        case .failure(.memberNotLearner): .http(status: 412, body: "membership: can only promote a learner member")
        case .failure(.learnerNotReady): .http(status: 412, body: Bytes(EtcdError.learnerNotReady.message))
        case .failure(.timeout): .http(status: 408, body: Bytes(EtcdError.timeout.message))
        case .failure(let error): .http(status: 500, body: Bytes(error.message))
        }
    }

    private static func members(json: Bytes) -> [ClusterMember] {
        ((try? JSONValue(parsing: json))?.array ?? []).compactMap { ClusterMember(json: $0) }
    }

    // MARK: Checks that protect the quorum

    /// Returns the error for the client, and notifies the host, which logs the reason.
    private func refuse(_ change: RefusedMembershipChange) -> EtcdError {
        member.record(.membershipChangeRefused(change))
        return change.error
    }

    private var quorumChecks: QuorumChecks { QuorumChecks(member.membership, connections: member.connections, now: member.now) }

    private func checkAddition(of added: ClusterMember) throws(EtcdError) {
        guard member.settings.services.checksReconfiguration else { return }
        if let error = quorumChecks.refusal(ofAddingLearner: added.isLearner) { throw refuse(.addition(added, error)) }
    }

    private func checkRemoval(_ id: MemberID) throws(EtcdError) {
        guard member.settings.services.checksReconfiguration else { return }
        let checks = quorumChecks
        if let error = checks.refusal(ofRemoving: id) { throw refuse(.removal(id, error, connected: checks.connectedVoters)) }
    }

    private func checkPromotion(_ id: MemberID) throws(EtcdError) {
        let progress = member.fullRaftStatus.progress
        guard let learner = progress[id], let leader = progress[member.settings.services.memberID] else { throw .memberNotFound }
        if Double(learner.match) < Double(leader.match) * Self.readyShare {
            throw refuse(.lateLearner(share: Double(learner.match) / Double(leader.match), required: Self.readyShare))
        }
        guard member.settings.services.checksReconfiguration else { return }
        if let error = quorumChecks.refusalOfPromotion { throw refuse(.promotion(id, error)) }
    }

    // MARK: Messages

    /// Whether a member can listen at these URLs. Invalid URLs must not enter the log: members of Go etcd crash when they apply a
    /// change with an invalid URL or without any, and again at each start.
    static func arePeerURLs(_ urls: [String]) -> Bool { !urls.isEmpty && urls.allSatisfy(isPeerURL) }

    /// Checks a URL by a simple form of etcd's rule: one for HTTP needs a host and a port, and must not have a path.
    private static func isPeerURL(_ text: String) -> Bool {
        if text.hasPrefix("unix://") || text.hasPrefix("unixs://") { return true }
        guard let scheme = ["http://", "https://"].first(where: text.hasPrefix) else { return false }
        guard let address = HostPort(text.dropFirst(scheme.count)) else { return false }
        return address.port != nil && hasValidHost(address)
    }

    /// Whether the host is a name, an IPv4 address, or an IPv6 address in brackets, which may have a zone after "%25".
    private static func hasValidHost(_ split: HostPort) -> Bool {
        let content: Substring = split.host[...]
        guard split.isBracketed else { return isName(content) }
        let address = content.prefix { $0 != "%" }
        let zone = content[address.endIndex...]
        // Go refuses an IPv4 address in brackets.
        return address.contains(":") && IPAddress(String(address)) != nil
            && (zone.isEmpty || zone.hasPrefix("%25") && isName(zone.dropFirst(3)))
    }

    /// Names may have letters of other alphabets.
    private static func isName(_ text: Substring) -> Bool {
        !text.isEmpty && text.utf8.allSatisfy { isDigit($0) || isLetter($0) || "-._".utf8.contains($0) || $0 >= 0x80 }
    }

    private static func isDigit(_ byte: UInt8) -> Bool { (UInt8(ascii: "0")...UInt8(ascii: "9")).contains(byte) }
    private static func isLetter(_ byte: UInt8) -> Bool { (UInt8(ascii: "a")...UInt8(ascii: "z")).contains(byte | 0x20) }

    private static func memberList(_ members: [ClusterMember], field: Int) -> Bytes {
        var writer = WireWriter()
        for member in members { writer.explicit(field, encoded(member)) }
        return writer.bytes
    }

    private static func encoded(_ member: ClusterMember) -> Bytes {
        var writer = WireWriter()
        writer.field(1, member.id)
        writer.field(2, member.name)
        for url in member.peerURLs { writer.explicit(3, url) }
        for url in member.clientURLs { writer.explicit(4, url) }
        writer.field(5, member.isLearner)
        return writer.bytes
    }
}

extension EtcdError {
    static let promotesReadReplica = EtcdError(
        code: .failedPrecondition, message: "etcdserver: cannot promote a read replica; restart it without --read-replica first")
}
