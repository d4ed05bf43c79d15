// The request with which members compare their data. Go etcd answers it with 404.
//
//     POST /members/digest    {"index": I, "since": I}; the response is {"member": ID, "refusal": WORD}, or has the fields of `DataDigest`

import EtcdBase
import EtcdMember
import EtcdMessages
import EtcdStateMachine

extension DigestRequest {
    static let path: String = "/members/digest"
}

extension DigestAnswer {
    private struct Head: Codable {
        let member: MemberID
        let refusal: String?
    }

    private struct Wire: Codable {
        let member: MemberID
        let index: LogIndex
        let revision: Int64
        let compactRevision: Int64
        let earlierRevision: Int64?
        let rows: UInt64
        let users: UInt64
        let passwords: UInt64
        let leases: UInt64
        let members: UInt64
        let peerURLs: UInt64
        let sound: Bool
        let room: Bool
    }

    func encoded(by member: MemberID) -> Bytes {
        switch self {
        case .refused(let refusal): return Head(member: member, refusal: refusal.rawValue).jsonBytes
        case .digest(let digest):
            let mark: StateMark = digest.mark
            return Wire(
                member: member, index: mark.index, revision: mark.revision, compactRevision: max(mark.compactRevision, 0),
                earlierRevision: digest.earlierRevision, rows: digest.rows, users: mark.users, passwords: mark.passwords,
                leases: mark.leases, members: mark.members, peerURLs: mark.peerURLs, sound: digest.isSound, room: digest.hasRoom
            ).jsonBytes
        }
    }

    /// Nil unless it is this member's answer about this index. If two addresses led to one member, it would be a majority by itself.
    init?(decoding body: Bytes, of member: MemberID, at index: LogIndex) {
        guard let head = Head(jsonBytes: body), head.member == member else { return nil }
        if let word = head.refusal {
            self = .refused(Refusal(rawValue: word) ?? .unknown)
            return
        }
        guard let wire = Wire(jsonBytes: body), wire.index == index,
            min(wire.revision, wire.compactRevision, wire.earlierRevision ?? 0) >= 0
        else { return nil }
        let mark: StateMark = StateMark(
            index: index, revision: wire.revision, compactRevision: wire.compactRevision, users: wire.users, passwords: wire.passwords,
            leases: wire.leases, members: wire.members, peerURLs: wire.peerURLs)
        var digest: DataDigest = DataDigest(mark: mark, rows: wire.rows, isSound: wire.sound, hasRoom: wire.room)
        digest.earlierRevision = wire.earlierRevision
        self = .digest(digest)
    }
}
