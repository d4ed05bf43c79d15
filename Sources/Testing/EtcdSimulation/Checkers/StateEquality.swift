// Members that have applied the same entries have the same keys, leases and members: their hashes at an index are equal.

import EtcdBase

struct StateEquality<Digest: Equatable> {
    private var digests: [LogIndex: (digest: Digest, member: MemberID)] = [:]

    subscript(index: LogIndex) -> Digest? { digests[index]?.digest }

    mutating func check(_ digest: Digest, at index: LogIndex, _ id: MemberID) throws(Violation) {
        guard let known = digests[index] else {
            digests[index] = (digest, id)
            return
        }
        if known.digest != digest {
            throw Violation(
                checker: "state equality",
                text: "at index \(index) \(hexadecimal(known.member)) holds \(known.digest), \(hexadecimal(id)) \(digest)")
        }
    }
}
