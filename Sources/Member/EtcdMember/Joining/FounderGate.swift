// Keeps clients from a new cluster until it can heal. A founder that lost its disk while it was alone would found again, and the
// writes that it had acknowledged would be gone without a trace.

package import EtcdMembership

/// The founder stores it before its first log, and forgets it for good when it opens.
package struct FounderGate: Sendable, Equatable {
    /// With fewer voters, the loss of one leaves no quorum that could replace it.
    package static let healingVoters = 3

    package let votersAwaited: Int

    package init(listedVoters: Int) { votersAwaited = min(Self.healingVoters, listedVoters) }

    package func opens(with membership: Membership) -> Bool { membership.voters.count >= votersAwaited }
}
