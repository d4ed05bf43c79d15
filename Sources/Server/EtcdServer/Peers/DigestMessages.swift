// The request with which members compare their data. Go etcd answers it with 404.
//
//     POST /members/digest    {"index": I, "since": I}; the response is {"member": ID, "refusal": WORD}, or has the fields of `DataDigest`

import EtcdBase
import EtcdMember
import EtcdStateMachine

extension DigestRequest {
    static let path: String = "/members/digest"

    var encoded: Bytes { Bytes(JSONValue.object(["index": .unsigned(index), "since": .unsigned(since)]).encoded) }

    init?(decoding body: Bytes) {
        guard let json = try? JSONValue(parsing: body), let index = json["index"]?.unsigned, let since = json["since"]?.unsigned else {
            return nil
        }
        self.init(index: index, since: since)
    }
}

extension DigestAnswer {
    func encoded(by member: MemberID) -> Bytes {
        let json: JSONValue =
            switch self {
            case .refused(let refusal): .object(["member": .unsigned(member), "refusal": .string(refusal.rawValue)])
            case .digest(let digest):
                .object([
                    "member": .unsigned(member), "index": .unsigned(digest.mark.index), "revision": .signed(digest.mark.revision),
                    "compactRevision": .signed(max(digest.mark.compactRevision, 0)), "rows": .unsigned(digest.rows),
                    "users": .unsigned(digest.mark.users), "passwords": .unsigned(digest.mark.passwords),
                    "leases": .unsigned(digest.mark.leases), "members": .unsigned(digest.mark.members), "sound": .bool(digest.isSound),
                    "room": .bool(digest.hasRoom), "earlierRevision": digest.earlierRevision.map(JSONValue.signed) ?? .null,
                    "peerURLs": .unsigned(digest.mark.peerURLs),
                ])
            }
        return Bytes(json.encoded)
    }

    /// Nil unless it is this member's answer about this index. If two addresses led to one member, it would be a majority by itself.
    init?(decoding body: Bytes, of member: MemberID, at index: LogIndex) {
        guard let json = try? JSONValue(parsing: body), json["member"]?.unsigned == member else { return nil }
        if let word = json["refusal"]?.string {
            self = .refused(Refusal(rawValue: word) ?? .unknown)
            return
        }
        func revision(_ name: String) -> Int64? { json[name]?.unsigned.flatMap { Int64(exactly: $0) } }
        guard json["index"]?.unsigned == index, let newest = revision("revision"), let compacted = revision("compactRevision"),
            let rows = json["rows"]?.unsigned, let users = json["users"]?.unsigned, let passwords = json["passwords"]?.unsigned,
            let leases = json["leases"]?.unsigned, let members = json["members"]?.unsigned, let isSound = json["sound"]?.bool,
            let hasRoom = json["room"]?.bool, let peerURLs = json["peerURLs"]?.unsigned
        else { return nil }
        let mark: StateMark = StateMark(
            index: index, revision: newest, compactRevision: compacted, users: users, passwords: passwords, leases: leases,
            members: members, peerURLs: peerURLs)
        var digest: DataDigest = DataDigest(mark: mark, rows: rows, isSound: isSound, hasRoom: hasRoom)
        digest.earlierRevision = revision("earlierRevision")
        self = .digest(digest)
    }
}
