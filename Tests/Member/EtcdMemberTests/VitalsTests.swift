import EtcdBase
import Testing

@testable import EtcdMember

/// Member 1 beside member 2, with an election timeout of ten ticks.
private struct Observer {
    var monitor = VitalsMonitor(id: 1, electionTimeout: .seconds(1))
    var now = Instant(nanoseconds: 0)

    mutating func run(ticks: Int, hearing vitals: Vitals? = nil, sync: Duration? = nil) {
        for _ in 0..<ticks {
            now = now + .milliseconds(100)
            if let vitals { monitor.heard(2, vitals, now: now) }
            var times = HostTimes()
            times.sync = sync
            _ = monitor.tick(Vitals(), times, others: [2], commit: 0, now: now)
        }
    }
}

@Suite("Vitals of members")
struct VitalsTests {
    @Test func theyArriveAsTheyWereSent() throws {
        let vitals = Vitals(
            sync: .zero, lateness: .seconds(1), isStalled: true, hasSlowDatabase: true, isFitToLead: false, applied: 7, unheard: [2],
            steady: [3, .max], sentAt: 0, roundTrips: [2: .zero, 3: .milliseconds(5)])
        for sent in [vitals, Vitals()] {
            #expect(try Vitals(decoding: sent.encoded) == sent && !sent.encoded.isEmpty)
            #expect(Vitals.Echo(decoding: sent.encoded) == nil)
        }
        #expect(Vitals.Echo(decoding: Vitals.Echo(sentAt: 0).encoded)?.sentAt == 0)
    }

    @Test func roundTripsAreMeasuredOnlyWhileAMemberIsStarved() throws {
        var observer = Observer()
        observer.run(ticks: 5, hearing: Vitals())
        #expect(observer.monitor.cluster.own.sentAt == nil)
        let starved = Vitals(lateness: .milliseconds(50))
        observer.run(ticks: 1, hearing: starved)
        let echo = Vitals.Echo(sentAt: try #require(observer.monitor.cluster.own.sentAt))
        observer.monitor.heard(2, echo: echo, now: observer.now + .milliseconds(70))
        observer.run(ticks: 1, hearing: starved)
        #expect(observer.monitor.cluster.own.roundTrips == [2: .milliseconds(70)])
        observer.run(ticks: 1, hearing: Vitals())
        observer.run(ticks: 1, hearing: starved)
        #expect(observer.monitor.cluster.own.roundTrips.isEmpty)
    }

    @Test func onlyAQuickSyncMakesALogQuickEnoughToLead() {
        var observer = Observer()
        observer.run(ticks: 1, sync: .milliseconds(1500))
        #expect(!observer.monitor.isLogTooSlowToLead)
        observer.run(ticks: 1, sync: .milliseconds(1500))
        observer.run(ticks: 600)
        #expect(observer.monitor.isLogTooSlowToLead)
        observer.run(ticks: 1, sync: .milliseconds(300))
        #expect(!observer.monitor.isLogTooSlowToLead)
    }

    @Test func aLinkStopsBeingSteadyWellBeforeItIsLost() {
        var observer = Observer()
        observer.run(ticks: 25, hearing: Vitals())
        #expect(observer.monitor.cluster.own.steady.isEmpty)
        observer.run(ticks: 10, hearing: Vitals())
        #expect(observer.monitor.cluster.own.steady == [2])
        observer.run(ticks: 10)
        #expect(observer.monitor.cluster.own.steady.isEmpty && observer.monitor.cluster.lost.isEmpty)
        observer.run(ticks: 10)
        #expect(observer.monitor.cluster.lost == [2] && observer.monitor.cluster.own.unheard == [2])
        observer.run(ticks: 1, hearing: Vitals(unheard: [1]))
        #expect(observer.monitor.cluster.lost == [2] && observer.monitor.cluster.own.unheard.isEmpty)
    }

    @Test func theOtherEndHasTimeToHearAMemberThatWasAway() {
        var observer = Observer()
        observer.run(ticks: 25)
        #expect(observer.monitor.brokenLinks(now: observer.now) == [2])
        observer.monitor.heard(2, Vitals(unheard: [1]), now: observer.now)
        #expect(observer.monitor.brokenLinks(now: observer.now).isEmpty)
        observer.run(ticks: 19, hearing: Vitals(unheard: [1]))
        #expect(observer.monitor.brokenLinks(now: observer.now).isEmpty)
        observer.run(ticks: 1, hearing: Vitals(unheard: [1]))
        #expect(observer.monitor.brokenLinks(now: observer.now) == [2])
        #expect(observer.monitor.hasWitness(for: 2, now: observer.now))
    }

    @Test func aSilentMemberIsNoWitness() {
        var observer = Observer()
        observer.run(ticks: 5, hearing: Vitals(steady: [3]))
        #expect(observer.monitor.hasWitness(for: 3, now: observer.now))
        observer.run(ticks: 10)
        #expect(!observer.monitor.hasWitness(for: 3, now: observer.now))
    }

    @Test func aPausedProcessMissesNobody() {
        var observer = Observer()
        observer.run(ticks: 5, hearing: Vitals())
        observer.now = observer.now + .seconds(30)
        observer.run(ticks: 5)
        #expect(observer.monitor.cluster.lost.isEmpty)
    }

    @Test func aBurstHasNoMedian() {
        var observer = Observer()
        observer.run(ticks: 20, sync: .seconds(1))
        #expect(observer.monitor.cluster.own.sync == nil)
        observer.run(ticks: 15, sync: .seconds(1))
        #expect(observer.monitor.cluster.own.sync == .seconds(1))
        observer.run(ticks: 50)
        #expect(observer.monitor.cluster.own.sync == nil)
    }

    @Test func aMemberLagsByTimeAndNotByEntries() {
        var observer = Observer()
        observer.run(ticks: 45, hearing: Vitals(applied: 1_000_000))
        #expect(observer.monitor.entriesBehind(applied: 0) == nil)
        observer.run(ticks: 15, hearing: Vitals(applied: 1_000_000))
        #expect(observer.monitor.entriesBehind(applied: 999_999) == 1 && observer.monitor.entriesBehind(applied: 1_000_000) == nil)
    }
}
