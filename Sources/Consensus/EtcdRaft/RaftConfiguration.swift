// The settings of a Raft node.

package import EtcdBase

package enum ReadOnlyOption: Sendable, Hashable {
    /// A quorum confirms the leader for every batch of reads.
    case safe
    /// The leader relies on its lease, without asking a quorum. This is safe only if the members' clocks run at about
    /// the same rate.
    case leaseBased
}

/// It has more than 15 properties because each setting has its own.
package struct RaftConfiguration: Sendable {
    /// This member's identifier. 0 and the values of `LocalTarget` are not allowed.
    package var id: MemberID
    /// Ticks without a message from a leader before a member starts an election. The actual number is drawn at random
    /// from `electionTicks..<2 * electionTicks`.
    package var electionTicks: Int
    /// Ticks between the leader's heartbeats.
    package var heartbeatTicks: Int
    /// Limit on the entries of one append, in bytes. An append has at least one entry, whatever its size.
    package var maxSizePerMessage: UInt64
    /// Limit on the entries that were handed out for applying and are not yet reported as applied, in bytes. 0 means
    /// `maxSizePerMessage`.
    package var maxCommittedSizePerReady: UInt64
    /// Limit on the data of uncommitted entries, in bytes. Beyond it the leader drops proposals. 0 means no limit.
    package var maxUncommittedEntriesSize: UInt64
    /// Limit on the number of unacknowledged appends to one follower.
    package var maxInflightMessages: Int
    /// Limit on the entries' data in the unacknowledged appends to one follower, in bytes. 0 means no limit.
    package var maxInflightBytes: UInt64
    /// The leader steps down if it received nothing from a quorum for an election timeout. Members that have a leader
    /// ignore vote requests.
    package var checkQuorum: Bool
    /// Before an election a member asks the others whether it could win, without raising its term. So a member that was
    /// cut off does not depose the leader when it returns.
    package var preVote: Bool
    package var readOnlyOption: ReadOnlyOption
    /// Followers drop proposals instead of passing them on to the leader.
    package var disableProposalForwarding: Bool
    /// The leader appends every proposed configuration change, without checking whether it is allowed at the moment.
    package var disableConfChangeValidation: Bool
    /// A leader that is removed or becomes a learner steps down when it applies this change.
    package var stepDownOnRemoval: Bool
    /// Whether a Ready contains messages to local storage. They have the data to save and to apply, and the responses
    /// to deliver afterwards. The owner then does not call `advance`.
    package var asyncStorageWrites: Bool
    /// The seed for random election timeouts.
    package var seed: UInt64
    /// The index up to which entries are applied already. 0 means the index of the storage's snapshot.
    package var applied: LogIndex
    /// The lowest level of the log lines that are kept.
    package var minimumLogLevel: RaftLogLine.Level
    /// Whether `ready()` logs a change of the leader, as the run loop of etcd's Raft node does.
    package var logsLeaderChanges: Bool
    /// Whether to log acknowledgements of the disk for entries that a newer acknowledgement has already covered. Under
    /// load there are many.
    package var logsStaleAcknowledgements: Bool
    /// Whether a follower responds to an append that only raises its commit index, as in etcd. The response repeats an earlier one.
    package var acknowledgesCommits = true
    /// Whether a follower that is behind is probed at most once a tick, and without entries that it already got. etcd sends them after each
    /// response to a heartbeat, and each read causes one. A follower whose disk hangs gives these responses, and acknowledges nothing.
    package var pacesProbes: Bool = false
    /// With `asyncStorageWrites`: whether committed entries are handed out before this member has saved them. The owner must then store no
    /// state beyond `RaftNode.durableIndex`.
    package var appliesUnsaved: Bool = false
    /// For a member that may have lost entries which it has acknowledged: it neither campaigns with nor votes for a log that ends before this.
    package var logFloor = EntryPosition(term: 0, index: 0)
    /// The voters whose logs `logFloor` does not cover yet. The member neither campaigns nor votes until it has heard them.
    package var unheardVoters: Set<MemberID> = []
    /// Whether a member that has only the entries of its bootstrap refuses candidates with later ones, until the owner has vetted one. The
    /// member may have lost its disk, and have bootstrapped again.
    package var vetsCandidates: Bool = false

    /// The defaults are those of etcd's server, except for `asyncStorageWrites`.
    package init(
        id: MemberID,
        electionTicks: Int = 10,
        heartbeatTicks: Int = 1,
        maxSizePerMessage: UInt64 = 1 << 20,
        maxCommittedSizePerReady: UInt64 = 0,
        maxUncommittedEntriesSize: UInt64 = 0,
        maxInflightMessages: Int = 512,
        maxInflightBytes: UInt64 = 0,
        checkQuorum: Bool = true,
        preVote: Bool = true,
        readOnlyOption: ReadOnlyOption = .safe,
        disableProposalForwarding: Bool = false,
        disableConfChangeValidation: Bool = false,
        stepDownOnRemoval: Bool = false,
        asyncStorageWrites: Bool = true,
        seed: UInt64 = 0,
        applied: LogIndex = 0,
        minimumLogLevel: RaftLogLine.Level = .info,
        logsLeaderChanges: Bool = true,
        logsStaleAcknowledgements: Bool = true
    ) {
        self.id = id
        self.electionTicks = electionTicks
        self.heartbeatTicks = heartbeatTicks
        self.maxSizePerMessage = maxSizePerMessage
        self.maxCommittedSizePerReady = maxCommittedSizePerReady
        self.maxUncommittedEntriesSize = maxUncommittedEntriesSize
        self.maxInflightMessages = maxInflightMessages
        self.maxInflightBytes = maxInflightBytes
        self.checkQuorum = checkQuorum
        self.preVote = preVote
        self.readOnlyOption = readOnlyOption
        self.disableProposalForwarding = disableProposalForwarding
        self.disableConfChangeValidation = disableConfChangeValidation
        self.stepDownOnRemoval = stepDownOnRemoval
        self.asyncStorageWrites = asyncStorageWrites
        self.seed = seed
        self.applied = applied
        self.minimumLogLevel = minimumLogLevel
        self.logsLeaderChanges = logsLeaderChanges
        self.logsStaleAcknowledgements = logsStaleAcknowledgements
    }

    package func validate() throws(RaftError) {
        if id == 0 { throw .invalidConfiguration("cannot use none as id") }
        if LocalTarget.isLocal(id) { throw .invalidConfiguration("cannot use local target as id") }
        if heartbeatTicks <= 0 { throw .invalidConfiguration("heartbeat tick must be greater than 0") }
        if electionTicks <= heartbeatTicks {
            throw .invalidConfiguration("election tick must be greater than heartbeat tick")
        }
        if maxInflightMessages <= 0 {
            throw .invalidConfiguration("max inflight messages must be greater than 0")
        }
        if maxInflightBytes != 0 && maxInflightBytes < maxSizePerMessage {
            throw .invalidConfiguration("max inflight bytes must be >= max message size")
        }
        if readOnlyOption == .leaseBased && !checkQuorum {
            throw .invalidConfiguration("CheckQuorum must be enabled when ReadOnlyOption is ReadOnlyLeaseBased")
        }
    }

    /// A copy of the settings in which each 0 with a special meaning is replaced by the limit that it stands for.
    func resolved() -> RaftConfiguration {
        var resolved = self
        if maxUncommittedEntriesSize == 0 { resolved.maxUncommittedEntriesSize = .max }
        // With a limit of 0 nothing would ever be applied; 1 means one entry at a time.
        if maxCommittedSizePerReady == 0 { resolved.maxCommittedSizePerReady = max(maxSizePerMessage, 1) }
        if maxInflightBytes == 0 { resolved.maxInflightBytes = .max }
        return resolved
    }
}

/// The identifiers of local storage as the receiver or sender of messages.
package enum LocalTarget {
    package static let append: MemberID = .max
    package static let apply: MemberID = .max - 1

    package static func isLocal(_ id: MemberID) -> Bool { id >= apply }
}
