// The base of the clients, the plans of faults, the operator and the judge, with short names for what all of them use.

import EtcdBase

class WorldPart {
    unowned let world: World

    init(_ world: World) { self.world = world }

    var settings: SimulationSettings { world.settings }
    var members: [SimulatedMember] { world.members }
    var now: VirtualTime { world.now }
    var clients: Clients { world.clients }
    var judge: Judge { world.judge }

    var rng: SeededRandom {
        get { world.rng }
        set { world.rng = newValue }
    }

    func record(_ text: @autoclosure () -> String) { world.record(text()) }
    func run(until end: VirtualTime, or isDone: () -> Bool = { false }) throws(Violation) { try world.run(until: end, or: isDone) }

    static func missed(_ state: String) -> Violation { Violation(checker: "scenario", text: "not reached: \(state)") }

    func require(_ state: String, _ isReached: Bool) throws(Violation) { if !isReached { throw Self.missed(state) } }

    func wait(_ state: String, _ isReached: () -> Bool) throws(Violation) {
        try run(until: world.faultsEnd, or: isReached)
        try require(state, isReached())
    }
}
