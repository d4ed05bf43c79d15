import EtcdCondition
import Testing

@Suite struct GateTests {
    @Test func aRestoredClusterAwaitsAMajorityOfThePresentList() {
        let voters = [nil, 1, 2, 3, 4, 7].map { Gate(restoredWith: 5).following(listedVoters: $0, isOnlyVoter: true).voters }
        #expect(voters == [3, 1, 2, 2, 3, 4])
    }

    @Test func theNeedForABackupOutlivesTheListAJoinAndTheNote() {
        let gate = Gate(restoredWith: 5, needsBackup: true)
        for derived in [gate, gate.ofJoiningMember] {
            #expect(derived.following(listedVoters: 1, isOnlyVoter: true).needsBackup && Gate(json: derived.json) == derived)
        }
    }

    @Test func theShortListOfAMemberThatJoinsOpensNothing() {
        let gate = Gate(.joined, voters: 3, needsRoot: true)
        #expect(gate.following(listedVoters: 2, isOnlyVoter: false) == gate)
        #expect(gate.following(listedVoters: 1, isOnlyVoter: true) == Gate(.joined, voters: 1, needsRoot: true))
        #expect(Gate(foundingWith: 5, needsRoot: false).following(listedVoters: 2, isOnlyVoter: false).voters == 2)
    }
}
