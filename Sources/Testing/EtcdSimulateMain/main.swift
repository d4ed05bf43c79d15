// simulate: runs whole clusters under simulated faults, seed by seed.

import EtcdSimulation
import Glibc

var first: UInt64 = 1
var seeds: UInt64 = 1
/// The number of members; nil if the seed determines it.
var members: Int?
var seconds: Int?
var bug: PlantedBug?
var scenario: Scenario?
var damage: DatabaseDamage?
var joining: JoiningPlan?
var drawsSites: Bool = false
var trace: (@Sendable (String) -> Void)?
var arguments = CommandLine.arguments.dropFirst()

@MainActor func value(_ flag: String) -> UInt64 {
    guard let text = arguments.popFirst(), let number = UInt64(text) else {
        print("\(flag) needs a number")
        exit(2)
    }
    return number
}

while let flag = arguments.popFirst() {
    switch flag {
    case "--suite": exit(Series.runSuite() ? 0 : 1)
    case "--seed": first = value(flag)
    case "--seeds": seeds = value(flag)
    case "--members": members = Int(value(flag))
    case "--time": seconds = Int(value(flag))
    case "--bug":
        guard let name = arguments.popFirst(), let named = PlantedBug(rawValue: name) else {
            print("--bug needs one of \(PlantedBug.allCases.map(\.rawValue).joined(separator: " "))")
            exit(2)
        }
        bug = named
    case "--scenario":
        guard let named = arguments.popFirst().flatMap(Scenario.init) else {
            print("--scenario needs one of \(Scenario.allCases.map(\.rawValue).joined(separator: " "))")
            exit(2)
        }
        scenario = named
    case "--damage":
        guard let named = arguments.popFirst().flatMap(DatabaseDamage.init) else {
            print("--damage needs one of \(DatabaseDamage.allCases.map(\.rawValue).joined(separator: " "))")
            exit(2)
        }
        damage = named
    case "--joining":
        guard let named = arguments.popFirst().flatMap(JoiningPlan.init(named:)) else {
            print(
                "--joining needs random, byHand, harm, mistakes, mistakesByHand, restores, one of \(JoiningPlan.Script.allCases.map(\.rawValue).joined(separator: " ")),"
            )
            print("or STEP:BLOW, where BLOW is crashAll, crash:SLOT, loseDisk:SLOT or failPower:OPERATIONS")
            exit(2)
        }
        joining = named
    case "--sites": drawsSites = true
    case "--trace": trace = { print($0) }
    default:
        print("usage: simulate --seed N [--seeds COUNT] [--members 3|5|7] [--time SECONDS] [--bug NAME] [--scenario NAME]")
        print("                [--damage NAME] [--joining PLAN] [--sites] [--trace]")
        exit(2)
    }
}

/// The processor time of this process in seconds. The simulator uses only one thread.
func processorSeconds() -> Double {
    var time = timespec()
    clock_gettime(CLOCK_PROCESS_CPUTIME_ID, &time)
    return Double(time.tv_sec) + Double(time.tv_nsec) / 1e9
}

if drawsSites {
    let (problems, tallies) = Series.runSites(first..<first + seeds, trace: trace)
    for problem in problems { print(problem) }
    print(SiteLife.Tally.allCases.map { "\($0) \(tallies[$0] ?? 0)" }.joined(separator: " "))
    print("\(seeds - UInt64(problems.count)) of \(seeds) seeds ran clean")
    exit(problems.isEmpty ? 0 : 1)
}

var failures: [UInt64] = []
for seed in first..<first + seeds {
    var one =
        joining?.settings(seed: seed) ?? scenario?.settings(seed: seed) ?? damage.map { .damaged($0, seed: seed) } ?? .varied(seed: seed)
    one.members = members ?? one.members
    one.seconds = seconds ?? one.seconds
    if let bug {
        one.bug = bug
        one.tokenKind = bug.tokenKind
    }
    one.trace = trace
    let result = Simulation(one).run()
    let counts = result.counts
    print(
        "seed \(seed) hash \(String(result.traceHash, radix: 16)) events \(counts.events) committed \(counts.committed) "
            + "acknowledged \(counts.acknowledged) reads \(counts.reads) unknown \(counts.unknown) elections \(counts.elections) "
            + "crashes \(counts.crashes) stops \(counts.stops) with key index \(counts.startsWithKeyIndex)+\(counts.startsWithOlderKeyIndex) disk \(counts.diskErrors) snapshots \(counts.snapshotsSent)/\(counts.snapshotsInstalled) "
            + "members +\(counts.membershipChanges) -\(counts.removals) learners \(counts.learners) promoted \(counts.promotions) expired \(counts.leasesExpired) checkpoints \(counts.leaseCheckpoints) defragmented \(counts.defragmentations) shrunk \(counts.shrunkFiles) watched \(counts.watchEvents) progress \(counts.watchProgress) walks \(counts.catchUpScans) locks \(counts.locks) kept alive \(counts.keepAlives) by followers \(counts.followerKeepAlives) "
            + "logins \(counts.logins) access changes \(counts.accessChanges) refused \(counts.refusals) repaired \(counts.repairs)/\(counts.damages) agreed \(counts.agreements) disputed \(counts.settledDisputes)"
    )
    if joining != nil {
        print(
            "seed \(seed) founded \(counts.foundings) steps \(counts.joiningSteps) lost disks \(counts.lostDisks) set aside \(counts.logsSetAside) "
                + "evicted \(counts.evictedLearners) superseded \(counts.supersededLearners) recovered \(counts.recoveries) "
                + "refused \(counts.refusedRecoveries) restarted \(counts.founderRestarts) restored \(counts.restores) "
                + "interrupted \(counts.interruptedRestores) pruned \(counts.prunedFiles) "
                + "moved \(counts.moves) splits \(counts.splitsReported) healed \(counts.healedClusters)")
    }
    if joining == .harm {
        print(
            "seed \(seed) damaged logs \(counts.damagedLogs) unreadable \(counts.unreadableSectors) concurrent \(counts.concurrentDamages) replaced \(counts.replacements) "
                + "hash checks \(counts.hashChecks) alarms \(counts.corruptAlarms) disarmed \(counts.disarmedAlarms) distrusted \(counts.distrustedDatabases)"
        )
    }
    if !counts.exemptions.isEmpty { print("seed \(seed) exempt \(counts.exemptions.map(\.rawValue).sorted().joined(separator: " "))") }
    if let violation = result.violation {
        failures.append(seed)
        print("seed \(seed) FAILED: \(violation)")
    }
}
let seedsPerSecond = (Double(seeds) / processorSeconds() * 10).rounded() / 10
print("\(seeds - UInt64(failures.count)) of \(seeds) seeds ran clean, \(seedsPerSecond) a second on one core")
if !failures.isEmpty {
    print("failed: \(failures.map(String.init).joined(separator: " "))")
    exit(1)
}
