// The lives of sites: see `SiteLife`.

import EtcdSimulation

extension Series {
    /// Lives with rare forks and clocks.
    private static let rareSeeds: [UInt64] = [
        334, 363, 373, 412, 428, 659, 729, 765, 1899, 2564, 3572, 3700, 5390, 10_230, 11_381, 20_671, 20_846, 31_399, 41_294, 7_201_346,
        7_201_494, 7_201_972, 7_300_066, 7_401_578, 990_017_269,
    ]

    static var sites: Series {
        Series("a restore gives what the operator expects, and the cluster knows beforehand") { findings in
            let (problems, tallies) = runSites(Array(1...120) + rareSeeds)
            for problem in problems { findings.expect(false, problem) }
            for tally in SiteLife.Tally.allCases {
                findings.expect((tallies[tally] == nil) == (tally == .cloneInSeparateBackup), "\(tallies[tally] ?? 0) times \(tally)")
            }
        }
    }

    static func runSites(_ seeds: some Sequence<UInt64>, trace: (@Sendable (String) -> Void)? = nil) -> (
        problems: [String], tallies: [SiteLife.Tally: Int]
    ) {
        var problems: [String] = []
        var tallies: [SiteLife.Tally: Int] = [:]
        for seed in seeds {
            let life = SiteLife(seed: seed, trace: trace)
            if let problem = life.run() { problems.append("seed \(seed) FAILED: \(problem)") }
            tallies.merge(life.tallies, uniquingKeysWith: +)
        }
        return (problems, tallies)
    }
}
