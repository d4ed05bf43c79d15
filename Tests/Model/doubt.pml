/* Raft's elections and commits while member 0 loses the end of its log, with the rules of `LogDoubt`. Run by dev/check-model.sh.
 *
 * Each leader writes one entry, so a log is the set of its terms, as bits, and the higher number is the newer log. Messages take no
 * time, but candidates and leaders remember the votes and acknowledgements that member 0 has forgotten. The voters never change.
 *
 * With BESIDE_GO, for three members, member 0 follows leaders while it waits, as with `ElectionFloor`. That needs time to have ended
 * every leadership and campaign of a term before that of a leader. FROZEN_LEADER drops this assumption.
 */
#ifndef N
#define N 3
#endif
#ifndef TERMS
#define TERMS 2
#endif
#define BIT(n) (1 << (n))
#define IS_MAJORITY(s) (2 * ((s & 1) + (s >> 1 & 1) + (s >> 2 & 1) + (s >> 3 & 1) + (s >> 4 & 1)) > N)
#define RUNS(i) (i != 0 || !waits)

mtype = { candidate, leader };
mtype role[N];
byte term[N], entries[N];
bool voted[N];
byte support[N];  /* The votes of a candidate, or the acknowledgements of a leader. */
byte led, committed;  /* Sets of terms. */
byte lacking;  /* The terms whose entry a later leader lacked. */

bool waits;
bool isLate;  /* Whether the questions began when all campaigns from before the loss had ended. */
byte heard, floorTerm, floorEnd, leaderTerm;

#ifdef NO_FLOOR
#define OLDEST(i) entries[i]
#else
#define OLDEST(i) (i == 0 && floorEnd > entries[0] -> floorEnd : entries[i])
#endif
#ifdef NO_LEADER
#define HAS_LEADER true
#else
#define HAS_LEADER (leaderTerm > 0 && leaderTerm == floorTerm)
#endif
#ifdef BESIDE_GO
#define FOLLOWS(i) (RUNS(i) || isLate)
#else
#define FOLLOWS(i) RUNS(i)
#endif
#if defined(BESIDE_GO) && !defined(FROZEN_LEADER)
#define IS_DEPOSED(i) (role[i] != 0 && led >= BIT(term[i] + 1))
#else
#define IS_DEPOSED(i) false
#endif
#define COUNTS_ON_0(i) (role[i % N] == candidate && (support[i % N] & 1))

inline follow(i, newTerm) {
    voted[i] = voted[i] && term[i] == newTerm; term[i] = newTerm; role[i] = 0; support[i] = 0
}

#define PEER(i) \
    :: d_step { role[me] == candidate && me != i && RUNS(i) && entries[me] >= OLDEST(i) \
            && (term[me] > term[i] || term[me] == term[i] && !voted[i]) -> \
        follow(i, term[me]); voted[i] = true; support[me] = support[me] | BIT(i) } \
    :: d_step { role[me] == leader && me != i && FOLLOWS(i) && term[me] >= term[i] -> \
        follow(i, term[me]); entries[i] = entries[me]; support[me] = support[me] | BIT(i); \
        committed = committed | (IS_MAJORITY(support[me]) -> BIT(term[me]) : 0); assert((committed & lacking) == 0) }

#define me _pid
active [N] proctype member() {
    do
    /* Of five members, two stand for all that campaign beside member 0. */
    :: d_step { me < 3 && RUNS(me) && term[me] < TERMS && entries[me] >= OLDEST(me) ->
        term[me]++; voted[me] = true; role[me] = candidate; support[me] = BIT(me) }
    :: d_step { role[me] == candidate && IS_MAJORITY(support[me]) ->
        assert((led & BIT(term[me])) == 0);
        led = led | BIT(term[me]); lacking = lacking | (BIT(term[me]) - 2) & ~entries[me];
        assert((committed & lacking) == 0);
        role[me] = leader; entries[me] = entries[me] | BIT(term[me]); support[me] = BIT(me) }
    :: d_step { role[me] != 0 -> follow(me, term[me]) }
    :: d_step { waits && (heard & BIT(me)) == 0 && me != 0 ->
        heard = heard | BIT(me);
        floorTerm = (term[me] > floorTerm -> term[me] : floorTerm);
        floorEnd = (entries[me] > floorEnd -> entries[me] : floorEnd);
        leaderTerm = (role[me] == leader && term[me] > leaderTerm -> term[me] : leaderTerm) }
#ifdef BESIDE_GO
    /* Member 0 applies an entry that it has proposed since the loss. */
    :: d_step { waits && isLate && role[me] == leader && term[0] == term[me] && entries[0] == entries[me] ->
        voted[0] = true; floorEnd = (entries[0] > floorEnd -> entries[0] : floorEnd); floorTerm = 0; waits = false }
#endif
    PEER(0) PEER(1) PEER(2)
#if N == 5
    PEER(3) PEER(4)
#endif
    od
}

active proctype loss() {
    atomic {
        role[0] = 0; support[0] = 0; voted[0] = false; waits = true;
        do :: term[0] > 0 -> term[0]-- :: break od;
        if :: entries[0] = entries[0] % BIT(term[0]) :: entries[0] = entries[0] % BIT(term[0] + 1) fi;
        floorTerm = term[0]
    }
    do
#ifdef NO_PAUSE
    :: d_step { heard == 0 -> isLate = true }
#else
    :: d_step { heard == 0 && !COUNTS_ON_0(1) && !COUNTS_ON_0(2) && !IS_DEPOSED(1) && !IS_DEPOSED(2) -> isLate = true }
#endif
#ifdef BESIDE_GO
    :: d_step { waits && heard == BIT(N) - 2 ->
        voted[0] = voted[0] || floorTerm >= term[0]; term[0] = (floorTerm > term[0] -> floorTerm : term[0]);
        waits = false; floorTerm = 0 }
#else
    :: d_step { waits && (heard == BIT(N) - 2 || isLate && IS_MAJORITY(heard) && HAS_LEADER) ->
        term[0] = floorTerm;
#ifndef VOTES_AGAIN
        voted[0] = true;
#endif
        waits = false; heard = 0; floorTerm = 0; leaderTerm = 0; isLate = true }
#endif
    od
}
