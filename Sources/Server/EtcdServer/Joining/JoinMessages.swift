// The two requests on the peer port with which members found and join a cluster, and their JSON. Go etcd has neither.
//
//     GET  /members/standing    the response is a `Standing`
//     POST /members/join        a `JoinRequest`; the response is a `JoinAnswer`
//
// The names of the properties of each `Wire` are those in the JSON.

import EtcdBackup
import EtcdBase
import EtcdCondition
import EtcdDataDirectory
import EtcdMember
import EtcdMembership
import EtcdMessages
import EtcdRaft
import EtcdReplica

extension ClusterMember {
    fileprivate struct Wire: Codable {
        let id: MemberID
        let name: String?
        let peerURLs: [String]
        let clientURLs: [String]?
        let isLearner: Bool?
    }

    fileprivate var wire: Wire { Wire(id: id, name: name, peerURLs: peerURLs, clientURLs: clientURLs, isLearner: isLearner) }

    fileprivate init(_ wire: Wire) {
        self.init(
            id: wire.id, name: wire.name ?? "", peerURLs: wire.peerURLs, clientURLs: wire.clientURLs ?? [],
            isLearner: wire.isLearner == true)
    }
}

extension MemberTraits {
    fileprivate struct Wire: Codable {
        let learnersMax: UInt
        let wantsVote: Bool
    }

    fileprivate var wire: Wire { Wire(learnersMax: UInt(clamping: learnersMax), wantsVote: wantsVote) }

    fileprivate init(_ wire: Wire) { self.init(learnersMax: Int(clamping: wire.learnersMax), wantsVote: wire.wantsVote) }
}

extension Gate {
    fileprivate struct Wire: Codable {
        let cause: Cause
        let voters: UInt
        let root: Bool
        let backup: Bool
        let authentication: Bool?
    }

    fileprivate var wire: Wire {
        Wire(cause: cause, voters: UInt(clamping: voters), root: needsRoot, backup: needsBackup, authentication: needsAuthentication)
    }

    fileprivate init(_ wire: Wire) {
        self.init(
            wire.cause, voters: Int(clamping: wire.voters), needsRoot: wire.root, needsBackup: wire.backup,
            needsAuthentication: wire.authentication == true)
    }
}

extension LogStanding {
    fileprivate struct Wire: Codable {
        /// The contents of the note `vote-floor`.
        struct Position: Codable {
            let version: UInt64
            let term: Term
            let logTerm: Term
            let logIndex: LogIndex
        }

        let position: Position
        let inDoubt: Bool
        let voters: [ClusterMember.Wire]
        let removed: [MemberID]
    }

    fileprivate var wire: Wire {
        let end: EntryPosition = position.logEnd
        return Wire(
            position: Wire.Position(version: VoteFloor.version, term: position.term, logTerm: end.term, logIndex: end.index),
            inDoubt: isInDoubt, voters: voters.map(\.wire), removed: removed.sorted())
    }

    fileprivate init?(_ wire: Wire) {
        let told: Wire.Position = wire.position
        guard
            let position = VoteFloor(
                version: told.version, term: told.term, logEnd: EntryPosition(term: told.logTerm, index: told.logIndex))
        else { return nil }
        self.init(position: position, isInDoubt: wire.inDoubt, voters: wire.voters.map { ClusterMember($0) }, removed: Set(wire.removed))
    }
}

extension ClusterView {
    private static let awaitedOrigin: String = "awaited"

    fileprivate struct Wire: Codable {
        let id: ClusterID
        let members: [ClusterMember.Wire]
        let leader: MemberID
        let admits: Bool
        let origin: String
    }

    fileprivate var wire: Wire {
        let absent: String = notesOrigins ? "unknown" : Self.awaitedOrigin
        return Wire(id: id, members: members.map(\.wire), leader: leader, admits: admits, origin: origin?.description ?? absent)
    }

    fileprivate init(_ wire: Wire) {
        self.init(id: wire.id, members: wire.members.map { ClusterMember($0) }, leader: wire.leader, admits: wire.admits)
        (origin, notesOrigins) = (ClusterOrigin(text: wire.origin), wire.origin != Self.awaitedOrigin)
    }
}

extension Standing {
    static let path: String = "/members/standing"

    private struct Wire: Codable {
        enum Holds: String, Codable {
            case nothing, damaged, removed, cluster
        }

        let name: String
        let number: UInt64
        let holds: Holds
        let cluster: ClusterView.Wire?
        let traits: MemberTraits.Wire?
        let wouldFound: Bool
        let obstacle: String?
        let backupRevision: UInt64?
        let backupEnd: BackupEnd?
        let willRestore: Bool
        let writesBackups: Bool
        let gate: Gate.Wire?
        let databaseBytes: UInt64?
        let log: LogStanding.Wire?
        let heard: [String: MemberTraits.Wire]
    }

