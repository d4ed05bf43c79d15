#!/bin/sh
# Searches all states of the models in Tests/Model with spin, and checks that each planted error breaks the promise that it should.
# After a failure, `spin -t -p DEFINES MODEL` in .build/model prints the steps.
# `check-model.sh NUMBER` makes only that search, and `check-model.sh --list` prints the numbers.
set -eu
chosen=${1:-}
count=0
known=""
cd "$(dirname "$0")/.."
mkdir -p .build/model
cp Tests/Model/*.pml .build/model
cd .build/model

# search ERRORS DEFINE…
search() {
    count=$((count + 1))
    case "$chosen" in
    --list) known=yes; echo "$count"; return ;;
    "" | "$count") known=yes ;;
    *) return 0 ;;
    esac
    expected=$1
    shift
    spin "$@" -a "$model" >spin.log || { cat spin.log; exit 1; }
    # The searches that find an error are short, so compiling takes most of their time.
    gcc "-O$((1 - expected))" -w -DSAFETY -DNOREDUCE -DNOFAIR -DMEMLIM=2048 -o pan pan.c
    ./pan -E -n -m200000 -w24 >pan.log || true
    if [ "$expected" = 1 ]; then
        grep -q '^pan:1: assertion violated' pan.log
    else
        grep -q 'errors: 0$' pan.log && ! grep -q 'Search not completed\|max search depth too small' pan.log
    fi || { cat pan.log; echo "The search with $* should have found $expected errors." >&2; exit 1; }
    echo "$model $*: errors: $expected, states: $(awk '/states, stored/ {print $1}' pan.log)"
}

model=members.pml
search 0 -DN=3
search 0 -DN=4
search 1 -DONLY=ONE_CLUSTER -DMAJORITY_FOUNDS
search 1 -DONLY=ONE_CLUSTER -DONE_ROUND -DN=4
search 1 -DONLY=ONE_CLUSTER -DCOPY_IS_NO_DATA
search 1 -DONLY=ONE_CLUSTER -DASKED_IS_NO_DATA
search 1 -DONLY=ONE_CLUSTER -DPROMOTES_BY_URL
search 1 -DONLY=OWN_LOG -DTAKES_OLD_ID
search 1 -DONLY=WRITES -DTAKES_OLD_ID
search 1 -DONLY=HEALS -DREMOVES_BY_URL
search 1 -DONLY=HEALS -DOWN_PLACE_IS_TAKEN
search 1 -DONLY=HEALS -DEVICTED_STAYS_OUT
model=doubt.pml
search 0 -DTERMS=4
search 0 -DN=5
search 1 -DNO_FLOOR
search 1 -DVOTES_AGAIN
search 1 -DN=5 -DNO_LEADER
search 1 -DN=5 -DNO_PAUSE
search 0 -DBESIDE_GO -DTERMS=4
search 1 -DBESIDE_GO -DTERMS=4 -DFROZEN_LEADER
model=origin.pml
search 0 -DN=4
search 1 -DMAJORITY_NOTES_NOTHING
search 1 -DLEARNERS_ARE_NOT_ASKED
search 1 -DTAKES_WITHOUT_COMPARING
model=removal.pml
search 0 -DN=3
search 1 -DSTATUS_IS_PROOF
search 1 -DONE_WORD_SUFFICES
search 1 -DNEVER_ASKS_AGAIN
model=gate.pml
search 0 -DSOUND
search 1 -DONLY_FOUNDER_WAITS
search 1 -DOPENS_BEFORE_COMMIT
search 1 -DHEARS_WITHOUT_READ_INDEX
search 1 -DPROPOSES_WITHOUT_READ_INDEX
search 1 -DFORGETS_CLIENTS
search 1 -DNEVER_HEARS
model=receipts.pml
search 0 -DTERMS=3
search 1 -DSTORES_ALL_APPLIED
search 1 -DHIGH_WATER_MARK
search 1 -DRECEIPTS_MATCH
search 1 -DNO_RECEIPTS
search 1 -DKEEPS_RECEIPTS
[ -n "$known" ] || { echo "There is no search $chosen: the numbers are 1 to $count." >&2; exit 2; }
