#!/usr/bin/env python3
"""Plants bugs in a copy of the services, and checks that the simulator finds each of them with the right checker.

    dev/planted-bugs.py [--check | --list | --build | --skip-build] [NAME ...]

The copy is in .build/planted-bugs, so the sources need no hooks for bugs. One build contains all bugs, and the environment variable
PLANTED_BUG switches one of them on. This command shows a run:

    PLANTED_BUG=NAME .build/planted-bugs/.build/release/simulate --seed N --trace [FLAGS OF THE BUG]
"""

import argparse
import os
import re
import shlex
import subprocess
import sys
from pathlib import Path
from typing import NamedTuple

ROOT = Path(__file__).resolve().parent.parent
COPY = ROOT / ".build" / "planted-bugs"
MEMBER = Path("Sources/Member/EtcdMember")
# The number of seeds that must be clean while no bug is switched on.
CLEAN_SEEDS = 10
# Almost every change of the member changes the run of a seed, so the search continues after a bug's first seed.
SEEDS_MAX = 1000
# A run takes less than a second. The limit ends a run in which a bug causes an endless loop.
RUN_SECONDS_MAX = 120

SWITCH = """import Glibc

let plantedBug = getenv("PLANTED_BUG").map { String(cString: $0) }
"""


class Bug(NamedTuple):
    name: str
    description: str
    # The path, relative to MEMBER. It may lead to another module.
    file: str
    # The text to replace. It must occur exactly once in the file.
    text: str
    # PLANTED stands for the condition that this bug is switched on. Otherwise the replacement must behave like the text.
    replacement: str
    # The name of the checker. A colon and the beginning of its text may follow.
    checker: str
    first_seed: int
    # The flags of the simulator that choose the kind of run.
    flags: tuple[str, ...] = ()


HARM = ("--joining", "harm")

