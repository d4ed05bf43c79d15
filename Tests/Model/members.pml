/* A model of the rules of --initial-cluster-state=auto, for spin. `make model` searches all its states.
 *
 * Raft is taken as correct: a change of the members is one step, which needs a majority of the voters. There is no time, so any
 * member may be slow, down or cut off for any while, and answers may be outdated when they are used. A member's index stands for its
 * peer URL. IDs are not numbered, which keeps the model finite however often members join: whoever holds an ID only notes whether it
 * is still the one that the cluster lists for that URL.
 *
 * The founder's wait for Raft requests and its refusal of clients are left out. The promises hold without them.
 */

#ifndef N
#define N 3 /* listed members, 3 or 4 */
#endif
#define FOUNDINGS 2
/* With four members, there are too many states. So disks are only lost, requests are never late, and the second founding is the end. */
#define isThorough (N == 3)

/* The promises. -DONLY=... checks just one, so that a planted error shows which of them it breaks. */
#define ONE_CLUSTER 1 /* Nobody founds while a member has a voter's log, a client's write, or a copy that was set aside. */
#define OWN_LOG 2     /* Nobody votes under an ID whose log is lost. */
#define WRITES 4      /* Every majority of the voters knows the acknowledged write. */
#define HEALS 8       /* When faults end and a majority of the voters has its data, all members become voters. */
#ifndef ONLY
#define ONLY 15
#endif
#define promise(which, condition) assert((ONLY & which) == 0 || (condition))

/* How far a member is. */
#define EMPTY 0
#define JOINING 1
#define CAUGHT_UP 2 /* It has applied a fresh read index. */
#define ASKED 3     /* Its disk says that it has asked for promotion. It may be a voter without knowing it. */
#define PROMOTED 4

/* What a cluster lists for a peer URL. */
#define NOBODY 0
#define LEARNER 1
#define VOTER 2

#define NONE 0
#define ADD 1
#define REMOVE 2
#define PROMOTE 3

typedef Member {
    unsigned stage : 3;
    unsigned cluster : 2;
    bit isListed; /* Its ID has not been removed. */
    bit hasWrite;
    bit hasCopy;        /* It has set data aside. */
    bit hasForgotten;   /* Its ID had another log before. Only the promises look at this. */
    unsigned heard : 2; /* How often the first member has heard "no data" from it. */
    bit hasNewNumber;   /* Its random number has changed since the first of these answers. */
}

typedef Cluster {
    byte role[N];
    bit isAcknowledged; /* One write stands for all. */
}

/* A request whose sender has crashed or given up, and which a voter may still carry out. */
typedef Request {
    unsigned kind : 2;
    unsigned cluster : 2;
    unsigned url : 2;
    bit isListed; /* The ID that it names has not been removed. */
}

Member member[N];
Cluster clusters[FOUNDINGS + 1];
Request late;
byte founded;
byte j, count; /* 0 between steps */

#if N == 3
#define SUM(f, x) (f(x, 0) + f(x, 1) + f(x, 2))
#else
#define SUM(f, x) (f(x, 0) + f(x, 1) + f(x, 2) + f(x, 3))
#endif

#define isVoter(c, i) (clusters[c].role[i] == VOTER)
#define isLearner(c, i) (clusters[c].role[i] == LEARNER)
#define votes(c, i) (isVoter(c, i) && member[i].cluster == c && member[i].isListed)
#define hasQuorum(c) (2 * SUM(votes, c) > SUM(isVoter, c))
#define lacksWrite(c, i) (votes(c, i) && !member[i].hasWrite)
#define hasData(i) (member[i].stage >= ASKED || member[i].hasWrite)
#define answersWith(c, i) (member[i].cluster == c && hasData(i))
#define answersWithOther(c, i) (member[i].cluster != c && hasData(i))
#define wasHeard(times, i) (i != 0 && member[i].heard >= times)
#define forbidsFounding(unused, i) (votes(member[i].cluster, i) || member[i].hasWrite || member[i].hasCopy)

#ifdef COPY_IS_NO_DATA
#define saysNoData(i) (!hasData(i))
#elif defined(ASKED_IS_NO_DATA)
#define saysNoData(i) (member[i].stage != PROMOTED && !member[i].hasWrite && !member[i].hasCopy)
#else
#define saysNoData(i) (!hasData(i) && !member[i].hasCopy)
#endif

