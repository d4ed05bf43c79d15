// What a member asks of a voter in order to join its cluster, and the voter's answer.

package import EtcdBase
package import EtcdMembership

package struct JoinRequest: Sendable, Equatable {
    package enum Wish: Sendable, Equatable {
        /// To become a learner.
        /// - Parameter replacing: the member that the asker has seen with its own peer URL. No other one is removed for it, so a
        ///   request that arrives late cannot remove the asker's next self.
        case admission(replacing: MemberID?)
        /// To become a voter.
        /// - Parameter members: the members as the asker has applied them.
        case promotion(members: [MemberID])
        /// To hear that the others have a quorum and have not removed the asker, before it sets its damaged log aside.
        case assurance
        /// To be called at the asker's peer URLs from now on.
        case move
    }

    package var wish: Wish
    package var asker: ListedMember
    /// The asker's random number, which becomes its ID. So it can repeat a request whose answer was lost, and never takes an ID that
    /// another process has used.
    package var number: UInt64
    package var token: String
    package var traits: MemberTraits
    package var version: SemanticVersion

    package init(
        _ wish: Wish, asker: ListedMember, number: UInt64, token: String, traits: MemberTraits, version: SemanticVersion = .server
    ) {
        self.wish = wish
        self.asker = asker
        self.number = number
        self.token = token
        self.traits = traits
        self.version = version
    }
}

package enum JoinAnswer: Sendable, Equatable {
    /// The wish is fulfilled, and these are the members now.
    /// - Parameter removed: only after an admission.
    case granted([ClusterMember], removed: Set<MemberID>? = nil)
    /// The asker's number is the ID of a removed member.
    case removed
    /// The reason is the end of a sentence that begins with the voter's name. The asker may try again.
    /// - Parameter isRemoved: whether the asker has the data of a removed member.
    case refused(String, isRemoved: Bool = false)
}
