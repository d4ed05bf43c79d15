// The table of advice. The other voters count as sound if they respond, and no damage of theirs is known.

import EtcdBase

package struct Remedy: Sendable, Equatable {
    package enum Action: Sendable {
        case wait
        case startMembers
        /// Only the other voters know what the member has lost.
        case startVoters
        /// Only a person can tell whose data are right.
        case compare
        /// The alarm may name the wrong member, or have outlived its cause.
        case judgeAlarm
        /// Only a person can tell which cluster is the right one, and both may have acknowledged writes.
        case chooseCluster
        /// The same, for clusters that share only their backup.
        case chooseHistory
        case inspectBackup
        case abandonHistories
        case placeFiles
        case alignKeys
        case updateMember
        /// Without a leader, nobody can tell the cluster of a new address.
        case moveOneAtATime
        case compareMembers
        case setPasswords
        case compareLeases
        case freeSpace
        case freeMemory
        case freeVolume
        /// Only the member itself knows more.
        case readLog
        case logIn
        /// No member is ever removed for these: it has all its data, and catches up when the cause is gone.
        case mendDisk, giveProcessor, mendLink, mendClientPort, awaitCatchingUp
        case unblockLog
        case mendBackup
        case mendCertificate
        case renewCertificate
        case alignSettings
        case correctSetting
        case prepareHealing
        case enableRepair
        /// The finding ends when enough members of this release run.
        case awaitMembers
        case startNewMember
        /// A replacement would remove the member, and then fail.
        case makePlace
        case replace
        /// `member replace` would give a read replica a vote.
        case addReplicaAgain
        case saveOpenFile
        case repairKeys
        /// Damaged databases may still have newer writes than any backup.
        case repairOthers
        case rebuildDatabase
        case restoreBackup
        /// Make a new cluster of the member's database.
        case restoreDatabase

        package init(_ code: Finding.Code, _ circumstances: Circumstances) {
            self =
                switch (code, circumstances.others) {
                case (.dataUndecided, .tooFew): .startMembers
                case (.dataDisputed, _), (.dataUndecided, _): .compare
                case (.corruptAlarm, _): .judgeAlarm
                case (.twoClusters, _): .chooseCluster
                case (.historyContinued, _): .chooseHistory
                case (.restoreBlocked, _): .inspectBackup
                case (.restoreDiffers, _): circumstances.rivals.isEmpty ? .placeFiles : .abandonHistories
                case (.backupKeyDiffers, _): .alignKeys
                case (.peerURLDiffers, _) where circumstances.isUnreachable: .readLog
                case (.peerURLDiffers, .tooFew): .moveOneAtATime
                case (.peerURLDiffers, _): .updateMember
                case (.membersDiffer, _): .compareMembers
                case (.passwordsDiffer, _): .setPasswords
                case (.leasesDiffer, _): .compareLeases
                case (.noSpaceAlarm, _), (.storeFull, _), (.storeFilling, _): .freeSpace
                case (.memoryFull, _), (.memoryFilling, _): .freeMemory
                case (.volumeFull, _), (.volumeFilling, _): .freeVolume
                case (.diskStalled, _), (.diskSlow, _), (.writesStalled, _): .mendDisk
                case (.processStarved, _): .giveProcessor
                case (.linkDown, _): .mendLink
                case (.memberLags, _), (.callsFail, _): .awaitCatchingUp
                case (.logBlocked, _): .unblockLog
                case (.backupFailing, _): .mendBackup
                case (.certificateUnusable, _), (.certificateRefused, _): .mendCertificate
                case (.statusRefused, _) where circumstances.isUnreachable: .mendClientPort
                case (.noLeader, _): .startMembers
                case (.memberWaiting, _), (.memberRemoved, _): .readLog
                case (.statusRefused, _): .logIn
                case (.certificateExpires, _), (.certificateExpired, _): .renewCertificate
                case (.settingsDiffer, _): .alignSettings
                case (.settingMisread, _): .correctSetting
                case (.cannotHeal, _): .prepareHealing
                case (.repairOff, _): .enableRepair
                case (.cannotRepair, _), (.dataUnconfirmed, _): .awaitMembers
                case (.logInDoubt, _): .startVoters
                case _ where circumstances.process == .neverStarted: .startNewMember
                // Unlike a replacement, this needs no quorum without the member.
                case _ where circumstances.process == .needsRepair: .enableRepair
                case _ where circumstances.repairsItself: .wait
                // A successor would get the leader's snapshot, and so decide the dispute by chance.
                case (_, .sound) where circumstances.sourcesDispute == .passwordsDiffer: .setPasswords
                case (_, .sound) where circumstances.sourcesDispute == .leasesDiffer: .compareLeases
                case (_, .sound) where circumstances.sourcesDispute != nil: .compareMembers
                case (_, .sound), (_, .unknown):
                    circumstances.isReadReplica ? .addReplicaAgain : circumstances.hasLearnerPlace ? .replace : .makePlace
                case (_, .tooFew), (.memberSilent, _): .startMembers
                case (.dataDiffer, _): .compare
                case (.databaseDamaged, _): circumstances.process == .holdsUnlinkedDatabase ? .saveOpenFile : .repairKeys
                case (_, .damaged): .repairOthers
                case (.databaseUnusable, _): circumstances.mayHaveAllEntries ? .rebuildDatabase : .restoreBackup
                case (.logDamaged, _): circumstances.hasDatabase ? .restoreDatabase : .restoreBackup
                }
        }
    }

    package let action: Action
    /// What to do, without a full stop. It names no path, because everybody may read it.
    package let text: String
    /// For a terminal, in this order.
    package let commands: [String]
    /// What the commands may lose; nil if it is nothing.
    package let loss: String?
    /// All of this in one line, for logs and tools.
    package let line: String

    package init(_ code: Finding.Code, _ circumstances: Circumstances) {
        action = Action(code, circumstances)
        text =
            switch (code, action) {
            case (.memberSilent, .replace):
                "Start it again. If it is lost for good, replace it. In the command, URL is the new member's peer URL"
            case (.memberSilent, .addReplicaAgain): "Start it again. If it is lost for good, replace it"
            case (.memberSilent, .makePlace): "Start it again. Only if it is lost for good: " + action.text.uncapitalized
            case (_, .setPasswords) where code != .passwordsDiffer, (_, .compareMembers) where code != .membersDiffer:
                "This member repairs itself when the other members agree. " + action.text
            case (_, .rebuildDatabase), (_, .restoreBackup), (_, .restoreDatabase):
                action.text + (circumstances.restoredLog.isEmpty ? "" : ", with the new --wal-dir")
            default: action.text
            }
        commands = circumstances.commands(for: action, code)
        loss = action.loss
        let script: String = commands.joined(separator: " && ")
        if circumstances.others == .unknown, action == .replace || action == .addReplicaAgain {
            var alone: Circumstances = circumstances
            alone.others = .absent
            let mayRepair: Bool = code != .logDamaged && circumstances.process == .stopped
            let start: String = mayRepair ? "start the member, so that it repairs itself. Otherwise, " : ""
            let steps: String = action == .replace ? script : "\(text.uncapitalized): \(script)"
            // A running member is about to learn how the others are.
            let runs: Bool = [.running, .holdsUnlinkedDatabase].contains(circumstances.process)
            let otherwise: String = runs ? "" : " ; without a sound member: \(Remedy(code, alone).line)"
            line = start + "if the other members are sound and have a quorum: \(steps)" + otherwise
        } else if action == .replace, code != .memberSilent {
            // The command says the rest.
            line = script
        } else if action == .repairKeys {
            line = (circumstances.process == .running ? "stop the member, and run " : "") + script
        } else {
            line =
                text.uncapitalized + (loss.map { ". This may lose \($0)" } ?? "")
                + (script.isEmpty ? "" : ": " + script)
        }
    }

    /// For a command that is about to give up a member with this finding.
    /// - Returns: what to do instead; nil if the table advises the same, or would if the member did not repair itself.
    package static func instead(ofGivingUp code: Finding.Code, _ given: Circumstances) -> Remedy? {
        var circumstances: Circumstances = given
        circumstances.repairsItself = false
        let remedy: Remedy = Remedy(code, circumstances)
        return circumstances.others == .sound && [.replace, .addReplicaAgain].contains(remedy.action) ? nil : remedy
    }
}

