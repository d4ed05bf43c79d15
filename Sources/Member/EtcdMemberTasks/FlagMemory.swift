// The contents of `member/flags`: what a member with `auto` or `join` remembers of its own flags and those of the others.

import EtcdBase
import EtcdMember

struct FlagMemory: Equatable {
    /// The last `--initial-advertise-peer-urls` that needed no move, or whose move is applied. A flag that has not changed may just be
    /// older than an operator's `member update`.
    var peerURLs: [String]
    /// Without them, a member that is absent after a restart of all would count with the lowest limit of learners.
    var traits: [MemberID: MemberTraits]

    var json: JSONValue { .object(["peerURLs": .array(peerURLs.map { .string($0) }), "heard": MemberTraits.json(of: traits)]) }
}

extension FlagMemory {
    init?(json: JSONValue?) {
        guard let urls = json?["peerURLs"]?.array?.compactMap(\.string) else { return nil }
        self.init(peerURLs: urls, traits: MemberTraits.byMember(json: json?["heard"]))
    }
}