BUGS = [
    Bug(
        name="readAtOnceOnLeader",
        description="A member that considers itself the leader serves a linearizable read without a read index.",
        file="Services/KVService.swift",
        text="if request.serializable {\n",
        replacement="if request.serializable || (PLANTED && member.isLeader) {\n",
        checker="linearizability",
        first_seed=27,
    ),
    Bug(
        name="removeRowsAheadOfHash",
        description="A compaction removes rows that its hash has not read yet.",
        file="Member/Member.swift",
        text="before: services.hasher.firstNeededRow,",
        replacement="before: PLANTED ? nil : services.hasher.firstNeededRow,",
        checker="durability",
        first_seed=26,
    ),
    Bug(
        name="readWithoutPermission",
        description="A range request needs no permission.",
        file="Services/KVService.swift",
        text="if context.isAuthEnabled {",
        replacement="if context.isAuthEnabled, !PLANTED {",
        checker="access control",
        first_seed=2,
    ),
    Bug(
        name="joinRequestedReadIndex",
        description="A read shares a read index that was requested before the read arrived.",
        file="Reads/ReadIndexQueue.swift",
        text="waiting.append(read)",
        replacement="if PLANTED, let id = observed, requested[id] != nil { requested[id]?.append(read) } else { waiting.append(read) }",
        checker="linearizability",
        first_seed=202,
    ),
    Bug(
        name="serveLaterReads",
        description="The answer to a request for a read index also serves the requests that were sent after it.",
        file="../EtcdReplica/Consensus/ReadIndexRequests.swift",
        text="$0.number <= answered",
        replacement="$0.number <= answered || PLANTED",
        checker="linearizability",
        first_seed=1,
        flags=("--scenario", "overlappingReads"),
    ),
    Bug(
        name="requeueOneRead",
        description="Of the reads that are in flight when the leader changes, all but the oldest are forgotten.",
        file="../EtcdReplica/Consensus/Consensus.swift",
        text="readIndexes.takeOpen()",
        replacement="readIndexes.takeOpen().prefix(PLANTED ? 1 : .max)",
        checker="scenario",
        first_seed=1,
        flags=("--scenario", "overlappingReads"),
    ),
    Bug(
        name="repeatProposalForNewLeader",
        description="Proposals that are in flight are proposed again as soon as a new leader is elected.",
        file="Proposals/ProposalTracker.swift",
        text="leaderElectedAt = now\n",
        replacement="leaderElectedAt = now\nif PLANTED { termApplied(status.term, status, now: now) }\n",
        checker="no write applied twice",
        first_seed=21,
    ),
    Bug(
        name="repeatProposalAfterSnapshot",
        description="A proposal counts as lost although a snapshot may contain it.",
        file="Services/MemberServices.swift",
        text="shared.proposals.storeReplaced()",
        replacement="if !PLANTED { shared.proposals.storeReplaced() }",
        checker="no write applied twice",
        first_seed=1,
        flags=("--scenario", "writeWithinSnapshot"),
    ),
    Bug(
        name="respondToOldestPut",
        description="The response to a put goes to the caller of the oldest pending put.",
        file="Proposals/ProposalTracker.swift",
        text="let call = pending.removeValue(forKey: id)",
        replacement="""let id = PLANTED && pending[id]?.kind == .put ? pending.filter { $0.value.kind == .put }.keys.min() ?? id : id
            let call = pending.removeValue(forKey: id)""",
        checker="linearizability",
        first_seed=9,
    ),
    Bug(
        name="omitMemberFromRequestIDs",
        description="Request IDs lack the member's ID, so that a member does not recognise its own entries and responds to no write.",
        file="Proposals/ProposalTracker.swift",
        text="(settings.memberID & 0xffff)",
        replacement="(PLANTED ? 0 : settings.memberID & 0xffff)",
        checker="liveness",
        first_seed=1,
    ),
    Bug(
        name="renewWithoutLeader",
        description="A follower responds to a keepalive itself and does not forward it to the leader.",
        file="Services/LeaseService.swift",
        text="forwarder.forward(.renewLease(",
        replacement="""if PLANTED, let lease = member.lessor.leases[keepAlive.lease] { return respond(to: keepAlive, .success(lease.grantedTTL)) }
            forwarder.forward(.renewLease(""",
        checker="lease time",
        first_seed=6,
    ),
    Bug(
        name="renewWithoutPermission",
        description="A keepalive needs no permission.",
        file="Services/LeaseService.swift",
        text="try authorize(.write, keysOf: id, metadata)",
        replacement="if !PLANTED { try authorize(.write, keysOf: id, metadata) }",
        checker="access control",
        first_seed=12,
    ),
    Bug(
        name="changeUsersAsRoot",
        description="A change of users or roles is proposed in the name of root and not of its caller.",
        file="Services/AuthService.swift",
        text="if kind == .authRoleAdd {",
        replacement="""var metadata = metadata
            if PLANTED { metadata.user = Bytes(AuthStore.rootName) }
            if kind == .authRoleAdd {""",
        checker="access control",
        first_seed=2,
    ),
    Bug(
        name="acceptOutdatedSignedToken",
        description="A signed token gets the auth revision at which it is verified, and not the one at which it was issued.",
        file="Checks/CallAuthorizer.swift",
        text="member.tokenVerified(token, subject,",
        replacement="""let current = subject.map { AuthSubject(user: $0.user, revision: member.authRevision) }
            member.tokenVerified(token, PLANTED ? current : subject,""",
        checker="access control",
        first_seed=10,
    ),
    Bug(
        name="promoteWithoutPermission",
        description="The promotion of a learner needs no permission.",
        file="Services/ClusterService.swift",
        text="try member.authorize(.administration, promotion.metadata)",
        replacement="if !PLANTED { try member.authorize(.administration, promotion.metadata) }",
        checker="access control",
        first_seed=409,
    ),
    Bug(
        name="respondBeforeRemoval",
        description="The removal of a member gets its response when it is proposed, and not when it is applied.",
        file="Services/ClusterService.swift",
        text="propose(ConfChange(type: .removeNode, nodeID: id), then: .memberChanged(writer))",
        replacement="""propose(ConfChange(type: .removeNode, nodeID: id), then: .memberChanged(writer))
            if PLANTED { respond(with: member.membership.members, writer) }""",
        checker="membership",
        first_seed=183,
    ),
    Bug(
        name="lockAsSecondInQueue",
        description="The second caller in the queue of a lock does not wait for the first.",
        file="Locks/KeyQueueOperation.swift",
        text="queue.count <= 1",
        replacement="queue.count <= (PLANTED && !isCampaign ? 2 : 1)",
        checker="mutual exclusion",
        first_seed=63,
    ),
    Bug(
        name="waitOnlyForLocalCalls",
        description="A caller gets a lock at once if no other call waits for it on the same member.",
        file="Locks/KeyQueueOperation.swift",
        text="queues.entered(self) else { return findPredecessor(ownership) }",
        replacement="queues.entered(self) else { return PLANTED ? acquired(ownership) : findPredecessor(ownership) }",
        checker="mutual exclusion",
        first_seed=63,
    ),
    Bug(
        name="skipRevisionOfSlowWatcher",
        description="The watcher of a slow client continues one revision too late.",
        file="Watch/SyncedWatchers.swift",
        text="fallBehind(watcher, at: batch.revision(of: first))\n",
        replacement="fallBehind(watcher, at: batch.revision(of: first) + (PLANTED ? 1 : 0))\n",
        checker="watch",
        first_seed=1,
    ),
    Bug(
        name="keepWatchWithoutPermission",
        description="The permissions of watchers are not checked again after a change of users or roles.",
        file="Watch/WatchHub.swift",
        text="if auth.isEnabled { unchecked.add(",
        replacement="if auth.isEnabled, !PLANTED { unchecked.add(",
        checker="access control",
        first_seed=2,
    ),
    Bug(
        name="txnAtOnce",
        description="A read-only transaction needs no read index.",
        file="Services/KVService+Txn.swift",
        text="if isSerializable {",
        replacement="if isSerializable || PLANTED {",
        checker="linearizability",
        first_seed=3,
    ),
    Bug(
        name="streamAtOnce",
        description="A streamed range needs no read index.",
        file="Services/KVService+Streams.swift",
        text="if request.serializable {",
        replacement="if request.serializable || PLANTED {",
        checker="linearizability",
        first_seed=1,
    ),
    Bug(
        name="renewWithoutConfirmation",
        description="A leader renews a lease without asking whether it still leads.",
        file="Services/LeaseService+Leader.swift",
        text="guard reads.isLeadershipFresh(member.now) else",
        replacement="guard reads.isLeadershipFresh(member.now) || PLANTED else",
        checker="lease time",
        first_seed=559,
    ),
    Bug(
        name="renewLaterWithoutConfirmation",
        description="A leader renews a lease for a follower, or after a wait, without asking whether it still leads.",
        file="Services/LeaseService+Leader.swift",
        text="if reads.isLeadershipFresh(member.now) {",
        replacement="if reads.isLeadershipFresh(member.now) || PLANTED {",
        checker="lease time",
        first_seed=399,
    ),
    Bug(
        name="revokeWithoutConfirmation",
        description="A leader revokes expired leases without asking whether it still leads.",
        file="Services/LeaseService+Leader.swift",
        text="if !expired.isEmpty {",
        replacement="if PLANTED { return revokeIfStillExpired(expired) }\nif !expired.isEmpty {",
        checker="lease time",
        first_seed=127,
    ),
    Bug(
        name="keepCheckpointAtRenewal",
        description="A renewal leaves the lease's checkpoint in place, so that the next leader uses the shorter time.",
        file="Services/LeaseService+Leader.swift",
        text="guard result.hasCheckpoint else",
        replacement="guard result.hasCheckpoint, !PLANTED else",
        checker="lease time",
        first_seed=287,
    ),
    Bug(
        name="renewRevokedLease",
        description="A leader renews a lease whose revocation is committed but not applied.",
        file="Services/LeaseService+Leader.swift",
        text="return !member.replica.hasCommittedRevocation(",
        replacement="return PLANTED || !member.replica.hasCommittedRevocation(",
        checker="scenario",
        first_seed=1,
        flags=("--scenario", "slowLeaderDisk"),
    ),
    Bug(
        name="renewAfterSync",
        description="The confirmation of a leader, and with it a renewal, waits for the leader's disk.",
        file="Reads/ReadIndexQueue.swift",
        text="closeBurst(awaitsApplying: false)",
        replacement="closeBurst(awaitsApplying: PLANTED)",
        checker="scenario",
        first_seed=1,
        flags=("--scenario", "slowLeaderDisk"),
    ),
    Bug(
        name="expireDuringStall",
        description="Leases expire while the disks of a majority hang.",
        file="Sickness/Member+Stalls.swift",
        text="if state.stallError == nil {",
        replacement="if state.stallError == nil || PLANTED {",
        checker="scenario",
        first_seed=1,
        flags=("--scenario", "hungMajority"),
    ),
    Bug(
        name="timeToLiveWithoutConfirmation",
        description="A leader reports the remaining time of a lease without asking whether it still leads.",
        file="Services/LeaseService.swift",
        text="if member.isLeader { return reads.wait(",
        replacement="if PLANTED, member.isLeader { return respondAsLeader(to: call) }\nif member.isLeader { return reads.wait(",
        checker="lease time",
        first_seed=159,
    ),
    Bug(
        name="acceptWrongPassword",
        description="A known user can log in with any password.",
        file="Services/AuthService.swift",
        text="guard let tokenPrefix else",
        replacement="guard let tokenPrefix = PLANTED && isKnownUser ? String(1) : tokenPrefix else",
        checker="access control",
        first_seed=2,
    ),
    Bug(
        name="ignoreChangeDuringLogin",
        description="A login gets its token although the password has changed since it was compared.",
        file="Services/AuthService.swift",
        text="where member.authRevision != revision",
        replacement="where member.authRevision != revision && !PLANTED",
        checker="access control",
        first_seed=23,
    ),
    Bug(
        name="refuseNewToken",
        description="A member does not wait for the entry with a simple token that another member has assigned.",
        file="Checks/CallAuthorizer.swift",
        text="!member.isTokenKnown(token)",
        replacement="!member.isTokenKnown(token), !PLANTED",
        checker="access control",
        first_seed=6,
    ),
    Bug(
        name="refuseWithoutSecondCheck",
        description="A member refuses a write although it may not know the newest permissions.",
        file="Checks/CallAuthorizer.swift",
        text="if refusal == .invalidAuthToken {",
        replacement="if refusal == .invalidAuthToken || PLANTED {",
        checker="access control",
        first_seed=84,
    ),
    Bug(
        name="lockAfterExpiry",
        description="A caller gets a lock although its key has expired while it was waiting.",
        file="Locks/KeyQueueOperation.swift",
        text="if pair?.createRevision == ownership.createRevision {",
        replacement="if pair?.createRevision == ownership.createRevision || (PLANTED && ownership.campaign == nil) {",
        checker="linearizability",
        first_seed=3,
    ),
    Bug(
        name="leadWithoutWaiting",
        description="A candidate does not wait for older keys.",
        file="Locks/KeyQueueOperation.swift",
        text="        wait(for: ownership)\n",
        replacement="if PLANTED, isCampaign { return win(ownership, revision) }\nwait(for: ownership)\n",
        checker="mutual exclusion",
        first_seed=3,
    ),
    Bug(
        name="cleanUpByCreateRevision",
        description="A cancelled call deletes its key although its repetition on another member has put it again.",
        file="Locks/QueueKeys.swift",
        text="compare: [isUnchanged]",
        replacement="compare: [PLANTED ? Compare(key: shared.key, createRevision: put.createRevision) : isUnchanged]",
        checker="mutual exclusion",
        first_seed=11,
    ),
    Bug(
        name="repeatWithoutPut",
        description="A repeated call does not put its key again, so that the first member's clean-up still matches.",
        file="Locks/KeyQueueOperation.swift",
        text=".put(again), length",
        replacement="PLANTED ? length : .put(again), length",
        checker="mutual exclusion",
        first_seed=11,
    ),
    Bug(
        name="cleanUpOldestKey",
        description="A cancelled call deletes a key that another call has created, although no older key exists.",
        file="Locks/QueueKeys.swift",
        text="if shared.cleanUp == .deleteIfWaiting {",
        replacement="if shared.cleanUp == .deleteIfWaiting, !PLANTED {",
        checker="mutual exclusion",
        first_seed=11,
    ),
    Bug(
        name="cleanUpAfterLatePut",
        description="A call that was cancelled before its put deletes the key with which another call has won.",
        file="Locks/QueueKeys.swift",
        text=".deleteIfWaiting : .keep",
        replacement=".deleteIfWaiting : PLANTED ? .delete : .keep",
        checker="mutual exclusion",
        first_seed=11,
    ),
    Bug(
        name="leadWithoutKey",
        description="A candidate wins without reading its key, which may be gone.",
        file="Locks/KeyQueueOperation.swift",
        text="read(RangeRequest(key: ownership.key),",
        replacement="if PLANTED, ownership.campaign != nil { return win(ownership, 0) }\nread(RangeRequest(key: ownership.key),",
        checker="mutual exclusion",
        first_seed=43,
    ),
    Bug(
        name="keepKeyOfWaitingCall",
        description="A call that is cancelled while it waits leaves its key.",
        file="Locks/QueueKeys.swift",
        text="shared.cleanUp = .delete\n",
        replacement="shared.cleanUp = PLANTED && isAwaited ? .keep : .delete\n",
        checker="abandoned keys",
        first_seed=11,
    ),
    Bug(
        name="keepKeyOfEndedCall",
        description="A call that is cancelled before its put is applied leaves its key.",
        file="Locks/KeyQueueOperation.swift",
        text="keyUse?.record(put, isAwaited: writer.isOpen)",
        replacement="if writer.isOpen || !PLANTED { keyUse?.record(put, isAwaited: writer.isOpen) }",
        checker="abandoned keys",
        first_seed=11,
    ),
    Bug(
        name="keepKeyOfFailedCall",
        description="A call whose put is applied after its timeout leaves its key.",
        file="Locks/KeyQueueOperation.swift",
        text="if ownLease == nil, keyUse == nil {",
        replacement="if ownLease == nil, keyUse == nil, !PLANTED {",
        checker="abandoned keys",
        first_seed=11,
    ),
    Bug(
        name="proclaimAfterResigning",
        description="A former leader can proclaim a value.",
        file="Locks/ElectionService.swift",
        text="[leader.comparison], success: [.put(put)]",
        replacement="PLANTED ? [] : [leader.comparison], success: [.put(put)]",
        checker="mutual exclusion",
        first_seed=11,
    ),
    Bug(
        name="observeNewestCandidate",
        description="An observer is told of the newest candidate and not of the oldest.",
        file="Locks/KeyQueueOperation.swift",
        text="sortOrder: .ascend",
        replacement="sortOrder: PLANTED ? .descend : .ascend",
        checker="observers",
        first_seed=11,
    ),
    Bug(
        name="observeWithoutProclamations",
        description="An observer misses some of the values that the leader proclaims.",
        file="Locks/ElectionService.swift",
        text="if let pair = event.kv {",
        replacement="if let pair = event.kv, !PLANTED || pair.version % 2 == 0 {",
        checker="observers",
        first_seed=11,
    ),
    Bug(
        name="takeHoleForTornEnd",
        description="A log with a hole counts as one with a torn end.",
        file="../EtcdReplica/Bootstrap/Bootstrap+Doubt.swift",
        text="if doubts.waits(doubt, isBelowFloor: isBelowFloor) {",
        replacement="if doubts.waits(doubt, isBelowFloor: isBelowFloor), !PLANTED {",
        checker="leader completeness",
        first_seed=1,
        flags=("--joining", "lostSector"),
    ),
    Bug(
        name="believeUsersWithoutChecksum",
        description="After a power failure, users and roles count as confirmed, whatever the file has.",
        file="../EtcdReplica/KeyIndex/KeyIndexReader+Buckets.swift",
        text="if sums.stateID == reader.stateID {",
        replacement="if sums.stateID == reader.stateID || PLANTED {",
        checker="doubt",
        first_seed=254,
        flags=HARM,
    ),
    Bug(
        name="copyUnconfirmedData",
        description="A repair takes a copy that no majority has confirmed.",
        file="../EtcdCondition/Condition.swift",
        text="case .giveCopy: isUnsuspected && isConfirmed",
        replacement="case .giveCopy: isUnsuspected && (isConfirmed || PLANTED)",
        checker="doubt",
        first_seed=181,
        flags=HARM,
    ),
    Bug(
        name="rewriteDamagedPage",
        description="A commit believes the keys and the size of a page.",
        file="../../Storage/EtcdBBolt/Write/Node.swift",
        text="try view.check(bounds, pageSize: pageSize)",
        replacement="if !PLANTED { try view.check(bounds, pageSize: pageSize) }",
        checker="durability",
        first_seed=1,
        flags=("--joining", "damagedBranch"),
    ),
    Bug(
        name="sendUncheckedFile",
        description="A snapshot or a copy leaves without a check of the file.",
        file="Corruption/DatabaseCheck.swift",
        text="{ run(snapshot.check, before: .follower(snapshot)) }",
        replacement="{ if PLANTED { checkedSnapshots.append(snapshot) } else { run(snapshot.check, before: .follower(snapshot)) } }",
        checker="state equality",
        first_seed=1,
        flags=("--joining", "damagedLeader"),
    ),
    Bug(
        name="forgetUnreadableSector",
        description="A start maps the database again, although the last process could not read it.",
        file="../EtcdDataDirectory/MemberDirectory.swift",
        text="guard try has(.readFailed) else",
        replacement="guard try has(.readFailed), !PLANTED else",
        checker="healing",
        first_seed=104,
        flags=HARM,
    ),
    Bug(
        name="acknowledgeIntoDeletedLog",
        description="A member does not notice that its log is deleted.",
        file="../EtcdReplica/Log/WALWriter.swift",
        text="case .checkFiles: try log.checkFiles()",
        replacement="case .checkFiles: if !PLANTED { try log.checkFiles() }",
        checker="durability",
        first_seed=1,
        flags=("--joining", "deletedLog"),
    ),
    Bug(
        name="replaceDisputedMember",
        description="A member that a majority has outvoted is told to go, whatever its checksums say.",
        file="../EtcdCondition/Remedy.swift",
        text="case (.dataDisputed, _), (.dataUndecided, _): .compare",
        replacement="case (.dataDisputed, _), (.dataUndecided, _): PLANTED ? .replace : .compare",
        checker="advice",
        first_seed=1,
        flags=("--joining", "outvotedSoundMember"),
    ),
    Bug(
        name="blameFollowerDespiteDamage",
        description="A leader that knows of its own damage raises CORRUPT for another member.",
        file="../EtcdCondition/Condition.swift",
        text="case .vouch: damage == nil &&",
        replacement="case .vouch: (damage == nil || PLANTED) &&",
        checker="repair",
        first_seed=1,
        flags=("--joining", "damagedLeader"),
    ),
    Bug(
        name="keepWaitOfParkedProposals",
        description="A parked proposal inherits the time that earlier ones have waited, and is dropped too early.",
        file="../EtcdReplica/Consensus/Consensus.swift",
        text="        parkedBytes = 0\n        parkedTicks = 0",
        replacement="        parkedBytes = 0\n        if !PLANTED { parkedTicks = 0 }",
        checker="invariants: The next parked proposal",
        first_seed=1,
    ),
    Bug(
        name="delayConfirmedRead",
        description="A read waits for one entry more than its read index.",
        file="../EtcdReplica/Replica.swift",
        text="guard read.index <= applied else",
        replacement="guard read.index + (PLANTED ? 1 : 0) <= applied else",
        checker="invariants: A read waits only",
        first_seed=1,
    ),
    Bug(
        name="holdDurableBatch",
        description="A batch waits for one durable entry more than it has.",
        file="../EtcdReplica/Commit/HeldCommits.swift",
        text="$0.batchIndex ?? 0 <= durable",
        replacement="($0.batchIndex ?? 0) + (PLANTED ? 1 : 0) <= durable",
        checker="invariants: Requests are held only",
        first_seed=1,
    ),
    Bug(
        name="forgetRenewedLease",
        description="A renewed lease leaves the queue of deadlines, and never expires.",
        file="../EtcdLease/Lessor.swift",
        text="deadlines.insert(expiry, next.id)",
        replacement="if !PLANTED { deadlines.insert(expiry, next.id) }",
        checker="invariants: The primary has each lease",
        first_seed=1,
    ),
    Bug(
        name="countEndedWatcher",
        description="An ended watcher still counts as memory, so that new ones are refused one day.",
        file="Watch/WatchHub.swift",
        text="        keyBytes -= watcher.range.bytes",
        replacement="        if !PLANTED { keyBytes -= watcher.range.bytes }",
        checker="invariants: Only running watchers",
        first_seed=1,
    ),
    Bug(
        name="keepShareOfIdleCaller",
        description="A caller that has freed its memory keeps its share, so that those of the others shrink.",
        file="../../Core/EtcdAdmission/MemoryPool.swift",
        text="change > 0 ? weight : -weight",
        replacement="change > 0 ? weight : PLANTED ? 0 : -weight",
        checker="invariants: Only callers that use memory",
        first_seed=1,
    ),
]


