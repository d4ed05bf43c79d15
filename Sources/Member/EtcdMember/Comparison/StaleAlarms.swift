// Finds the alarms that no member would end as its own. They end when a comparison shows that their cause is gone.

import EtcdBase
import EtcdMembership
import EtcdMessages
import EtcdStateMachine

struct StaleAlarms: Sendable {
    /// Those that came with the database. After a restore, they name members that this cluster never had. A later alarm for a stranger
    /// was raised by hand, and stays.
    private var inherited: [AlarmMember]

    /// Members' IDs are hashes or random numbers of 64 bits. Somebody has typed a small one, and expects that alarm to outlast a restart.
    init(_ alarms: AlarmSet) { inherited = alarms.members.filter { $0.memberID > UInt32.max } }

    mutating func changed(_ alarms: AlarmSet) { inherited.removeAll { !alarms.members.contains($0) } }

    /// - Parameters:
    ///   - hasRoom: whether this member has room. Otherwise the others need not be asked.
    ///   - wasRepaired: whether this member has just replaced its damaged database, with which it may have blamed a sound member.
    func find(_ alarms: AlarmSet, _ membership: Membership, isLeader: Bool, hasRoom: Bool, wasRepaired: Bool) -> [AlarmMember] {
        alarms.members.filter { alarm in
            let id: MemberID = alarm.memberID
            let isOfFormerMember: Bool = membership.removed.contains(id) || membership.member(id) == nil && inherited.contains(alarm)
            return switch alarm.alarm {
            case .noSpace: isLeader && hasRoom && isOfFormerMember
            // etcd's checks name member 0 if no majority shows whose data are wrong.
            case .corrupt: wasRepaired || isLeader && (isOfFormerMember || id == 0 && membership.members.count > 1)
            default: false
            }
        }
    }
}