/* The founder asks twice, and wants the same random numbers. Then there was a moment at which nobody had data. */
#ifdef ONE_ROUND
#define ROUNDS 1
#else
#define ROUNDS 2
#endif
#ifdef MAJORITY_FOUNDS
#define hasHeardAll(times) (SUM(wasHeard, times) >= N / 2)
#else
#define hasHeardAll(times) (SUM(wasHeard, times) == N - 1)
#endif

/* The one place for a learner counts as free if the former self is in it. */
#ifdef OWN_PLACE_IS_TAKEN
#define hasPlace(c, i) (SUM(isLearner, c) == 0)
#else
#define hasPlace(c, i) (SUM(isLearner, c) == isLearner(c, i))
#endif

/* The strict check of MemberAdd may want a connection to every voter. */
#define mayAdd(c, i) (hasQuorum(c) && clusters[c].role[i] == NOBODY && SUM(isLearner, c) == 0 && SUM(votes, c) == SUM(isVoter, c))
#define mayRemove(c, i) (hasQuorum(c) && clusters[c].role[i] != NOBODY && hasPlace(c, i))
#define mayPromote(c, i) (hasQuorum(c) && isLearner(c, i))

/* Requests name an ID, because the URL may belong to a later member when they are carried out. */
#ifdef REMOVES_BY_URL
#define isMeant (late.isListed || late.kind == REMOVE)
#elif defined(PROMOTES_BY_URL)
#define isMeant (late.isListed || late.kind == PROMOTE)
#else
#define isMeant late.isListed
#endif

inline forgetAnswers() {
    for (j : 0 .. N - 1) { member[j].heard = 0; member[j].hasNewNumber = 0 }
    j = 0
}

/* A member draws a new random number whenever it gets or drops a log. */
inline setLog(who, newStage, where) {
    member[who].stage = newStage; member[who].cluster = where; member[who].isListed = (where != 0);
    member[who].hasWrite = 0; member[who].hasForgotten = 0;
    member[who].hasNewNumber = (ROUNDS == 2 && member[who].heard == 1);
    if
    :: who == 0 -> forgetAnswers()
    :: else
    fi
}

/* Some majority of the voters stores all entries. */
inline replicate(where) {
    count = SUM(votes, where);
    for (j : 0 .. N - 1) {
        promise(OWN_LOG, !(votes(where, j) && member[j].hasForgotten));
        if
        :: clusters[where].isAcknowledged && lacksWrite(where, j) ->
            if
            :: 2 * (count - 1) > SUM(isVoter, where) -> count--
            :: member[j].hasWrite = 1
            fi
        :: else
        fi
    }
    j = 0; count = 0
}

/* Any majority may have elected the leader, which then has the longest of their logs. */
inline commit(where) {
    promise(WRITES, !clusters[where].isAcknowledged || 2 * SUM(lacksWrite, where) <= SUM(isVoter, where));
    replicate(where)
}

inline change(where, who, newRole) {
    commit(where);
    clusters[where].role[who] = newRole;
    if
    :: newRole == NOBODY ->
        member[who].isListed = member[who].isListed && member[who].cluster != where;
        late.isListed = late.isListed && !(late.cluster == where && late.url == who)
    :: else
    fi
}

inline postpone(what, where, who) {
    late.kind = what; late.cluster = where; late.url = who; late.isListed = (what != ADD)
}

/* An outdated list of members only leads to a request that is refused, and a member that hears two clusters waits. So it is enough to
 * look at the newest cluster. */
#define goesOn (isThorough || founded < FOUNDINGS)
#define me member[_pid]
#define hearsCluster (me.stage == EMPTY && SUM(answersWith, founded) > 0)
#define isLearning (me.isListed && mayPromote(me.cluster, _pid))

