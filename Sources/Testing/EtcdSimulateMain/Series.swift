// Tests that need many runs. They are part of this program, and not unit tests, because an optimised run is twenty times faster.

import Dispatch
import EtcdSimulation
import Synchronization

/// One test of `simulate --suite`.
struct Series: Sendable {
    let name: String
    /// In how many runs each exemption may be used. Others may be used in none.
    let ceilings: [Exemption: Int]
    let body: @Sendable (inout Findings) -> Void

    init(_ name: String, ceilings: [Exemption: Int] = [:], _ body: @escaping @Sendable (inout Findings) -> Void) {
        self.ceilings = ceilings
        self.name = name
        self.body = body
    }

    /// Runs all series, one on each core, and prints what each has found when it ends. Returns whether all have passed.
    static func runSuite() -> Bool {
        // The short ones come last, so that no core waits long for the end.
        let all = [sites] + joining + faults + plantedBugs
        let failures = Atomic<Int>(0)
        DispatchQueue.concurrentPerform(iterations: all.count) { index in
            if !all[index].run() { failures.add(1, ordering: .relaxed) }
        }
        let failed = failures.load(ordering: .relaxed)
        print("\(all.count - failed) passed, \(failed) failed")
        return failed == 0
    }

    /// Returns whether the series has passed.
    private func run() -> Bool {
        var findings = Findings()
        body(&findings)
        for exemption in Exemption.allCases {
            let (uses, ceiling) = (findings.exemptions[exemption] ?? 0, ceilings[exemption] ?? 0)
            findings.expect(uses <= ceiling, "\(uses) runs use the exemption \(exemption), and not at most \(ceiling)")
        }
        var lines = ["\(findings.problems.isEmpty ? "ok    " : "FAILED") \(name)"]
        let used = Exemption.allCases.compactMap { kind in ceilings[kind].map { "\(kind) \(findings.exemptions[kind] ?? 0)/\($0)" } }
        if !used.isEmpty { lines.append("exemptions and their ceilings: \(used.joined(separator: ", "))") }
        lines += findings.problems
        // One call, so that the lines of two series do not mix.
        print(lines.joined(separator: "\n       ") + "\n", terminator: "")
        return findings.problems.isEmpty
    }
}

/// What has gone wrong in a series.
struct Findings {
    private(set) var problems: [String] = []
    private(set) var exemptions: [Exemption: Int] = [:]

    mutating func expect(_ holds: Bool, _ problem: @autoclosure () -> String) {
        if !holds { problems.append(problem()) }
    }

    /// Runs a cluster, which must keep every promise.
    @discardableResult
    mutating func run(_ settings: SimulationSettings, _ name: String? = nil) -> SimulationCounts {
        let result = Simulation(settings).run()
        if let violation = result.violation { problems.append("\(name ?? "seed \(settings.seed)"): \(violation)") }
        for exemption in result.counts.exemptions { exemptions[exemption, default: 0] += 1 }
        return result.counts
    }

    /// Expects that something has happened so often in all runs together, because runs in which nothing happened prove nothing.
    mutating func expect(_ what: String, _ count: KeyPath<SimulationCounts, Int>, in runs: [SimulationCounts], atLeast least: Int) {
        let sum = runs.reduce(0) { $0 + $1[keyPath: count] }
        expect(sum >= least, "\(sum) \(what), and not at least \(least)")
    }
}
