import EtcdSimulation
import Testing

@Suite("Simulated overload")
struct OverloadTests {
    /// The first seed overloads the log, and the second the member's thread.
    @Test(
        "callers get shares by their weights, and a light one waits little, unless a bug is planted",
        arguments: [13, 29], [nil, PlantedBug.ignoreWeights, .mixUpCallers])
    func shares(seed: UInt64, bug: PlantedBug?) {
        var settings = SimulationSettings.varied(seed: seed)
        (settings.members, settings.clients, settings.bug) = (3, 1, bug)
        (settings.seconds, settings.servingSeconds, settings.catchUpSeconds) = (4, 2, 2)
        let violation = Simulation(settings).run().violation
        #expect(violation?.checker == (bug == nil ? nil : "fair shares"), "\(String(describing: violation))")
    }
}
