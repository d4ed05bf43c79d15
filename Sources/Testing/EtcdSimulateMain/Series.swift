// Tests that need many runs. They are part of this program, and not unit tests, because an optimised run is twenty times faster.

import EtcdSimulation

/// One test of `simulate --suite`.
struct Series {
    let name: String
    /// In how many runs each exemption may be used. Others may be used in none.
    let ceilings: [Exemption: Int]
    let body: (inout Findings) -> Void

    init(_ name: String, ceilings: [Exemption: Int] = [:], _ body: @escaping (inout Findings) -> Void) {
        self.ceilings = ceilings
        self.name = name
        self.body = body
    }

    /// Runs all series, and prints what each has found. Returns whether all have passed.
    static func runSuite() -> Bool {
        let all = faults + joining + [sites] + plantedBugs
        var failed = 0
        for series in all {
            var findings = Findings()
            series.body(&findings)
            for exemption in Exemption.allCases {
                let (uses, ceiling) = (findings.exemptions[exemption] ?? 0, series.ceilings[exemption] ?? 0)
                findings.expect(uses <= ceiling, "\(uses) runs use the exemption \(exemption), and not at most \(ceiling)")
            }
            print("\(findings.problems.isEmpty ? "ok    " : "FAILED") \(series.name)")
            let used = Exemption.allCases.compactMap { kind in
                series.ceilings[kind].map { "\(kind) \(findings.exemptions[kind] ?? 0)/\($0)" }
            }
            if !used.isEmpty { print("       exemptions and their ceilings: \(used.joined(separator: ", "))") }
            for problem in findings.problems { print("       \(problem)") }
            if !findings.problems.isEmpty { failed += 1 }
        }
        print("\(all.count - failed) passed, \(failed) failed")
        return failed == 0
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
