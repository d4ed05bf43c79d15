"""The roles of a draw's members, and the verdicts so far."""

from dataclasses import dataclass, field

from sick.disk import WAL

# What a step's verdict means for ours.
SUCCEEDS_LIKE_GO = "succeeds if Go does"
FAILS_LIKE_GO = "fails if Go does"
SUCCEEDS = "succeeds"
FAILS = "fails"
FREE = "may succeed or fail"


@dataclass
class Step:
    rule: str
    error: str


@dataclass
class Outcome:
    steps: dict = field(default_factory=dict)
    # As in `Clients`.
    calls: dict = field(default_factory=dict)


class Scene:
    def __init__(self, draw, ward):
        self.draw = draw
        self.ward = ward
        self.outcome = Outcome()
        self.cast()

    def cast(self):
        """The roles follow the election, because a `move-leader` would keep our members from handing over."""
        self.leader = self.ward.leader()
        self.follower, self.third = (member for member in self.ward.members if member is not self.leader)
        self.sick, self.sound = (self.leader, self.follower) if self.draw.sick == "leader" else (self.follower, self.leader)
        self.chosen = self.sick if self.draw.prefers_sick else self.sound
        self.roles = {self.sick: "the sick member", self.sound: "the sound member", self.third: "the third member"}
        # None if the task changes the leader in a way that it does not choose.
        self.expected_leader = self.leader

    def sicken(self):
        if self.draw.third == "down":
            self.third.leave()
            self.third.kill()
        if self.draw.third == "far":
            self.ward.move_far_away(self.third)
        self.sick.disks.seconds[self.draw.disk] = self.draw.sync_seconds

    def can_vote(self, member):
        return not member.is_away and not (member.hangs and self.draw.disk == WAL)

    def note(self, name, error, rule=SUCCEEDS_LIKE_GO):
        self.outcome.steps[name] = Step(rule, error)

    def note_command(self, name, member, error):
        self.note(name, error, FREE if member.hangs else SUCCEEDS_LIKE_GO)