extension String {
    fileprivate var uncapitalized: String { prefix(1).lowercased() + dropFirst() }
}

extension Remedy.Action {
    private static let disputes: String = "Documentation/Operations/Runbook.md#decide-a-dispute"
    private static let twoClusters: String = "Documentation/Operations/Runbook.md#two-clusters"
    private static let lostMajority: String = "Documentation/Operations/Recovery.md#a-lost-majority"
    /// The only way without a backup that loses nothing.
    package static let rebuilding: String =
        "move member/snap/db away if it exists, and start this member, which rebuilds the database if its WAL is complete"

    package var text: String {
        switch self {
        case .wait: "No command is needed: this member repairs itself"
        case .startMembers:
            "Start the members that are down, and check the network. Do not remove a member that is running. "
                + "If a majority has lost its data, see \(Self.lostMajority)"
        case .startVoters:
            "Start the other voters, and keep this member's data. Only if another voter has lost its data for good, start this member "
                + "once with --recover-without and the ID of that voter"
        case .compare: "Keep this member's data, which may be the only correct copy, and compare the members' keys (\(Self.disputes))"
        case .judgeAlarm:
            "First fix the members' other findings. Do not remove a member only because the alarm names it. If there are no other "
                + "findings and all members have the same hash, end the alarm with `etcdctl alarm disarm`"
        case .chooseCluster:
            "If an address is wrong, correct it. Otherwise find out which cluster your clients need, and stop the members of the other "
                + "cluster. Keep their data, which may have writes that exist nowhere else (\(Self.twoClusters))"
        case .chooseHistory:
            "Find out which cluster your clients need, and stop the members of the other cluster. Keep their data, which may have "
                + "writes that exist nowhere else. Only if you keep this cluster, abandon the other cluster's history in the backup "
                + "(\(Finding.manual)#history-continued)"
        case .abandonHistories:
            "If this cluster lacks writes that you need, restore the history that has them. Otherwise stop any other cluster that writes "
                + "to this backup, and abandon the other histories, which deletes nothing (\(Finding.manual)#restore-differs)"
        case .placeFiles:
            "Give all members the same --backup-key-file. If the unreadable backup file is from before a change of the key, move "
                + "all files that need the old key out of the backup (\(Finding.manual)#restore-differs)"
        case .alignKeys:
            "Write the same valid key to the key file of each member that shares this backup. No restart is needed. Then check again"
        case .inspectBackup:
            "Remove the cause, and this member restores the cluster by itself. Or choose a state of the backup, and restore it on one "
                + "machine (\(Finding.manual)#restore-blocked)"
        case .updateMember:
            "If this member has not moved, correct its --initial-advertise-peer-urls. Otherwise make sure that the other members can "
                + "reach the new URL, change --initial-cluster on all machines, and update the member's peer URL in the cluster"
        case .moveOneAtATime:
            "If a majority has moved at once, start all members at their old addresses, and move one at a time. If only this member "
                + "has moved, start the other members. If the old addresses are gone, "
                + "make a new cluster with `etcdutl recover` (\(Self.lostMajority))"
        case .compareMembers: "Do not add or remove members. Compare the member lists of all endpoints (\(Finding.manual))"
        case .setPasswords: "Set the password of each user again with `etcdctl user passwd`. The passwords can stay the same"
        case .compareLeases:
            "Give all members the same --election-timeout, which determines the shortest TTL of a lease. "
                + "The finding clears when the leases that differ have expired or were revoked"
        case .freeSpace:
            "Raise --quota-backend-bytes, which loses nothing. Or delete the keys that you no longer need, "
                + "check again to get the new revision, and then compact and defragment. Start stopped members first"
        case .freeMemory:
            "Raise the member's memory limit, which loses nothing. Or run a compaction. If that frees too little, "
                + "delete keys that you no longer need, a few thousand at a time, and compact at the new revision. "
                + "If leases or watchers use the memory, stop the clients that create them"
        case .freeVolume:
            "Enlarge the volume, or remove other programs' files from it, which loses nothing. Or run a compaction. If that frees too "
                + "little, delete keys that you no longer need, a few thousand at a time, and compact at the new revision"
        case .readLog: "Read this member's log, and follow its advice. Do not delete any data before that. Then check again"
        case .mendDisk:
            "Look for disk errors, and for other programs that use the disk. Do not stop another voter. "
                + "Replace a member only if its disk does not recover"
        case .giveProcessor: "Raise or remove this member's CPU limit, or move other programs and heavy clients away from it"
        case .mendLink:
            "Check firewalls, routes and peer certificates between the two members, in both directions. "
                + "Both members are running, so do not remove either"
        case .mendClientPort:
            "Check the member's log, its client URLs, the network route to it, and the certificates of both sides. "
                + "The member is running, so do not replace it. Restart it only if its certificate files are valid"
        case .awaitCatchingUp: "Fix the other findings, and check this member's disk and network. The member then catches up by itself"
        case .unblockLog:
            "Restart the log collector that reads this output. If the output is a file, fix its disk. "
                + "The member keeps serving clients, but drops log lines"
        case .mendBackup: "Fix what makes the backup fail or fall behind. The member then tries again by itself"
        case .mendCertificate:
            "Install a matching certificate and key that clients and other members accept. No restart is needed. "
                + "Do not restart any member until the files are fixed"
        case .logIn:
            "Give etcdctl a valid --user or certificate. A login also needs a quorum, so start the members that are down. Then check again"
        case .renewCertificate:
            "Write a renewed certificate to the same file. No restart is needed. Then check again"
        case .alignSettings: "Give all members the same value, and restart them one at a time. Then check again"
        case .correctSetting: "Correct the setting, and restart this member. Then check again"
        case .prepareHealing: "Fix the cause, and check again. Until then, a voter that loses its disk cannot rejoin by itself"
        case .enableRepair: "Restart this member without --auto-repair=false, unless you want to repair damage by hand. Then check again"
        case .awaitMembers: "Start the members that are down, and finish a migration from Go etcd or an upgrade. Then check again"
        case .startNewMember:
            "Start it with the settings that were printed when it was added. If `etcdctl member replace` was interrupted, repeat that command"
        case .makePlace:
            "Make room for one more learner, because this member's replacement joins as a learner: finish a replacement that has "
                + "begun, remove a learner, or raise --max-learners on all members. Then check again"
        case .saveOpenFile:
            "Do not stop this member yet, because only its process still has the database. Save the database with the command. "
                + "Then stop the member, move saved.db to member/snap/db, and start the member"
        case .replace: "Replace this member with `etcdctl member replace`"
        case .addReplicaAgain:
            "Stop this learner and move its data away. Remove it from the cluster, add it again, "
                + "and start it with the settings that the last command prints"
        case .repairKeys:
            "Stop this member, and take the damaged keys from a backup with `etcdutl repair-keys`. "
                + "The database of another stopped member also works as the backup"
        case .repairOthers:
            "The other voters are damaged, too: fix their findings first. If no member can open its database, restore a backup"
        case .rebuildDatabase: "First \(Self.rebuilding). If the member refuses to start, " + Self.restoreBackup.text.uncapitalized
        case .restoreBackup: "Stop all members, restore a backup as a cluster of one, and start this member on the new directory"
        case .restoreDatabase:
            "Unless the cause suggests another fix, stop all members, restore the database as a cluster of one, and start this member "
                + "on the new directory"
        }
    }

