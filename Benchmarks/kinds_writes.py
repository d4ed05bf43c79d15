"""The kinds that write: transactions, large values, deletes, locks and leases."""

import wire
from pipeline import Messages, Pipeline, Tally, drive
from pods import ROOT, expect_pods, expect_stored, fill, pod, put, transactions
from trial import IN_FLIGHT, Group, Trial, expect
from wire import DELETE, PUT, RANGE, TXN, field

LOCK = b"/v3lockpb.Lock/Lock"
UNLOCK = b"/v3lockpb.Lock/Unlock"
GRANT = b"/etcdserverpb.Lease/LeaseGrant"
RENEW = b"/etcdserverpb.Lease/LeaseKeepAlive"
REVOKE = b"/etcdserverpb.Lease/LeaseRevoke"
LIST_LEASES = b"/etcdserverpb.Lease/LeaseLeases"
MEBIBYTE = 1 << 20
# No lease may expire during a run.
A_DAY = field(1, 24 * 3600)
LISTED_LEASES = 50_000


def put_in_transactions(trial: Trial) -> None:
    keys = trial.scaled(100_000)
    trial.time_calls(TXN, transactions([put(pod(number), 200) for number in range(keys)]), 4, work=keys)
    expect_stored(trial, keys)


def put_large(trial: Trial) -> None:
    keys = trial.scaled(100)
    trial.time_calls(PUT, [put(b"/large/%d" % number, MEBIBYTE) for number in range(keys)], 4)
    expect_stored(trial, keys, b"/large/")


def get_large(trial: Trial) -> None:
    key = b"/one" + pod(0)
    calls = trial.scaled(300)
    trial.ask(PUT, [put(key, MEBIBYTE)])
    tally = Tally(ROOT)
    trial.time_calls(RANGE, [field(1, key)] * calls, 4, tally.feed)
    expect_pods(tally, calls, MEBIBYTE)


def delete(trial: Trial) -> None:
    numbers = range(trial.scaled(20_000))
    fill(trial, numbers, 200)
    previous = field(3, 1)
    tally = Tally(ROOT)
    trial.time_calls(DELETE, [field(1, pod(number)) + previous for number in numbers], IN_FLIGHT, tally.feed)
    expect_pods(tally, len(numbers), 200)


def grant(trial: Trial, leases: int) -> list[int]:
    return [answer[2] for answer in trial.ask(GRANT, [A_DAY] * leases)]


def lock(trial: Trial) -> None:
    """Five times, all clients ask for one lock, and each releases it as soon as it has it."""
    requests = [field(1, b"/lock") + field(2, lease) for lease in grant(trial, trial.scaled(100))]
    owners = Messages()
    with Pipeline(trial.member.port, owners.feed) as locking, Pipeline(trial.member.port) as unlocking:
        with trial.timed(len(requests)):
            for _ in range(5):
                locking.add_calls(LOCK, requests)
                for _ in requests:
                    drive([locking, unlocking], lambda: bool(owners.bodies))
                    unlocking.add_calls(UNLOCK, [field(1, dict(wire.fields(owners.bodies.pop()))[2])])
                drive([unlocking], lambda: not unlocking.queue and unlocking.ended == unlocking.sent)
    expect_stored(trial, 0, b"/lock/")


def grant_many(trial: Trial) -> None:
    leases = trial.scaled(20_000)
    answers = trial.time_answers(GRANT, [A_DAY] * leases, IN_FLIGHT)
    expect("leases", len({answer[2] for answer in answers}), leases)


def expect_renewed(answers: list[wire.Fields], renewals: int) -> None:
    """The response for a lease that is gone has no time to live."""
    expect("renewals", sum(3 in answer for answer in answers), renewals)


def renew(trial: Trial) -> None:
    """Each of 50 streams renews all leases."""
    leases = grant(trial, trial.scaled(1000))
    answers = Messages()
    with Pipeline(trial.member.port, answers.feed, in_flight=50) as link:
        link.answered = lambda: len(answers.bodies)
        streams = [link.add_stream(RENEW) for _ in range(50)]
        for lease in leases:
            for stream in streams:
                link.add_request(stream, field(1, lease))
        renewals = len(leases) * len(streams)
        with trial.timed(renewals):
            drive([link], lambda: len(answers.bodies) >= renewals)
    expect_renewed(answers.decoded(), renewals)


def renew_once(trial: Trial) -> None:
    """Each renewal has a stream of its own."""
    leases = grant(trial, trial.scaled(10_000))
    expect_renewed(trial.time_answers(RENEW, [field(1, lease) for lease in leases], 100), len(leases))


def revoke(trial: Trial) -> None:
    leases = grant(trial, trial.scaled(10_000))
    trial.ask(PUT, [put(pod(number), 1) + field(3, lease) for number, lease in enumerate(leases)])
    trial.time_calls(REVOKE, [field(1, lease) for lease in leases], IN_FLIGHT)
    expect_stored(trial, 0)


def revoke_many_keys(trial: Trial) -> None:
    keys = trial.scaled(50_000)
    lease = grant(trial, 1)[0]
    fill(trial, range(keys), 50, lease=lease)
    trial.time_calls(REVOKE, [field(1, lease)], 1, work=keys)
    expect_stored(trial, 0)


def list_leases(trial: Trial) -> None:
    leases = trial.scaled(LISTED_LEASES)
    # Joining the frames can wait until the clock has stopped.
    parts: list[bytes] = []
    trial.time_calls(LIST_LEASES, [b""] * 10, 1, lambda _, data: parts.append(data), leases)
    answers = Messages()
    answers.feed(0, b"".join(parts))
    expect("leases", sum(number == 2 for body in answers.bodies for number, _ in wire.fields(body)), 10 * leases)


GROUPS = [
    Group("writes", {"txn-100-puts": put_in_transactions, "put-1MB": put_large, "get-1MB": get_large, "delete": delete, "lock": lock}),
    Group("leases", {
        "grant": grant_many,
        "renew": renew,
        "renew-once": renew_once,
        "revoke": revoke,
        "revoke-many-keys": revoke_many_keys,
    }),
    # On a member of its own, because the other kinds leave more leases with each round.
    Group("leases", {"list": list_leases}, lambda trial: grant(trial, trial.scaled(LISTED_LEASES))),
]