def planted_files():
    """Returns the contents of the files that differ in the copy, by path. Exits if the text of a bug does not occur exactly once."""
    files = {}
    problems = []
    for bug in BUGS:
        path = Path(os.path.normpath(MEMBER / bug.file))
        files[Path(*path.parts[:3], "PlantedBugSwitch.swift")] = SWITCH
        if path not in files:
            files[path] = (ROOT / path).read_text("utf-8") if (ROOT / path).is_file() else ""
        count = files[path].count(bug.text)
        if count != 1:
            problems.append(f"{path}: the text of {bug.name} occurs {count} times, and must occur once: {bug.text!r}")
        files[path] = files[path].replace(bug.text, bug.replacement.replace("PLANTED", f'(plantedBug == "{bug.name}")'))
    if problems:
        sys.exit("\n".join(problems + ["Update the table in dev/planted-bugs.py."]))
    return {path: text.encode() for path, text in files.items()}


def update_copy(planted):
    """Writes only the files whose contents have changed, so that SwiftPM compiles only their modules again."""
    sources = [ROOT / "Package.swift", *(ROOT / "Sources").rglob("*")]
    files = {path.relative_to(ROOT): path.read_bytes() for path in sources if path.is_file()} | planted
    for path in list((COPY / "Sources").rglob("*")):
        if path.is_file() and path.relative_to(COPY) not in files:
            path.unlink()
    for path, contents in files.items():
        target = COPY / path
        if not target.is_file() or target.read_bytes() != contents:
            target.parent.mkdir(parents=True, exist_ok=True)
            target.write_bytes(contents)
    # SwiftPM requires the folders of all targets, including those that it does not build.
    if not (COPY / "Tests").is_symlink():
        (COPY / "Tests").symlink_to("../../Tests")


