// Tells one bad object from a failure of the whole bucket. Servers have no common code for that, and some only cut the response off.
// So after each failed read, the client asks for a byte of other objects: the witnesses.

import EtcdBase

struct Witnesses {
    /// Any one of them may be bad itself, or pruned.
    private static let countMax: Int = 4
    /// A single failure may have been the end of an outage.
    static let roundsMin: Int = 2
    /// About ten seconds of errors.
    private static let roundsUsual: Int = 7
    /// A retired key spoils thousands of objects, and each reading meets them again. They get less patience for so long.
    private static let memory: Duration = .seconds(60)
    private static let roundsAfterVerdict: Int = 3

    private var names: [String] = []
    private var lastVerdict: Instant?

    /// - Parameter name: of a file of the backup that is not empty, and that was just read, written or listed.
    mutating func add(_ name: String) { names = (names.filter { $0 != name } + [name]).suffix(Self.countMax) }

    func others(than suspects: [String?]) -> [String] { names.filter { !suspects.contains($0) } }

    /// How often in a row an object has to fail with an error that may pass, while a witness is served.
    func roundsNeeded(now: Instant) -> Int {
        lastVerdict.map { now - $0 < Self.memory } == true ? Self.roundsAfterVerdict : Self.roundsUsual
    }

    mutating func noteVerdict(now: Instant) { lastVerdict = now }
}
