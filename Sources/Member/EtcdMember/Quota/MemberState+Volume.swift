// What a member does when volumes are nearly full.

import EtcdBackend
import EtcdBase
import EtcdCondition
import EtcdMVCC
import EtcdMembership
import EtcdMessages
import EtcdReplica
import EtcdStateMachine

extension MemberState {
    var volumeFinding: Finding? { volume.own?.finding(refusesWrites: volume.isFull, revision: revisionToCompact) }

    /// Nil if the newest revision is compacted already, so that a compaction would be refused.
    var revisionToCompact: Int64? { replica.stateMachine.store.compactRevision < latestRevision ? latestRevision : nil }

    var waitsForVolume: Bool {
        volume.holdsWrites(appendedBytes: replica.appendedBytes, uncommittedBytes: replica.stateMachine.backend.uncommittedBytes)
    }

    func judgeVolumes() {
        let voters: [MemberID] = membership.voters.map(\.id)
        let rooms: [Int?] = voters.filter { !vitals.cluster.lost.contains($0) }.map {
            $0 == settings.services.memberID ? volume.own?.bytes : vitals.cluster.reached[$0]?.roomBytes
        }
        volume.update(rooms: rooms, quorum: voters.count / 2 + 1)
    }

    /// - Parameter hasOldSegments: whether the WAL has segments that a snapshot could let go.
    func volumeMeasured(_ room: VolumeRoom?, hasOldSegments: Bool) {
        volume.own = room
        replica.isVolumeFull = room?.isFull == true
        judgeVolumes()
        if room?.isFilling == true, hasOldSegments { replica.releaseOldSegments() }
    }
}

extension EtcdError {
    static let noVolume: EtcdError = EtcdError(
        code: .resourceExhausted,
        message: "etcdserver: too few members have room on their volumes; enlarge the volumes, or delete keys and compact")
    static let noRoomInMemory: EtcdError = EtcdError(
        code: .resourceExhausted,
        message: noVolume.message + "; in a tmpfs, the files also count towards the memory limit, which must be at least 256 MiB")
}
