// Advice never harms, in any row of the table.

import EtcdCondition
import Testing

@Suite("Remedy")
struct RemedyTests {
    /// No command of etcd cures these.
    private static let outside: [Finding.Code] = [
        .diskStalled, .diskSlow, .writesStalled, .processStarved, .linkDown, .memberLags, .callsFail, .logBlocked, .backupFailing,
        .certificateUnusable, .certificateRefused,
    ]

    @Test("a member is given up only beside a sound quorum, and writes only if nobody else has data", arguments: Finding.Code.allCases)
    func harm(code: Finding.Code) {
        for others in Circumstances.Others.allCases {
            for (bits, process) in (0..<16).flatMap({ bits in Circumstances.Process.allCases.map { (bits, $0) } }) {
                var circumstances = Circumstances(name: "m1", id: 1, others: others)
                (circumstances.isReadReplica, circumstances.repairsItself) = (bits & 1 > 0, bits & 2 > 0)
                (circumstances.hasLearnerPlace, circumstances.hasDatabase, circumstances.process) = (bits & 4 > 0, bits & 8 > 0, process)
                let remedy = Remedy(code, circumstances)
                let script = remedy.commands.joined()
                if script.contains("member re") {
                    #expect([.sound, .unknown].contains(others) && ![.dataDisputed, .corruptAlarm].contains(code), "\(circumstances)")
                    #expect(others == .sound || remedy.line.contains("if the other members are sound"), "\(circumstances)")
                    #expect(!circumstances.repairsItself && script.contains("member replace") != circumstances.isReadReplica)
                    #expect((circumstances.hasLearnerPlace || circumstances.isReadReplica) && process != .neverStarted)
                }
                if Remedy.instead(ofGivingUp: code, circumstances) == nil {
                    #expect(others == .sound && (circumstances.repairsItself || script.contains("member re")), "\(circumstances)")
                }
                if script.contains("repair-keys") {
                    #expect(process != .holdsUnlinkedDatabase)
                }
                if script.contains("snapshot restore") {
                    #expect(others == .absent && remedy.line.contains("may lose"), "\(circumstances)")
                }
                if Self.outside.contains(code) { #expect(script.isEmpty) }
                #expect(!script.isEmpty || Self.outside.contains(code) || circumstances.repairsItself || remedy.text.contains(" with --"))
            }
        }
    }

    @Test("the others count as sound only if they can remove the member, and go on without it")
    func others() {
        let (sound, down, damaged) = ((true, false), (false, false), (true, true))
        #expect(Circumstances.Others([]) == .absent && Circumstances.Others([damaged, damaged]) == .damaged)
        #expect(Circumstances.Others([sound, damaged]) == .sound && Circumstances.Others([sound, down]) == .tooFew)
        #expect(Circumstances.Others([sound]) == .sound && Circumstances.Others([sound], isSilentVoter: true) == .tooFew)
        #expect(Circumstances.Others([damaged, damaged, damaged, down]) == .tooFew)
        #expect(Circumstances.Others([sound, sound, sound, down]) == .tooFew, "the cluster would refuse the successor")
        #expect(Circumstances.Others([sound, sound, sound, down], isSilentVoter: true) == .sound)
    }

    @Test("a member that does not start is never told to start as it is")
    func failedStarts() {
        func remedy(_ damage: StartDamage, _ others: Circumstances.Others = .unknown) -> Remedy? {
            damage.finding(cause: "", Circumstances(name: "m1", others: others))?.remedy
        }
        #expect(remedy(.database)?.action == .enableRepair && remedy(.database, .tooFew)?.action == .enableRepair)
        #expect(remedy(.onlyDatabase)?.action == .rebuildDatabase && remedy(.databaseOfRemovedMember) == nil)
        #expect(remedy(.onlyData)?.action == .restoreBackup, "a start has just shown that the log is not complete")
        #expect(remedy(.database, .absent)?.action == .rebuildDatabase, "a forced start takes no copy")
        for damage in [StartDamage.log, .databaseAndMembers] { #expect(remedy(damage)?.line.hasPrefix("if the other members") == true) }
    }

    @Test(
        "a restore gets a new directory for a separate log, which the old data do not contain",
        arguments: [("", ""), ("/log/", " --wal-dir=/log.restored"), ("/d/log", " --wal-dir=/d.restored/log")])
    func separateLog(wal: String, flag: String) {
        var circumstances = Circumstances(name: "m", others: .absent)
        (circumstances.paths.data, circumstances.paths.wal) = ("/d", wal)
        for code: Finding.Code in [.databaseUnusable, .logDamaged] {
            #expect(Remedy(code, circumstances).commands[0].contains(" --data-dir=/d.restored\(flag) --name=m "))
        }
    }

    @Test("names and paths stay single words")
    func quoting() {
        var circumstances = Circumstances(name: "-a; b", peerURLs: ["http://[::1]:2380"], others: .sound)
        #expect(Remedy(.dataDiffer, circumstances).commands == ["etcdctl member replace --peer-urls='http://[::1]:2380' -- '-a; b'"])
        (circumstances.others, circumstances.paths.data, circumstances.paths.backupKey) = (.absent, "/my data", "/$key")
        #expect(
            Remedy(.databaseDamaged, circumstances).commands == [
                "etcdutl repair-keys --data-dir='/my data' --from=BACKUP --backup-key-file='/$key'"
            ])
    }
}
