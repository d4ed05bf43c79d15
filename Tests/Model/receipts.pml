/* A model of applying before the sync, and of receipts, for spin. `make model` searches all its states.
 *
 * Three voters have logs of two entries, each in memory and on disk. Leaders change, entries are overwritten, and the power fails. An election
 * is one step, and a message arrives at once or never. In the end the disk of one follower hangs for good. There are no snapshots.
 */

#ifndef TERMS
#define TERMS 2
#endif
#define N 3
#define L 2
#define NOBODY N

/* A log is a number, with the term of each entry in two bits. */
#define upTo(log, index) ((log) & ((1 << (2 * (index))) - 1))
#define length(log) (((log) > 0) + ((log) > 3))
#define lastTerm(log) ((log) > 3 -> (log) >> 2 : (log))
#define begins(log, part) (upTo(log, length(part)) == (part))
#define isAsNew(a, b) (lastTerm(a) * 4 + length(a) >= lastTerm(b) * 4 + length(b))
#define min(a, b) ((a) < (b) -> (a) : (b))
#define max(a, b) ((a) > (b) -> (a) : (b))

byte memory[N], disk[N], database[N];
byte stable[N];  /* The index up to which a member takes its memory for saved. */
byte applied[N]; /* Also its commit index. */
byte match[N], received[N];
byte leader = NOBODY, term, committed;
byte hung = NOBODY;

#ifdef STORES_ALL_APPLIED
#define durable(i) applied[i]
#else
#define durable(i) min(applied[i], stable[i])
#endif

#define i _pid
#define known max(match[i], received[i])
#define hasLeader (leader != NOBODY)
#define shares(index) (length(memory[leader]) >= (index) && upTo(memory[i], index) == upTo(memory[leader], index))
#define isStored(index) ((match[0] >= (index)) + (match[1] >= (index)) + (match[2] >= (index)) > 1)
/* A vote waits for the disk. */
#define votes(j) (memory[j] == disk[j] && isAsNew(memory[i], memory[j]))

inline forgetProgress() {
    match[0] = 0; match[1] = 0; match[2] = 0; received[0] = 0; received[1] = 0; received[2] = 0
}

inline commit(index) {
    d_step {
        i == leader && applied[i] < index && isStored(index) && lastTerm(upTo(memory[i], index)) == term ->
        applied[i] = index;
        assert(begins(memory[i], committed));
        committed = max(committed, upTo(memory[i], index))
    }
}

active [N] proctype Members() {
    do
    :: d_step {
        hung == NOBODY && term < TERMS && votes(i) && votes(0) + votes(1) + votes(2) > 1 ->
        assert(begins(memory[i], committed));
        leader = i; term++; forgetProgress()
    }
    :: d_step { i == leader && length(memory[i]) < L -> memory[i] = memory[i] | (term << (2 * length(memory[i]))) }
    :: commit(1)
    :: commit(2)
    /* The window holds one entry. */
    :: d_step {
        hasLeader && known < length(memory[leader]) && shares(known) && !shares(known + 1) ->
        assert(applied[i] <= known);
        memory[i] = upTo(memory[leader], known + 1);
#ifndef HIGH_WATER_MARK
        stable[i] = min(stable[i], known)
#endif
    }
#ifndef NO_RECEIPTS
    :: d_step {
        hasLeader && i != leader && known < L && shares(known + 1) && stable[i] <= known ->
        received[i] = known + 1;
#ifdef RECEIPTS_MATCH
        match[i] = received[i]
#endif
    }
#endif
#ifndef KEEPS_RECEIPTS
    :: d_step { hasLeader && received[i] > 0 && !shares(known) -> received[i] = 0 }
#endif
    :: d_step { hasLeader && match[i] < stable[i] && shares(match[i] + 1) && begins(disk[i], upTo(memory[i], match[i] + 1)) -> match[i]++ }
    :: d_step { hasLeader && applied[i] < applied[leader] && shares(applied[i] + 1) -> applied[i]++ }
    :: d_step { i != hung && disk[i] != memory[i] -> disk[i] = memory[i]; stable[i] = length(memory[i]) }
    :: d_step { length(database[i]) < durable(i) -> database[i] = upTo(memory[i], durable(i)) }
    :: d_step {
        hung == NOBODY ->
        /* The power fails, and the start finds no state ahead of its log. */
        assert(begins(disk[i], database[i]) && begins(committed, database[i]));
        memory[i] = disk[i]; stable[i] = length(disk[i]); applied[i] = length(database[i]);
        if
        :: i == leader -> leader = NOBODY; forgetProgress()
        :: else
        fi
    }
    od
}

active proctype World() {
    atomic { hasLeader -> hung = (leader + 1) % N };
    /* Nothing changes any more, and the stalled member has applied as much as its leader. */
    timeout;
    assert(applied[hung] >= applied[leader])
}
