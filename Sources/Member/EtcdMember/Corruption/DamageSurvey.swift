// What the other voters have answered when a damaged member asked whether they are damaged, too. Its remedy depends on that.

import EtcdBase

struct DamageSurvey {
    /// The number of the round of questions.
    private var round: Int = 0
    private var sound: Set<MemberID> = []
    /// The round in which each of the others has last reported its damage.
    private var damaged: [MemberID: Int] = [:]
    /// The last round in which a voter has turned out to be damaged. Until then, it may have been sound.
    private var lastTurn: Int = 0

    mutating func beginRound() { round += 1 }

    mutating func note(_ id: MemberID, isDamaged: Bool) {
        if isDamaged, damaged[id] ?? -1 < lastTurn { lastTurn = round }
        damaged[id] = isDamaged ? round : nil
        if isDamaged { sound.remove(id) } else { sound.insert(id) }
    }

    /// A report of damage is outdated if another voter may have given a copy since.
    /// - Parameter isConnected: such a voter is asked in each round, so its report is as new as that of a sound one.
    func knowsDamage(of id: MemberID, isConnected: Bool) -> Bool {
        let lastSource: Int = sound.isEmpty || isConnected ? lastTurn : .max
        return damaged[id] ?? -1 >= lastSource
    }

    func knowsNoDamage(of id: MemberID) -> Bool { sound.contains(id) }
}
