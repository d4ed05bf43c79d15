// Says where the state of a plan may not be the one that was asked for.

import EtcdBase

extension HistoryPlan {
    package func warnings(revisionFlag: String, timeText: (Int64) -> String) -> [String] {
        var warnings: [String] = []
        switch corruptPart {
        case .snapshot(let member):
            warnings.append(
                "member \(hexadecimal(member)) has found its data corrupt, and no other member's files reach this state: "
                    + "values can be wrong")
        case .log(let member):
            warnings.append("the last entries are from the log of the corrupt member \(hexadecimal(member)); its database is not used")
        case nil: break
        }
        if let before = plan.mark, let after = endOfPause {
            warnings.append(
                "--at lies in a pause of the backup, from \(timeText(before.time)) (revision \(before.revision)) to "
                    + "\(timeText(after.time)) (revision \(after.revision)): the state before the pause is restored, "
                    + "and \(revisionFlag) chooses a later one")
        }
        if let last = plan.mark, unmarkedEntries > 0 {
            warnings.append(
                "the backup's last known time is \(timeText(last.time)) (revision \(last.revision)), and \(unmarkedEntries) later "
                    + "entries have none: they are left out, although they may be from before --at. Without --at, they are restored")
        } else if let last = plan.mark, isBeyondEnd {
            warnings.append(
                "nothing was backed up between the restored moment and --at: any writes after \(timeText(last.time)) are missing")
        }
        if let other = contradiction {
            warnings.append(
                "the members' clocks disagree, or one was set: revision \(other.revision) has the time \(timeText(other.time)), "
                    + "and \(revisionFlag) chooses a state without a clock")
        }
        return warnings
    }
}
