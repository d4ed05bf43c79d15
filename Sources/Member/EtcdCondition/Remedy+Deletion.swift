// All advice about giving up files. Data that may have the last copy of a write are moved away, or left to the operator.

extension Remedy {
    /// Files that stand in the way, with their paths.
    package enum Hindrance: Sendable {
        /// The member has applied its removal, so a quorum has all its writes.
        case removedMember(String)
        /// The voters may be of a cluster that was forced or recovered without this member's last writes.
        case memberSaidToBeRemoved(String)
        /// The same, for a member with a damaged log, which may not even know its cluster.
        case memberUnknownToVoters
        /// Its files may lie in each of the directories, beside data that were set aside.
        case unfinishedRestore
        case unreadableNote(String)
        /// Only the operator knows whether its writes still matter.
        case earlierSpool
        case keyIndex(String)
        case selfSignedCertificates(String)
    }

    package static func advice(_ hindrance: Hindrance) -> String {
        switch hindrance {
        case .removedMember(let path): "delete \(path) to let it join"
        case .memberSaidToBeRemoved(let path): "move \(path) away to let it join as a new member"
        case .memberUnknownToVoters:
            "has no member with this peer URL, so this member was removed, or the cluster was restored without it; move its data "
                + "directory and any --wal-dir away to let it join, and keep them, because they may have writes that the cluster lacks"
        case .unfinishedRestore:
            "repeat the restore, or to start without its data, move the files of that directory and of any --wal-dir away"
        case .unreadableNote(let path):
            "\(path) is damaged, or was written by a newer release; delete it to start with the data as they are"
        case .earlierSpool:
            "the spool had files of an earlier cluster that never reached the bucket; delete them when you no longer need them"
        case .keyIndex(let path): "To start with the data as they are, remove \(path)"
        case .selfSignedCertificates(let path): "remove \(path): the next start makes new ones"
        }
    }
}