    var encoded: Bytes {
        let holds: Wire.Holds =
            switch holding {
            case .nothing: .nothing
            case .damagedLog: .damaged
            case .removedMember: .removed
            case .cluster: .cluster
            }
        return Wire(
            name: name, number: number, holds: holds, cluster: cluster?.wire, traits: traits?.wire, wouldFound: wouldFound,
            obstacle: obstacle, backupRevision: backupRevision.flatMap(UInt64.init(exactly:)), backupEnd: backupEnd,
            willRestore: willRestore, writesBackups: writesBackups, gate: gate?.wire, databaseBytes: databaseBytes, log: log?.wire,
            heard: heard.mapValues(\.wire).byDecimalID
        ).jsonBytes
    }

    init?(decoding body: Bytes) {
        guard let wire = Wire(jsonBytes: body), let traits = wire.traits, let heard = wire.heard.byMemberID else { return nil }
        let holding: Holding? =
            switch wire.holds {
            case .nothing: .nothing
            case .damaged: .damagedLog
            case .removed: .removedMember
            case .cluster: wire.cluster.map { .cluster(ClusterView($0)) }
            }
        guard let holding else { return nil }
        self.init(name: wire.name, number: wire.number, holding: holding, traits: MemberTraits(traits))
        wouldFound = wire.wouldFound
        obstacle = wire.obstacle
        backupRevision = wire.backupRevision.map(Int64.init(clamping:))
        backupEnd = wire.backupEnd
        willRestore = wire.willRestore
        writesBackups = wire.writesBackups
        gate = wire.gate.map { Gate($0) }
        databaseBytes = wire.databaseBytes
        log = wire.log.flatMap { LogStanding($0) }
        self.heard = heard.mapValues { MemberTraits($0) }
    }
}

extension JoinRequest {
    static let path: String = "/members/join"
    /// The voter calls each URL of the asker. A member has one for each of its networks.
    private static let urlsMax: Int = 16

    private struct Wire: Codable {
        enum Kind: String, Codable {
            case admission, promotion, assurance, move
        }

        let wish: Kind
        let members: [MemberID]
        let name: String
        let peerURLs: [String]
        let number: UInt64
        let token: String
        let traits: MemberTraits.Wire
        let version: String
    }

    var encoded: Bytes {
        let (kind, ids): (Wire.Kind, [MemberID]) =
            switch wish {
            case .admission(let former): (.admission, former.map { [$0] } ?? [])
            case .promotion(let members): (.promotion, members)
            case .assurance: (.assurance, [])
            case .move: (.move, [])
            }
        return Wire(
            wish: kind, members: ids, name: asker.name, peerURLs: asker.peerURLs, number: number, token: token, traits: traits.wire,
            version: version.description
        ).jsonBytes
    }

    init?(decoding body: Bytes) {
        guard let wire = Wire(jsonBytes: body), wire.peerURLs.count <= Self.urlsMax, let version = SemanticVersion(wire.version) else {
            return nil
        }
        let wish: Wish =
            switch wire.wish {
            case .admission: .admission(replacing: wire.members.first)
            case .promotion: .promotion(members: wire.members)
            case .assurance: .assurance
            case .move: .move
            }
        self.init(
            wish, asker: ListedMember(name: wire.name, peerURLs: wire.peerURLs), number: wire.number, token: wire.token,
            traits: MemberTraits(wire.traits), version: version)
    }
}

extension JoinAnswer {
    private struct Wire: Codable {
        var granted: [ClusterMember.Wire]?
        var removedIDs: [MemberID]?
        var refused: String?
        var removed: Bool?
    }

    var encoded: Bytes {
        switch self {
        case .granted(let members, let removed): Wire(granted: members.map(\.wire), removedIDs: removed?.sorted()).jsonBytes
        case .removed: Wire(removed: true).jsonBytes
        case .refused(let reason, let isRemoved): Wire(refused: reason, removed: isRemoved).jsonBytes
        }
    }

    init?(decoding body: Bytes) {
        guard let wire = Wire(jsonBytes: body) else { return nil }
        if let members = wire.granted {
            self = .granted(members.map { ClusterMember($0) }, removed: wire.removedIDs.map(Set.init))
        } else if let reason = wire.refused {
            self = .refused(reason, isRemoved: wire.removed == true)
        } else if wire.removed == true {
            self = .removed
        } else {
            return nil
        }
    }
}

extension Dictionary where Key == MemberID {
    /// `Codable` makes an object only of a dictionary whose keys are texts.
    var byDecimalID: [String: Value] { [String: Value](uniqueKeysWithValues: map { (String($0.key), $0.value) }) }
}

extension Dictionary where Key == String {
    /// Nil unless each key is an ID.
    var byMemberID: [MemberID: Value]? {
        let pairs: [(MemberID, Value)] = compactMap { key, value in MemberID(key).map { ($0, value) } }
        return pairs.count == count ? [MemberID: Value](pairs) { first, _ in first } : nil
    }
}