    fileprivate var loss: String? {
        switch self {
        case .startVoters: "the writes that only these two members had"
        case .rebuildDatabase, .restoreBackup: "the writes after the backup"
        case .restoreDatabase: "the last writes, which only the log had"
        case .chooseHistory, .abandonHistories: "no file, but restores then leave the writes of those histories out"
        case .freeSpace, .freeMemory, .freeVolume: "all earlier values of the keys, and with them `etcdctl undo`"
        case .wait, .startMembers, .compare, .judgeAlarm, .compareMembers, .setPasswords, .compareLeases, .readLog, .logIn,
            .renewCertificate, .alignSettings, .prepareHealing, .enableRepair, .awaitMembers, .startNewMember, .makePlace, .replace,
            .addReplicaAgain, .saveOpenFile, .repairKeys, .repairOthers, .chooseCluster, .updateMember, .moveOneAtATime, .correctSetting,
            .inspectBackup, .placeFiles, .alignKeys, .mendDisk, .giveProcessor, .mendLink, .mendClientPort,
            .awaitCatchingUp, .unblockLog,
            .mendBackup,
            .mendCertificate:
            nil
        }
    }
}

extension Circumstances {
    /// Restores the backup of a member without data into its directories, as a cluster of one.
    package func restoreCommand(token: String) -> String {
        "etcdutl snapshot restore" + backup + flag("data-dir", paths.data) + flag("wal-dir", paths.wal) + clusterOfOne
            + flag("initial-cluster-token", token) + flag("backup-spool-dir", paths.spool)
    }

