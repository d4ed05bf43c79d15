/* A model of the origins of a cluster, for spin. `make model` searches all its states.
 *
 * Three voters and a learner have the same IDs throughout, as after restores with one token. An operator restores any of them, from either
 * of two files, and notes get lost. A member's data are named by what they began from. Comparisons and answers are one step.
 */

#ifndef N
#define N 4 /* The last one is the learner. */
#endif
#define VOTERS (N - 1)

#define UNKNOWN 0
#define NOTHING 1 /* Also the data of the cluster that began empty. The files give 2 and 3. */

byte data[N] = NOTHING;
byte origin[N]; /* All begin with the directories of an earlier release. */
/* The data for which the voters have noted "nothing", until a restore. They may be restored ones whose notes were all lost. */
byte relabelled;

#define isVoter(i) (i < VOTERS)
#define isEqual(i, j) (isVoter(j) && data[j] == data[i])
#define equalCount(i) (isEqual(i, 0) + isEqual(i, 1) + isEqual(i, 2))
#define knowsOther(i, j, o) (isEqual(i, j) && origin[j] != UNKNOWN && origin[j] != o)
#define isOnly(i, o) (!knowsOther(i, 0, o) && !knowsOther(i, 1, o) && !knowsOther(i, 2, o))

#ifdef TAKES_WITHOUT_COMPARING
#define mayTake(i, j) (origin[j] != UNKNOWN)
#else
#define mayTake(i, j) (isEqual(i, j) && origin[j] != UNKNOWN && 2 * equalCount(i) > VOTERS && isOnly(i, origin[j]))
#endif

#ifdef MAJORITY_NOTES_NOTHING
#define mayNoteNothing(i) (isVoter(i) && 2 * equalCount(i) > VOTERS && isOnly(i, UNKNOWN) && origin[N - 1] <= NOTHING)
#elif defined(LEARNERS_ARE_NOT_ASKED)
#define mayNoteNothing(i) (isVoter(i) && equalCount(i) == VOTERS && isOnly(i, UNKNOWN))
#else
#define mayNoteNothing(i) (isVoter(i) && equalCount(i) == VOTERS && isOnly(i, UNKNOWN) && origin[N - 1] <= NOTHING)
#endif

/* Two voters that know their origins and exchange messages have the same data. */
#define areKnown(i, j) (origin[i] != UNKNOWN && origin[j] != UNKNOWN)
#define mix(i, j) (areKnown(i, j) && origin[i] == origin[j] && data[i] != data[j])
/* No member shuts out another one with its data, unless a restore has come in between. */
#define split(i, j) (areKnown(i, j) && origin[i] != origin[j] && data[i] == data[j] && (!wasRestored || relabelled == 0))

bit wasRestored; /* since the voters have noted "nothing" for restored data */

active proctype World() {
    byte i, j;
    do
    :: atomic {
        select (i : 0 .. N - 1);
        select (j : 0 .. N - 1);
        if
        :: isVoter(i) && j < 2 -> data[i] = j + 2; origin[i] = j + 2; wasRestored = (relabelled != 0)
        /* The learner is emptied, and joins by way of a voter. */
        :: !isVoter(i) && isVoter(j) -> data[i] = data[j]; origin[i] = origin[j]
        :: origin[i] = UNKNOWN
        :: origin[i] == UNKNOWN && mayTake(i, j) -> origin[i] = origin[j]
        :: origin[i] == UNKNOWN && mayNoteNothing(i) ->
            origin[i] = NOTHING;
            relabelled = (data[i] == NOTHING -> 0 : data[i]); wasRestored = 0
        fi;
        i = 0; j = 0;
        assert(!mix(0, 1) && !mix(0, 2) && !mix(1, 2));
        assert(!split(0, 1) && !split(0, 2) && !split(1, 2) && !split(0, N - 1) && !split(1, N - 1) && !split(2, N - 1))
    }
    od
}
