// Nobody founds a cluster while a disk has the log of a voter, no member runs under an ID whose log is lost, and no member deletes
// the log of a voter. The checker goes by committed entries and by what is on the disks, and not by what members say.

import EtcdBase
import EtcdRaftMessages

struct MemberHistories {
    /// The slot in which each ID has run.
    private(set) var slots: [MemberID: Int] = [:]
    /// The IDs whose logs are still there, even if they are damaged or set aside.
    private var kept: Set<MemberID> = []
    /// The IDs that have ever been voters.
    private var voters: Set<MemberID> = []

    mutating func applied(_ entry: Entry) {
        guard entry.type == .confChange, let change = try? ConfChange(decoding: entry.data), change.type == .addNode else { return }
        voters.insert(change.nodeID)
    }

    mutating func started(_ id: MemberID, in slot: Int) throws(Violation) {
        if slots[id] != nil, !kept.contains(id) {
            throw Violation(checker: "own log", text: "m\(slot) starts as \(hexadecimal(id)), whose log is lost")
        }
        slots[id] = slot
        kept.insert(id)
    }

    func isUnused(_ id: MemberID) -> Bool { slots[id] == nil }

    mutating func lostDisk(of slot: Int) { kept = kept.filter { slots[$0] != slot } }

    mutating func deletesLog(of id: MemberID) throws(Violation) {
        if voters.contains(id) { throw Violation(checker: "own log", text: "the voter \(hexadecimal(id)) deletes its log") }
        kept.remove(id)
    }

    func founds(_ name: String) throws(Violation) {
        guard let voter = kept.intersection(voters).min() else { return }
        throw Violation(checker: "one cluster", text: "\(name) founds a cluster, but m\(slots[voter] ?? 0) has the log of a voter")
    }
}