def build():
    swift = shlex.split(os.environ.get("SWIFT", "swift"))
    options = ["-c", "release", "-debug-info-format", "none", "-Xswiftc", "-enforce-exclusivity=unchecked", "--product", "simulate"]
    if subprocess.run([*swift, "build", *options], cwd=COPY).returncode != 0:
        sys.exit("The copy does not compile. If the sources do, update the table in dev/planted-bugs.py.")


def simulate(seed, bug_name="", flags=()):
    """Runs one seed. Returns the violation as "checker: text", another reason if the run has failed, or None if it was clean."""
    command = [COPY / ".build" / "release" / "simulate", "--seed", str(seed), *flags]
    try:
        run = subprocess.run(command, env=os.environ | {"PLANTED_BUG": bug_name}, capture_output=True, timeout=RUN_SECONDS_MAX)
    except subprocess.TimeoutExpired:
        return f"the run has not ended after {RUN_SECONDS_MAX} seconds"
    if run.returncode == 0:
        return None
    violation = re.search(r"FAILED: (.*)", run.stdout.decode(errors="replace"))
    return violation[1] if violation else f"the simulator has ended with status {run.returncode}"


def search(bug):
    """Runs seeds until one fails. Returns whether the right checker has found the bug, and the text for the report."""
    seeds = range(bug.first_seed, bug.first_seed + SEEDS_MAX)
    for seed in seeds:
        violation = simulate(seed, bug.name, bug.flags)
        if violation is None:
            continue
        if unrelated := simulate(seed, flags=bug.flags):
            return False, f"seed {seed} also fails without the bug: {unrelated}"
        if not violation.startswith(bug.checker if ": " in bug.checker else f"{bug.checker}: "):
            return False, f'seed {seed} should fail with "{bug.checker}", and fails with: {violation}'
        return True, f"{bug.checker}, seed {seed}"
    return False, f"seeds {seeds[0]} to {seeds[-1]} are clean"