active [N] proctype Members() provided (goesOn) {
    do
    /* The first member hears this one. */
    :: atomic {
        _pid != 0 && member[0].stage == EMPTY && founded < FOUNDINGS && saysNoData(_pid) && me.heard < ROUNDS && hasHeardAll(me.heard) ->
        if
        :: me.hasNewNumber -> forgetAnswers()
        :: else -> me.heard++
        fi
    }
    :: atomic {
        _pid == 0 && me.stage == EMPTY && saysNoData(0) && hasHeardAll(ROUNDS) ->
        promise(ONE_CLUSTER, SUM(forbidsFounding, 0) == 0);
        founded++; clusters[founded].role[0] = VOTER; setLog(0, PROMOTED, founded)
    }
#ifdef TAKES_OLD_ID
    :: atomic { hearsCluster && isVoter(founded, _pid) -> setLog(_pid, PROMOTED, founded); me.hasForgotten = 1 }
#else
    :: atomic { hearsCluster && mayRemove(founded, _pid) -> change(founded, _pid, NOBODY) }
#endif
    :: atomic { hearsCluster && mayAdd(founded, _pid) -> change(founded, _pid, LEARNER); setLog(_pid, JOINING, founded) }
    :: atomic { me.stage == JOINING && isLearning -> me.stage = CAUGHT_UP; me.hasWrite = clusters[me.cluster].isAcknowledged }
    :: atomic { me.stage == CAUGHT_UP -> me.stage = ASKED; me.hasCopy = 0 }
    :: atomic { me.stage == ASKED && isLearning -> change(me.cluster, _pid, VOTER) }
    :: atomic { me.stage != PROMOTED && votes(me.cluster, _pid) && hasQuorum(me.cluster) -> me.stage = PROMOTED }
    /* A learner without data starts afresh when it hears another cluster. */
    :: atomic { me.stage != EMPTY && !hasData(_pid) && SUM(answersWithOther, me.cluster) > 0 -> setLog(_pid, EMPTY, 0) }
#ifndef EVICTED_STAYS_OUT
    /* So does one that was removed before it saw itself as a voter. */
    :: atomic {
        me.stage != EMPTY && me.stage != PROMOTED && !me.isListed && hasQuorum(me.cluster) ->
        me.hasCopy = me.hasCopy || me.hasWrite; setLog(_pid, EMPTY, 0)
    }
#endif
    od
}

/* A learner that asks for promotion just after the last voter has lost its disk keeps its data, and waits for an operator. */
#define isStranded(c, i) (member[i].cluster != c && member[i].stage == ASKED)
#define mayBeLate (isThorough && late.kind == NONE)
#define asks(i) (member[i].stage == EMPTY && SUM(answersWith, founded) > 0)

active proctype World() provided (goesOn) {
    byte i;
    do
    :: atomic {
        select (i : 0 .. N - 1);
        if
        :: member[i].stage != EMPTY || member[i].hasCopy -> setLog(i, EMPTY, 0); member[i].hasCopy = 0
        /* A damaged log is set aside. The others may have lost their quorum since the member asked. */
        :: isThorough && member[i].stage == PROMOTED -> setLog(i, EMPTY, 0); member[i].hasCopy = 1
        /* A learner has taken five minutes, and loses its place. */
        :: mayPromote(founded, i) -> change(founded, i, NOBODY)
        :: asks(i) && clusters[founded].role[i] == NOBODY && mayBeLate -> postpone(ADD, founded, i)
        :: asks(i) && clusters[founded].role[i] != NOBODY && mayBeLate -> postpone(REMOVE, founded, i)
        :: member[i].stage == ASKED && member[i].isListed && mayBeLate -> postpone(PROMOTE, member[i].cluster, i)
        :: else
        fi;
        i = 0
    }
    :: atomic {
        late.kind != NONE ->
        if
        :: late.kind == ADD && mayAdd(late.cluster, late.url) -> change(late.cluster, late.url, LEARNER)
        :: late.kind == REMOVE && isMeant && mayRemove(late.cluster, late.url) -> change(late.cluster, late.url, NOBODY)
        :: late.kind == PROMOTE && isMeant && mayPromote(late.cluster, late.url) -> change(late.cluster, late.url, VOTER)
        :: else
        fi;
        late.kind = NONE; late.cluster = 0; late.url = 0; late.isListed = 0
    }
    :: atomic { hasQuorum(founded) -> commit(founded); clusters[founded].isAcknowledged = 1; replicate(founded) }
    :: (ONLY & HEALS) && late.kind == NONE -> break
    od;
    /* Faults have ended, and nobody can do anything more. */
    timeout;
    promise(HEALS, founded > 0 && (!hasQuorum(founded) || SUM(votes, founded) == N || SUM(isStranded, founded) > 0))
}
