/* A model of what a member with --initial-cluster-state=auto believes about its removal, for spin. `make model` searches all its states.
 *
 * A quorum may remove one member, and each member applies that at any later time. A proxy answers with 403, and an operator forces a member
 * into a cluster of its own, and may put its earlier directory back. Any answer may be missing.
 */

#ifndef N
#define N 3
#endif

#define RUNS 0
#define CLAIM 1 /* It stays out on the word of its witnesses. */
#define FOR_GOOD 2

byte note[N];
byte lists[N];     /* The members that each one lists as removed, as bits. */
byte witnesses[N]; /* Those whose last answer has listed this one. */
byte removed;      /* by a quorum */
bit haveFaultsEnded;

#define bitOf(i) (1 << (i))
#define count(set) (((set) & 1) + (((set) >> 1) & 1) + (((set) >> 2) & 1))
/* A member that stays out tells no members. */
#define says(j, i) (note[j] == RUNS && (lists[j] & bitOf(i)) != 0)
#define isWitness(j, i) ((witnesses[i] & bitOf(j)) != 0)

#ifdef ONE_WORD_SUFFICES
#define leavesNoQuorum(i) (witnesses[i] != 0)
#else
#define leavesNoQuorum(i) (2 * (N - count(witnesses[i])) <= N)
#endif

#ifdef NEVER_ASKS_AGAIN
#define asks(i) (note[i] == RUNS)
#else
#define asks(i) (note[i] != FOR_GOOD)
#endif

inline hear(other) {
    atomic {
        other != _pid && asks(_pid) && says(other, _pid) != isWitness(other, _pid) ->
        witnesses[_pid] = witnesses[_pid] ^ bitOf(other);
        note[_pid] = (leavesNoQuorum(_pid) -> CLAIM : RUNS)
    }
}

active [N] proctype Members() {
    do
    :: hear(0)
    :: hear(1)
    :: hear(2)
    :: atomic { note[_pid] == RUNS && removed != bitOf(_pid) && (lists[_pid] & removed) != removed -> lists[_pid] = lists[_pid] | removed }
    /* The commit of its own removal reaches a member only by chance. */
    :: atomic { !haveFaultsEnded && note[_pid] == RUNS && removed == bitOf(_pid) -> note[_pid] = FOR_GOOD }
#ifdef STATUS_IS_PROOF
    :: atomic { !haveFaultsEnded && note[_pid] == RUNS -> note[_pid] = FOR_GOOD }
#endif
    od
}

#define sayers(i) (says(0, i) + says(1, i) + says(2, i))
#define isRight(i) ((note[i] != FOR_GOOD || removed == bitOf(i)) && (note[i] == FOR_GOOD || (note[i] == RUNS) == (2 * (N - sayers(i)) > N)))

active proctype World() {
    byte i;
    do
    :: atomic {
        select (i : 0 .. N - 1);
        if
        :: removed == 0 -> removed = bitOf(i)
        :: note[i] != FOR_GOOD -> note[i] = RUNS; witnesses[i] = 0; lists[i] = 7 ^ bitOf(i)
        :: note[i] != FOR_GOOD -> note[i] = RUNS; witnesses[i] = 0; lists[i] = 0
        :: else
        fi;
        i = 0
    }
    :: break
    od;
    haveFaultsEnded = 1;
    /* Nothing changes any more. Only a removed member is out for good, and any other one runs if those that accept it are a quorum. */
    timeout;
    assert(isRight(0) && isRight(1) && isRight(2))
}