def main():
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--check", action="store_true", help="only check that the text of each bug occurs exactly once")
    parser.add_argument("--list", action="store_true", help="only print the names of the bugs")
    parser.add_argument("--build", action="store_true", help="only build the copy, and check that it is clean without a bug")
    parser.add_argument("--skip-build", action="store_true", help="use the copy of an earlier --build")
    parser.add_argument("names", nargs="*", metavar="NAME", help="the bugs to search for (default: all)")
    arguments = parser.parse_args()
    if unknown := set(arguments.names) - {bug.name for bug in BUGS}:
        parser.error(f"unknown bugs: {' '.join(sorted(unknown))}")
    planted = planted_files()
    if arguments.list:
        print("\n".join(bug.name for bug in BUGS))
    if arguments.check or arguments.list:
        return
    if not arguments.skip_build:
        update_copy(planted)
        build()
        for seed in range(1, CLEAN_SEEDS + 1):
            if violation := simulate(seed):
                sys.exit(f"seed {seed} fails without a planted bug: {violation}")
        print(f"{CLEAN_SEEDS} seeds are clean without a planted bug", flush=True)
    if arguments.build:
        return
    bugs = [bug for bug in BUGS if not arguments.names or bug.name in arguments.names]
    found = 0
    for bug in bugs:
        is_found, report = search(bug)
        found += is_found
        print(f"{bug.name:<32} {'found' if is_found else 'FAILED'}: {report}", flush=True)
        if not is_found:
            print(f"    {bug.file}: {bug.description}", flush=True)
    print(f"{found} of {len(bugs)} planted bugs were found")
    if found < len(bugs):
        sys.exit(1)


if __name__ == "__main__":
    main()
