// When another voter's report of damage is outdated.

import Testing

@testable import EtcdMember

@Suite("The survey of damage")
struct DamageSurveyTests {
    @Test("a silent voter may have taken a copy from a sound one")
    func silentVoter() {
        var survey = DamageSurvey()
        survey.note(2, isDamaged: true)
        #expect(survey.knowsDamage(of: 2, isConnected: false) && !survey.knowsDamage(of: 3, isConnected: true))
        survey.note(3, isDamaged: false)
        #expect(!survey.knowsDamage(of: 2, isConnected: false) && survey.knowsDamage(of: 2, isConnected: true))
    }

    @Test("a voter that turns out to be damaged outdates the reports of earlier rounds, once")
    func turn() {
        var survey = DamageSurvey()
        survey.note(2, isDamaged: true)
        survey.note(3, isDamaged: false)
        survey.beginRound()
        survey.note(3, isDamaged: true)
        #expect(!survey.knowsDamage(of: 2, isConnected: true) && !survey.knowsNoDamage(of: 3))
        survey.note(2, isDamaged: true)
        survey.beginRound()
        survey.note(3, isDamaged: true)
        #expect([2, 3].allSatisfy { survey.knowsDamage(of: $0, isConnected: false) })
    }
}
