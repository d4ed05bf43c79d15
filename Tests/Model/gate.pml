/* A model of the gates of a new cluster with --initial-root-password-file, for spin. `make model` searches all its states.
 *
 * The log has one history. Each member applies it at any later time, and a crash takes it back to what its database has. Once a member
 * serves, clients may disable authentication and remove a voter.
 */

#define N 3

#define FOUNDED 0
#define HAS_VOTERS 1
#define HAS_ROOT 2
#define DISABLED 3
#define SHRUNK 4

byte committed;
byte applied[N];
byte durable[N];
bit isOpen[N];
bit hasHeardOpen[N]; /* Only in memory. */
bit haveFaultsEnded;

#define anyOpen (isOpen[0] || isOpen[1] || isOpen[2])
#define hasVoters(i) (applied[i] >= HAS_VOTERS && applied[i] != SHRUNK)
#ifdef FORGETS_CLIENTS
#define lacksRoot(i) (applied[i] != HAS_ROOT)
#else
#define lacksRoot(i) (applied[i] < HAS_ROOT)
#endif
#ifdef ONLY_FOUNDER_WAITS
#define mayOpen(i) (i != 0 || hasHeardOpen[i] || (hasVoters(i) && !lacksRoot(i)))
#else
#define mayOpen(i) (hasHeardOpen[i] || (hasVoters(i) && !lacksRoot(i)))
#endif

active [N] proctype Members() {
    do
    :: atomic { applied[_pid] < committed -> applied[_pid]++ }
    :: atomic { durable[_pid] < applied[_pid] -> durable[_pid] = applied[_pid] }
    :: atomic { !haveFaultsEnded -> applied[_pid] = durable[_pid]; hasHeardOpen[_pid] = 0 }
    :: atomic {
        !isOpen[_pid] && hasVoters(_pid) && lacksRoot(_pid) ->
#ifndef PROPOSES_WITHOUT_READ_INDEX
        applied[_pid] = committed;
#endif
        if
        /* The flag never undoes what clients have chosen. */
        :: lacksRoot(_pid) -> assert(committed <= HAS_ROOT); committed = HAS_ROOT
        :: else
        fi
    }
#ifndef NEVER_HEARS
    :: atomic {
        !isOpen[_pid] && !hasHeardOpen[_pid] && anyOpen ->
#ifndef HEARS_WITHOUT_READ_INDEX
        applied[_pid] = committed;
#endif
        hasHeardOpen[_pid] = 1
    }
#endif
    :: atomic {
        !isOpen[_pid] && mayOpen(_pid) ->
#ifndef OPENS_BEFORE_COMMIT
        durable[_pid] = applied[_pid];
#endif
        isOpen[_pid] = 1
    }
    od
}

#define isSafe(i) (!isOpen[i] || applied[i] >= HAS_ROOT)

active proctype World() {
    do
    :: atomic { committed == FOUNDED -> committed = HAS_VOTERS }
    :: atomic { anyOpen && committed >= HAS_ROOT && committed < SHRUNK -> committed++ }
    :: assert(isSafe(0) && isSafe(1) && isSafe(2))
    :: committed != FOUNDED -> break
    od;
    haveFaultsEnded = 1;
    /* Nothing changes any more, so every member serves. */
    timeout;
    assert(isOpen[0] && isOpen[1] && isOpen[2])
}
