// The promises of locks and elections, checked at the end of a run against the history of their keys:
//
// - A winner's key is the oldest one, and stays until its client releases it or its lease ends.
// - Calls that are cancelled or fail leave no key, unless their member has reason to doubt.
// - Only the leader proclaims. Observers see only leaders, in order, with each further value.

import EtcdBase
import EtcdMessages

struct QueuePromises {
    /// A member for as long as it learns the outcome of all its proposals: until it stops or installs a snapshot.
    struct Witness: Hashable {
        var slot: Int
        var incarnation: Int
        var replacedAt: Int64
    }

    /// What a successful response says about a key.
    enum Claim {
        case locked(revision: Int64)
        case elected(created: Int64)
        case proclaimed(Bytes, created: Int64, revision: Int64)
    }

    private var claims: [(key: Bytes, claim: Claim)] = []
    private var callKeys: [UInt64: Bytes] = [:]
    private var witnesses: [Bytes: Set<Witness>] = [:]
    private var wonKeys: Set<Bytes> = []
    /// The store's revision when the client first asked to delete the key.
    private var releases: [Bytes: Int64] = [:]
    private var observations: [UInt64: [KeyValue]] = [:]

    mutating func called(_ call: UInt64, for key: Bytes, at witness: Witness) {
        callKeys[call] = key
        witnesses[key, default: []].insert(witness)
    }

    /// To be called for each successful response, also if its client no longer waits: the member cannot know that.
    mutating func responded(to call: UInt64) { if let key = callKeys[call] { wonKeys.insert(key) } }

    mutating func received(_ claim: Claim, for key: Bytes) { claims.append((key, claim)) }

    mutating func released(_ key: Bytes, after revision: Int64) { releases[key] = releases[key] ?? revision }

    mutating func observed(_ leader: KeyValue, by call: UInt64) { observations[call, default: []].append(leader) }

    /// - Parameter revocations: the revisions at which the end of a lease has deleted keys.
    func checkWinners(_ history: QueueHistory, revocations: Set<Int64>) throws(Violation) {
        for (key, claim) in claims {
            guard let place = place(of: key, with: claim, history) else {
                throw Violation(checker: "mutual exclusion", text: "\(key) did not own its queue, but was told \(claim)")
            }
            if place.deleted != .max, !revocations.contains(place.deleted), place.deleted <= releases[key] ?? .max {
                throw Violation(checker: "mutual exclusion", text: "\(key) was told \(claim), but a member deleted it at \(place.deleted)")
            }
        }
    }

    /// Nil if the claim is false.
    private func place(of key: Bytes, with claim: Claim, _ history: QueueHistory) -> QueueHistory.Place? {
        history.places.first { place in
            guard place.key == key else { return false }
            switch claim {
            case .locked(let revision): return place.owns(at: revision)
            case .elected(let created): return place.created == created && place.oldestFrom < place.deleted
            case .proclaimed(let value, let created, let revision):
                return place.created == created && place.owns(at: revision) && place.values[revision] == value
            }
        }
    }

    /// To be called when all calls have ended, and lost deletions have had the time to be repeated.
    /// - Returns: how many keys the members had to delete, and did.
    func checkAbandonedKeys(_ history: QueueHistory, revocations: Set<Int64>, present: Set<Witness>) throws(Violation) -> Int {
        let abandoned = history.places.filter { place in
            guard let called = witnesses[place.key] else { return false }
            return called.count == 1 && called.isSubset(of: present) && !wonKeys.contains(place.key)
        }
        if let left = abandoned.first(where: { $0.deleted == .max }) {
            throw Violation(checker: "abandoned keys", text: "\(left.key) is left, although its member knows that no call has won with it")
        }
        return abandoned.count { !revocations.contains($0.deleted) }
    }

    /// - Parameter open: the elections of the observers that are still connected, by their calls.
    func checkObservers(_ history: QueueHistory, open: [UInt64: Bytes]) throws(Violation) {
        for call in Set(observations.keys).union(open.keys).sorted() {
            func broken(_ text: String) -> Violation { Violation(checker: "observers", text: "call \(call) \(text)") }
            var last: (created: Int64, revision: Int64) = (0, 0)
            for leader in observations[call] ?? [] {
                let revision = leader.modRevision
                guard let place = history.place(of: leader.key, at: revision), place.values[revision] == leader.value,
                    place.oldestFrom < place.put(after: revision) ?? place.deleted
                else { throw broken("sees \(leader.key) of revision \(revision), which never led") }
                guard place.created > last.created || (place.created == last.created && place.put(after: last.revision) == revision) else {
                    throw broken("sees \(leader.key) of revision \(revision) right after revision \(last.revision)")
                }
                last = (place.created, revision)
            }
            if let name = open[call], let owner = history.owner(of: name), owner.values.keys.max() != last.revision {
                throw broken("has not seen the last value of \(owner.key)")
            }
        }
    }
}
