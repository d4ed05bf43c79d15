// The contents of `member/flags`: what a member with `auto` or `join` remembers of its own flags and those of the others.

import EtcdBase
import EtcdMember

struct FlagMemory: Equatable {
    /// The last `--initial-advertise-peer-urls` that needed no move, or whose move is applied. A flag that has not changed may just be
    /// older than an operator's `member update`.
    var peerURLs: [String]
    /// Without them, a member that is absent after a restart of all would count with the lowest limit of learners.
    var traits: [MemberID: MemberTraits]

    var json: JSONValue {
        let heard: [JSONValue.Member] = traits.sorted { $0.key < $1.key }.map { id, traits in
            let fields: JSONValue = .object([
                "learnersMax": .unsigned(UInt64(max(0, traits.learnersMax))), "wantsVote": .bool(traits.wantsVote),
            ])
            return JSONValue.Member(key: String(id), value: fields)
        }
        return .object(["peerURLs": .array(peerURLs.map { .string($0) }), "heard": .object(heard)])
    }
}

extension FlagMemory {
    init?(json: JSONValue?) {
        guard let urls = json?["peerURLs"]?.array?.compactMap(\.string) else { return nil }
        self.init(peerURLs: urls, traits: [:])
        for entry in json?["heard"]?.members ?? [] {
            guard let id = MemberID(entry.key), let limit = entry.value["learnersMax"]?.unsigned,
                let wantsVote = entry.value["wantsVote"]?.bool
            else { continue }
            traits[id] = MemberTraits(learnersMax: Int(clamping: limit), wantsVote: wantsVote)
        }
    }
}