    /// Where the log goes if the member is restored beside its old data; empty without `--wal-dir`.
    fileprivate var restoredLog: String {
        let (data, wal): (String, String) = (paths.data.trimmingFinalSlashes, paths.wal.trimmingFinalSlashes)
        if wal.isEmpty { return "" }
        // Whoever deletes the old data later must not take the new log with them.
        return wal.hasPrefix(data + "/") ? data + ".restored" + wal.dropFirst(data.count) : wal + ".restored"
    }

    private var backupPath: String { paths.backup.isEmpty ? "BACKUP" : paths.backup }
    private var backup: String { flag("from", backupPath) + backupAccess }
    private var backupAccess: String {
        flag("backup-key-file", paths.backupKey) + (paths.usesInstanceRole ? " --backup-instance-role" : "") + flags(paths.bucketFlags)
    }

    private func flags(_ values: [String: String]) -> String { values.sorted(by: <).map(flag).joined() }

    private var clusterOfOne: String {
        let urls: [String] = peerURLs.isEmpty ? ["URL"] : peerURLs
        return flag("name", name) + flag("initial-cluster", urls.map { "\(name)=\($0)" }.joined(separator: ","))
            + flag("initial-advertise-peer-urls", urls.joined(separator: ","))
    }

    fileprivate func commands(for action: Remedy.Action, _ code: Finding.Code) -> [String] {
        // A member that is lost for good gets another machine. But no second command may fail after a first one has removed it.
        let urls: [String] = peerURLs.isEmpty || code == .memberSilent && action == .replace ? ["URL"] : peerURLs
        let peers: String = flag("peer-urls", urls.joined(separator: ","))
        // With the old token, the new cluster could have the old one's ID.
        let cluster: String =
            flag("data-dir", paths.data.trimmingFinalSlashes + ".restored") + flag("wal-dir", restoredLog) + clusterOfOne
            + " --initial-cluster-token=restored-$(date +%s)"
        return switch action {
        case .wait, .startVoters: []
        // The cure lies outside of etcd.
        case .mendDisk, .giveProcessor, .mendLink, .mendClientPort, .awaitCatchingUp, .unblockLog, .mendBackup, .mendCertificate: []
        case .startMembers: ["etcdctl endpoint health --cluster"]
        case .repairOthers: ["etcdctl endpoint status --cluster -w table"]
        case .compare, .judgeAlarm: ["etcdctl endpoint hashkv --cluster -w table"]
        case .readLog, .logIn, .renewCertificate, .alignSettings, .prepareHealing, .enableRepair, .awaitMembers, .correctSetting,
            .alignKeys:
            ["etcdctl check cluster"]
        case .freeSpace:
            (revision.map { ["etcdctl compaction --physical \($0)"] } ?? []) + ["etcdctl defrag --cluster"]
                + (code == .noSpaceAlarm ? ["etcdctl alarm disarm"] : [])
        // Without anything to compact, the next step is to find keys to delete.
        case .freeMemory, .freeVolume: [revision.map { "etcdctl compaction --physical \($0)" } ?? "etcdctl du"]
        case .chooseCluster: ["etcdctl endpoint status -w fields | grep -E '\"(ClusterID|Revision|Endpoint)\"'"]
        case .chooseHistory, .inspectBackup, .abandonHistories, .placeFiles:
            ["etcdutl backup list" + argument(backupPath, backupAccess)]
                + (rivals.isEmpty
                    ? []
                    : [
                        "etcdutl backup abandon"
                            + argument(backupPath, backupAccess + flags(paths.uploadFlags) + flag("history", rivals.joined(separator: ",")))
                    ])
        case .updateMember: ["etcdctl member update \(id == 0 ? "ID" : hexadecimal(id))" + peers]
        case .compareMembers, .moveOneAtATime: ["etcdctl member list --consistency=s -w table"]
        case .startNewMember, .makePlace: ["etcdctl member list -w table"]
        case .saveOpenFile: ["cp \"$(find \(paths.process)/fd -lname '*/db (deleted)' -print -quit)\" saved.db"]
        case .setPasswords: ["etcdctl user list"]
        case .compareLeases: ["etcdctl lease list"]
        case .replace: ["etcdctl member replace" + argument(name, peers)]
        case .addReplicaAgain:
            ["etcdctl member remove \(id == 0 ? "ID" : hexadecimal(id))", "etcdctl member add" + argument(name, " --learner" + peers)]
        case .repairKeys: ["etcdutl repair-keys" + flag("data-dir", paths.data) + flag("wal-dir", paths.wal) + backup]
        case .rebuildDatabase, .restoreBackup: ["etcdutl snapshot restore" + backup + cluster]
        case .restoreDatabase:
            [
                "etcdutl snapshot restore"
                    + argument(paths.database, " --skip-hash-check --ignore-wal" + cluster)
            ]
        }
    }

    private func flag(_ name: String, _ value: String) -> String { value.isEmpty ? "" : " --\(name)=\(value.shellWord)" }

    /// The tools would read a word with a hyphen at its beginning as a flag.
    private func argument(_ word: String, _ flags: String) -> String {
        word.utf8.first == UInt8(ascii: "-") ? "\(flags) -- \(word.shellWord)" : " \(word.shellWord)\(flags)"
    }
}
